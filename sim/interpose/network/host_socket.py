"""The socket object that a host's program gets: CPython's part of a socket, on top of the simulated kernel's.

`HostSocket` derives from `socket.socket`, and replaces the methods that are written in C.  Like them, it checks arguments, keeps a
descriptor, and implements the timeout by polling before a non-blocking system call.  Its real descriptor is always -1.
"""

import io
import socket
import struct
import sys
from collections.abc import Callable, Iterable
from errno import EAGAIN, EBADF, EINPROGRESS, EINVAL, EMSGSIZE, ENOTSOCK, EPROTONOSUPPORT
from functools import partial
from operator import attrgetter, index
from typing import Any, Self

from ...engines.busy_loops import EMPTY_READ
from ...engines.refused_calls import make_descriptor_error, note_refusal
from ...kernel.datagram_socket import DatagramSocket
from ...kernel.description import AT_ONCE, PEEK, WAIT_ALL, Bytes, Deadline, Hold
from ...kernel.descriptors import FIRST_DESCRIPTOR
from ...kernel.errors import MOST_BUFFERS, check_int, check_socket_timeout, raise_errno, refuse
from ...kernel.socket import TRUNCATE, Message, SimSocket
from ...kernel.stack import NetworkStack
from ...kernel.stream_socket import StreamSocket
from ...threaded.buffered import SharedPair, SharedReader, SharedWriter
from .. import current as running
from ..packages.waitress_select import adapt_waitress

__all__ = ["REAL_SOCKET", "HostSocket", "SocketHandle", "as_bytes", "create_socket", "make_file", "split_type", "writable_view"]

REAL_SOCKET = socket.socket


_NONBLOCK, _CLOEXEC = int(getattr(socket, "SOCK_NONBLOCK", 0)), int(getattr(socket, "SOCK_CLOEXEC", 0))
_LONGEST_OPTION = 1024


def _combine_flags(*names: str) -> int:
    return sum(int(getattr(socket, name, 0)) for name in names)


# The named flags change nothing that a program can see: Python ignores SIGPIPE, and there are no routers and no ancillary data.
_SEND_FLAGS = AT_ONCE | _combine_flags("MSG_NOSIGNAL", "MSG_DONTROUTE", "MSG_CONFIRM", "MSG_EOR")
_RECEIVE_FLAGS = AT_ONCE | PEEK | WAIT_ALL | TRUNCATE | _combine_flags("MSG_NOSIGNAL", "MSG_CMSG_CLOEXEC")


def _check_flags(flags: Any, supported: int) -> int:
    number = check_int(flags)
    others = number & ~supported
    if others:
        names = [flag.name or "" for flag in socket.MsgFlag if flag & others]
        refuse(f"the flag {' | '.join(names) or hex(others)} in this call", "leave it out in the test")
    return number


def as_bytes(data: Any) -> Bytes:
    """Return a bytes-like argument in a form whose length counts bytes."""
    if type(data) is bytes:
        return data
    try:
        view = memoryview(data)
    except TypeError:
        raise TypeError(f"a bytes-like object is required, not {type(data).__name__!r}") from None
    if not view.c_contiguous:
        raise BufferError("memoryview: underlying buffer is not C-contiguous")
    return view.tobytes()  # a view in a traceback would keep the program from resizing its buffer


def writable_view(buffer: Any) -> memoryview:
    """Return a view of the bytes of a buffer that a call fills."""
    view = memoryview(buffer)
    if view.readonly or not view.c_contiguous:
        raise TypeError(f"argument must be read-write bytes-like object, not {type(buffer).__name__}")
    return view.cast("B") if view.nbytes else memoryview(bytearray())


def _check_size(size: Any, call: str) -> int:
    number = index(size)
    if number < 0:
        raise ValueError(f"negative buffersize in {call}")
    if number > sys.maxsize:
        raise OverflowError("Python int too large to convert to C ssize_t")
    return number


def _check_ancillary(item: Any) -> tuple[int, int, Bytes]:
    if len(item) != 3:
        raise TypeError("[sendmsg ancillary data items]() argument must be a sequence of length 3")
    return check_int(item[0]), check_int(item[1]), as_bytes(item[2])


def split_type(type: int) -> tuple[int, bool]:  # noqa: A002  # the standard library's name
    """Return the kind of socket in the argument `type`, and whether it has the flag SOCK_NONBLOCK."""
    number = check_int(type)
    return number & ~(_NONBLOCK | _CLOEXEC), bool(number & _NONBLOCK)


def _name_constant(value: int, members: Iterable[Any]) -> str:
    return next((member.name for member in members if member == value), str(value))


def create_socket(stack: NetworkStack, family: int, kind: int, proto: int) -> SimSocket:
    """Create the kernel's side of a socket.

    Raises:
        OSError: The family or type is not simulated, or the process has too many descriptors.
    """
    if check_int(family) not in (socket.AF_INET, socket.AF_INET6) or kind not in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        asked = f"{_name_constant(family, socket.AddressFamily)}, {_name_constant(kind, socket.SocketKind)}"
        error = OSError(f"a simulated host has TCP and UDP sockets over IPv4 and IPv6, and no others (asked for: {asked})")
        raise note_refusal(error, f"socket.socket({asked})")
    is_stream = kind == socket.SOCK_STREAM
    if check_int(proto) not in (0, socket.IPPROTO_TCP if is_stream else socket.IPPROTO_UDP):
        raise_errno(EPROTONOSUPPORT)
    stack.descriptors.check_room()
    return StreamSocket(stack, family, proto) if is_stream else DatagramSocket(stack, family, proto)


def make_file(sock: Any, mode: str = "r", buffering: int | None = None, *, encoding: str | None = None, **options: Any) -> Any:
    """Return a file object over a socket, as `socket.socket.makefile` does.  Several simulated threads can share it."""
    if not set(mode) <= set("rwb"):
        raise ValueError(f"invalid mode {mode!r} (only r, w, b allowed)")
    if buffering == 0 and "b" not in mode:
        raise ValueError("unbuffered streams must be binary")
    raw = REAL_SOCKET.makefile(sock, mode.replace("b", "") + "b", 0)  # type: ignore[call-overload]
    if buffering == 0:
        return raw
    size = buffering if buffering is not None and buffering > 0 else io.DEFAULT_BUFFER_SIZE
    if not raw.writable():
        buffered = SharedReader(raw, size)
    elif not raw.readable():
        buffered = SharedWriter(raw, size)
    else:
        buffered = SharedPair(raw, raw, size)
    if "b" in mode:
        return buffered
    text = io.TextIOWrapper(buffered, encoding or "utf-8", **options)
    text.mode = mode  # type: ignore[misc]
    return text


class SocketHandle:
    """The state of one socket object.

    Attributes:
        descriptor: It is -1 after `close` and `detach`.
        files: How many objects from `makefile` are open.  They keep the descriptor open after `close`.
    """

    __slots__ = ("core", "descriptor", "files", "timeout")

    def __init__(self, core: SimSocket, descriptor: int, *, nonblocking: bool) -> None:
        self.core = core
        self.descriptor = descriptor
        self.files = 0
        self.timeout = 0.0 if nonblocking else core.stack.default_timeout
        if self.timeout is not None:
            core.nonblocking = True

    def enter(self) -> SimSocket:
        """Begin a system call, and return the kernel's socket."""
        core = self.core
        if core.stack.sockets.get(self.descriptor) is not core:
            self.check_open()
            if not core.fenced:  # `os.dup2` has replaced the socket
                self.core = core = _find_socket(core.stack, self.descriptor)
        core.enter()
        return core

    def check_open(self) -> None:
        """Raise EBADF if the descriptor was closed, through this object or in another way."""
        if self.descriptor == -1 or (self.descriptor not in self.core.stack.sockets and not self.core.fenced):
            raise_errno(EBADF)

    def poll(self, ready: Callable[[], bool], deadline: Deadline) -> None:
        """Wait until `ready()` is true.  If another thread has closed the descriptor by then, raise EBADF."""
        core = self.enter()
        if ready():
            return
        with Hold((core,)):
            in_time = core.wait_until(ready, deadline)
        self.enter()
        if not in_time:
            raise TimeoutError("timed out")

    def call[Result](self, operation: Callable[[], Result], *, writing: bool = False, deadline: Deadline | None = None) -> Result:
        """Make a system call that may block, within the object's timeout."""
        core = self.enter()
        if not self.timeout:
            return operation()
        deadline = deadline or Deadline(self.timeout)
        while True:
            self.poll(lambda: core.writable if writing else core.readable, deadline)
            try:
                return operation()
            except BlockingIOError:
                if not writing and core.readable:  # a datagram socket after `shutdown`, on which CPython spins until the timeout
                    self.poll(bool, deadline)

    def receive(self, size: int, flags: Any) -> Message:
        """Receive at most `size` bytes."""
        if flags:
            flags = _check_flags(flags, _RECEIVE_FLAGS)
        return self.call(partial(self.enter().receive_message, size, index(flags)))

    def send(self, data: Bytes, flags: Any, address: object = None, deadline: Deadline | None = None) -> int:
        """Send `data`, to `address` if there is one.  Return the number of bytes."""
        if flags:
            flags = _check_flags(flags, _SEND_FLAGS)
        if address is None:
            return self.call(partial(self.enter().send, data, index(flags)), writing=True, deadline=deadline)
        return self.call(partial(self.enter().send_to, data, index(flags), address), writing=True)

    def connect(self, address: object) -> None:
        """Connect within the object's timeout."""
        core = self.enter()
        try:
            core.connect(address)
        except BlockingIOError as error:
            if not self.timeout or error.errno != EINPROGRESS:
                raise
        else:
            return
        self.poll(lambda: core.writable, Deadline(self.timeout))
        if pending := core.take_error():  # CPython reads SO_ERROR, which leaves a failed socket for the next `connect` to reset
            raise_errno(pending)

    def close(self) -> None:
        """Close the descriptor, unless this object has done so."""
        descriptor, self.descriptor = self.descriptor, -1
        if descriptor != -1 and not self.core.fenced:
            self.core.stack.descriptors.close(descriptor)


class HostSocket(REAL_SOCKET):
    """A `socket.socket` of a simulated host.  The standard library documents its methods."""

    # The layout must match `socket.socket`, so that an instance of any subclass can become an instance of this class too.
    # The handle therefore lives in the slot of `_io_refs`, and the count of that name lives in the handle.
    __slots__ = ()
    _simulated: SocketHandle = vars(REAL_SOCKET)["_io_refs"]

    def __init__(self, family: int = -1, type: int = -1, proto: int = -1, fileno: int | None = None) -> None:  # noqa: A002
        machine = running.machine()
        if machine is None:
            raise RuntimeError("only a host's program can create a simulated socket")
        stack = machine.kernel()
        kind, nonblocking = split_type(socket.SOCK_STREAM if type == -1 else type)
        if fileno is None:
            core = create_socket(stack, socket.AF_INET if family == -1 else family, kind, 0 if proto == -1 else proto)
            fileno = stack.descriptors.add(core)
        else:
            core = _find_socket(stack, fileno)
        self._simulated = SocketHandle(core, fileno, nonblocking=nonblocking)
        self._closed = False

    @classmethod
    def adopt(cls, core: SimSocket, *, nonblocking: bool = False) -> Self:
        """Give a new socket of the kernel a descriptor, and return an object for it."""
        sock: Self = cls.__new__(cls)
        sock._simulated = SocketHandle(core, core.stack.descriptors.add(core), nonblocking=nonblocking)
        sock._closed = False
        return sock

    def __del__(self) -> None:
        handle = getattr(self, "_simulated", None)
        if handle is not None and handle.descriptor in handle.core.stack.sockets and handle.core.collectable:
            handle.close()

    def __repr__(self) -> str:
        handle = self._simulated
        core = handle.core
        where = "closed" if handle.descriptor == -1 else f"{core.bound} to {core.peer}"
        return f"<simulated socket.socket of {core.machine.name}, {core.type.name}, {where}>"

    # -- the descriptor ---------------------------------------------------------------------------

    family = property(attrgetter("_simulated.core.family"))
    type = property(attrgetter("_simulated.core.type"))
    proto = property(attrgetter("_simulated.core.proto"))
    timeout = property(attrgetter("_simulated.timeout"))

    @property
    def _io_refs(self) -> int:
        return self._simulated.files

    @_io_refs.setter
    def _io_refs(self, count: int) -> None:
        self._simulated.files = count

    def fileno(self) -> int:
        """Return the simulated descriptor, or -1 after `close`."""
        return self._simulated.descriptor

    def _real_close(self) -> None:
        self._simulated.close()

    def detach(self) -> int:
        """Close this object but not its descriptor, and return the descriptor."""
        handle = self._simulated
        self._closed = True
        descriptor, handle.descriptor = handle.descriptor, -1
        return descriptor

    def dup(self) -> Self:
        """Return a second object, with its own descriptor, for the same socket."""
        descriptor = self._simulated.enter().stack.descriptors.duplicate(self._simulated.descriptor)
        sock = self.__class__(self.family, self.type, self.proto, fileno=descriptor)
        sock.settimeout(self.gettimeout())
        return sock

    def get_inheritable(self) -> bool:
        """Return the descriptor's flag."""
        handle = self._simulated
        handle.check_open()
        return handle.descriptor in handle.core.stack.descriptors.inheritable

    def set_inheritable(self, inheritable: bool) -> None:
        """Set the descriptor's flag."""
        handle = self._simulated
        handle.check_open()
        if not handle.core.fenced:
            handle.core.stack.descriptors.set_inheritable(handle.descriptor, inheritable)

    def settimeout(self, value: float | None, /) -> None:
        """Set the timeout in seconds.  Calls that are blocked already keep theirs."""
        handle = self._simulated
        handle.timeout = check_socket_timeout(value)
        handle.check_open()
        handle.core.nonblocking = value is not None

    def gettimeout(self) -> float | None:
        """Return the timeout in seconds, or None."""
        return self._simulated.timeout

    def setblocking(self, flag: bool, /) -> None:
        """Set the timeout to None or to 0."""
        handle = self._simulated
        handle.timeout = None if flag else 0.0
        handle.check_open()
        handle.core.nonblocking = not flag

    def getblocking(self) -> bool:
        """Return True unless the timeout is 0."""
        return self._simulated.timeout != 0.0

    makefile = make_file
    sendfile = REAL_SOCKET._sendfile_use_send  # type: ignore[attr-defined]

    # -- addresses and options --------------------------------------------------------------------

    def getsockname(self) -> Any:
        """Return the local address."""
        return self._simulated.enter().getsockname()

    def getpeername(self) -> Any:
        """Return the peer's address."""
        return self._simulated.enter().getpeername()

    def getsockopt(self, level: int, option: int, buflen: int = 0, /) -> Any:
        """Return the value of an option: an integer, or at most `buflen` C bytes."""
        if not 0 <= check_int(buflen) <= _LONGEST_OPTION:
            raise OSError("getsockopt buflen out of range")
        value = self._simulated.enter().get_option(check_int(level), check_int(option))
        return value[:buflen] if buflen else int(struct.unpack_from("i", value)[0])

    def setsockopt(self, level: int, option: int, value: Any, optlen: int | None = None, /) -> None:
        """Set an option to an integer or to C bytes."""
        if (value is None) != (optlen is not None):
            raise TypeError("setsockopt() takes an integer, a bytes-like object, or None and a length")
        if value is None:
            packed = b""
        elif hasattr(value, "__index__") and -(2**31) <= index(value) < 2**31:
            packed = struct.pack("i", value)
        else:
            packed = bytes(as_bytes(value))
        self._simulated.enter().set_option(check_int(level), check_int(option), packed)

    # -- connections ------------------------------------------------------------------------------

    def bind(self, address: Any, /) -> None:
        """Bind the socket to a local address."""
        self._simulated.enter().bind(address)

    def listen(self, backlog: int = 128, /) -> None:
        """Accept connections from now on."""
        adapt_waitress()
        self._simulated.enter().listen(check_int(backlog))

    def accept(self) -> tuple[HostSocket, Any]:
        """Return a socket for the next connection, and the peer's address."""
        handle = self._simulated
        core, address = handle.call(handle.enter().accept)
        return HostSocket.adopt(core), address

    def _accept(self) -> tuple[int, Any]:
        sock, address = HostSocket.accept(self)
        return sock.detach(), address

    def connect(self, address: Any, /) -> None:
        """Connect to `address`."""
        self._simulated.connect(address)

    def connect_ex(self, address: Any, /) -> int:
        """Connect, and return an errno instead of raising it.  A name that does not resolve still raises."""
        try:
            self._simulated.connect(address)
        except socket.gaierror:
            raise
        except OSError as error:
            return error.errno or EAGAIN  # the object's timeout has no errno
        return 0

    def shutdown(self, how: int, /) -> None:
        """End one direction of the socket, or both."""
        core = self._simulated.enter()
        if check_int(how) not in (socket.SHUT_RD, socket.SHUT_WR, socket.SHUT_RDWR):
            raise_errno(EINVAL)
        core.shutdown(how)

    # -- sending ----------------------------------------------------------------------------------

    def send(self, data: Any, flags: int = 0, /) -> int:
        """Send `data`, or a part of it, and return the number of bytes."""
        handle = self._simulated
        if flags == 0 and not handle.timeout:
            connection = handle.core.find_direct_connection(handle.descriptor)
            if connection is not None and type(data) is bytes:
                return connection.send(data)
            return handle.enter().send(as_bytes(data))
        return handle.send(as_bytes(data), flags)

    def sendall(self, data: Any, flags: int = 0, /) -> None:
        """Send all of `data`.  The timeout limits the whole call."""
        handle = self._simulated
        rest = as_bytes(data)
        deadline = Deadline(handle.timeout)
        while (sent := handle.send(rest, flags, deadline=deadline)) < len(rest):
            rest = memoryview(rest)[sent:]

    def sendto(self, data: Any, /, *rest: Any) -> int:
        """Send a datagram.  `rest` is the address, optionally preceded by flags."""
        if len(rest) not in (1, 2):
            raise TypeError(f"sendto() takes 2 or 3 arguments ({len(rest) + 1} given)")
        *flags, address = rest
        if address is None:
            raise TypeError(f"sendto(): {self.family.name} address must be tuple, not NoneType")
        return self._simulated.send(as_bytes(data), flags[0] if flags else 0, address)

    def sendmsg(self, buffers: Iterable[Any], ancdata: Iterable[Any] = (), flags: int = 0, address: Any = None, /) -> int:
        """Send several buffers as one."""
        parts = [as_bytes(buffer) for buffer in buffers]
        if [_check_ancillary(item) for item in ancdata]:
            refuse("ancillary data", "send the values in the message itself", EINVAL)
        if len(parts) > MOST_BUFFERS:
            raise_errno(EMSGSIZE)
        return self._simulated.send(b"".join(parts), flags, address)

    # -- receiving --------------------------------------------------------------------------------

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        """Receive at most `size` bytes."""
        handle = self._simulated
        if type(size) is not int or not 0 <= size <= sys.maxsize:
            size = _check_size(size, "recv")
        if not size:
            return b""
        if flags == 0 and not handle.timeout:
            connection = handle.core.find_direct_connection(handle.descriptor)
            if connection is not None and (data := connection.receive(size)) is not None:
                if not data:
                    handle.core.note_futile(EMPTY_READ)
                return data
            return handle.enter().recv(size)
        message = handle.receive(size, flags)
        return message.data.ljust(message.length, b"\0")

    def recvfrom(self, size: int, flags: int = 0, /) -> tuple[bytes, Any]:
        """Receive like `recv`, and also return the sender's address."""
        message = self._simulated.receive(_check_size(size, "recvfrom"), flags)
        return message.data.ljust(message.length, b"\0"), message.source

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        """Receive into a buffer, and return the number of bytes."""
        with writable_view(buffer) as view:
            if _check_size(nbytes, "recv_into") > len(view):
                raise ValueError("buffer too small for requested bytes")
            if not view:
                return 0
            message = self._simulated.receive(nbytes or len(view), flags)
            view[: len(message.data)] = message.data
        return message.length

    def recvfrom_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> tuple[int, Any]:
        """Receive into a buffer.  Return the number of bytes and the sender's address."""
        with writable_view(buffer) as view:
            if _check_size(nbytes, "recvfrom_into") > len(view):
                raise ValueError("nbytes is greater than the length of the buffer")
            message = self._simulated.receive(nbytes or len(view), flags)
            view[: len(message.data)] = message.data
        return message.length, message.source

    def recvmsg(self, size: int, ancbufsize: int = 0, flags: int = 0, /) -> tuple[bytes, list[Any], int, Any]:
        """Receive a message.  There is never any ancillary data."""
        size = _check_size(size, "recvmsg")
        if index(ancbufsize) < 0:
            raise ValueError("invalid ancillary data buffer length")
        message = self._simulated.receive(size, flags)
        return message.data.ljust(min(message.length, size), b"\0"), [], message.flags, message.source

    def recvmsg_into(self, buffers: Iterable[Any], ancbufsize: int = 0, flags: int = 0, /) -> tuple[int, list[Any], int, Any]:
        """Receive into several buffers, one after the other."""
        views = [writable_view(buffer) for buffer in buffers]
        if len(views) > MOST_BUFFERS:
            raise_errno(EMSGSIZE)
        if index(ancbufsize) < 0:
            raise ValueError("invalid ancillary data buffer length")
        message = self._simulated.receive(sum(map(len, views)), flags)
        source = io.BytesIO(message.data)
        for view in views:
            source.readinto(view)
        return message.length, [], message.flags, message.source


def _find_socket(stack: NetworkStack, descriptor: int) -> SimSocket:
    if index(descriptor) < 0:
        raise ValueError("negative file descriptor")
    found = stack.sockets.get(descriptor)
    if found is None:
        message = f"descriptor {descriptor}: a simulated host has no descriptors of the operating system"
        raise make_descriptor_error(message, is_real=index(descriptor) < FIRST_DESCRIPTOR)
    if not isinstance(found, SimSocket):
        raise_errno(ENOTSOCK)
    return found
