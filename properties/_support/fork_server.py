"""Call functions in the state that this process had earlier.

The server is a fork that only waits.  For each call it forks a child, which runs the function and exits, so no call sees the changes of
another.  Each call has its own connection, so threads and forked workers can share one server.
"""

import gc
import io
import os
import pickle
import signal
import socket
import stat
import sys
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NoReturn

from .interruption import check_watcher

if hasattr(os, "fork"):
    import fcntl

__all__ = ["ForkServer", "NoAnswerError", "is_served", "unpack"]


_served_classes: dict[int, type] = {}
"""In a server and its children, the classes that existed at the fork, by address."""


class NoAnswerError(Exception):
    """The function could not be sent, or the child has ended without a result."""


class ForkServer:
    """A copy of this process as it is now.  Where a process cannot fork, each call raises `NoAnswerError`."""

    def __init__(self) -> None:
        self._control: socket.socket | None = None
        self._classes = _index_classes()  # the references keep the addresses from being reused
        if hasattr(os, "fork"):
            with check_watcher.outside_hosts(), suppress(OSError):
                self._start()

    def _start(self) -> None:
        control, remote = _connect()
        with remote, warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # the server uses no other thread
            self._owner = os.getpid()
            self._pid = os.fork()
            if self._pid == 0:
                _serve(remote, self._classes)
        self._control = control

    @property
    def is_running(self) -> bool:
        """Whether the fork has succeeded, and the server was not closed."""
        return self._control is not None

    def has_class(self, kind: type) -> bool:
        """Return True if the server is running, and the class is older than it."""
        return self.is_running and id(kind) in self._classes

    def pack(self, function: Callable[[], object]) -> bytes:
        """Return a function in the form in which a child can `unpack` it.  Raise `NoAnswerError` if it cannot be pickled."""
        packed = io.BytesIO()
        try:
            _Pickler(packed, self._classes).dump(function)
        except Exception as error:  # a user's value may raise anything
            raise NoAnswerError from error
        return packed.getvalue()

    def call[Result](self, function: Callable[[], Result]) -> Result:
        """Return the result of a function in a new child.  Both are pickled.  The child is killed if the wait is interrupted.

        Raises:
            NoAnswerError: There is no result.
        """
        if self._control is None:
            raise NoAnswerError
        request = self.pack(function)
        with check_watcher.outside_hosts():
            channel, remote = _connect()
            try:
                with channel, channel.makefile("rb") as replies:
                    with remote:
                        socket.send_fds(self._control, [b"."], [remote.fileno()])
                    channel.sendall(request)
                    return pickle.load(replies)  # type: ignore[no-any-return]  # noqa: S301  # sent by our own child
            except (ConnectionError, EOFError, pickle.UnpicklingError) as error:
                raise NoAnswerError from error

    def close(self) -> None:
        """End the server.  In a fork of the process that started it, only give up the connection."""
        control, self._control = self._control, None
        if control is None:
            return
        with check_watcher.outside_hosts(), suppress(OSError), control:
            if os.getpid() == self._owner:
                control.shutdown(socket.SHUT_RDWR)  # forked workers may still hold the descriptor
                os.waitpid(self._pid, 0)


def unpack(packed: bytes) -> Any:
    """Return, in a child, the function that its server has packed.  Raise `NoAnswerError` if it needs a class that the child lacks."""
    try:
        return pickle.loads(packed)  # noqa: S301  # sent by our own parent
    except Exception as error:  # a user's value may raise anything
        raise NoAnswerError from error


def is_served() -> bool:
    """Return True in the child that runs a call."""
    return bool(_served_classes)


def _connect() -> tuple[socket.socket, socket.socket]:
    ends = socket.socketpair()
    for end in ends:
        end.settimeout(None)  # the user may have set a default timeout
    return ends


def _serve(control: socket.socket, classes: Mapping[int, type]) -> NoReturn:
    """Fork a child for each connection that arrives, until `control` is closed."""
    try:
        gc.freeze()  # a collection would copy every page, and finalize the parent's garbage
        _served_classes.update(classes)
        _detach(control.fileno())
        while descriptors := socket.recv_fds(control, 1, 1)[1]:
            if os.fork() == 0:
                _answer(descriptors[0])
            os.close(descriptors[0])
            with suppress(ChildProcessError):
                while os.waitpid(-1, os.WNOHANG)[0]:
                    pass
    finally:
        os._exit(0)


def _detach(kept: int) -> None:
    """Give up the parent's debugger, signal handlers and descriptors, so that the server holds no pipe, port or file lock open."""
    sys.settrace(None)
    sys.setprofile(None)
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent may go on after Ctrl-C
    descriptors = [int(name) for name in os.listdir("/dev/fd")]  # noqa: PTH208
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in descriptors:
        if descriptor not in (kept, null):
            with suppress(OSError):  # the listing had a descriptor of its own
                _replace_descriptor(descriptor, null)
    sys.stdout = sys.stderr = os.fdopen(null, "w", encoding="utf-8", errors="replace")


def _replace_descriptor(descriptor: int, null: int) -> None:
    """Open a readable file again, for reading only, because a function may look up data in it.  Replace anything else with `null`."""
    is_readable = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_WRONLY
    if descriptor > 2 and is_readable and stat.S_ISREG(os.fstat(descriptor).st_mode):
        reopened = os.open(f"/dev/fd/{descriptor}", os.O_RDONLY)
        os.lseek(reopened, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
        os.dup2(reopened, descriptor)
        os.close(reopened)
    else:
        os.dup2(null, descriptor)


def _answer(descriptor: int) -> NoReturn:
    """Read a function from a connection, and write its result."""
    try:
        with open(descriptor, "rb", closefd=False) as requests, open(descriptor, "wb", closefd=False) as replies:
            function = pickle.load(requests)  # noqa: S301  # sent by our own parent
            # The caller sends nothing more, so the next event is that it hangs up.  The function may never return.
            signal.signal(signal.SIGIO, signal.SIG_DFL if sys.platform == "linux" else lambda *_: os._exit(0))
            fcntl.fcntl(descriptor, fcntl.F_SETOWN, os.getpid())
            fcntl.fcntl(descriptor, fcntl.F_SETFL, os.O_ASYNC)
            result = function()
            fcntl.fcntl(descriptor, fcntl.F_SETFL, 0)
            pickle.dump(result, replies)
    finally:
        os._exit(0)


class _Pickler(pickle.Pickler):
    """Sends the classes that the server has by their addresses, so that they need not be importable."""

    def __init__(self, file: io.BytesIO, classes: Mapping[int, type]) -> None:
        super().__init__(file)
        self._classes = classes

    def reducer_override(self, value: Any) -> Any:
        return (_find_class, (id(value),)) if id(value) in self._classes else NotImplemented


def _find_class(address: int) -> type:
    return _served_classes[address]


def _index_classes() -> dict[int, type]:
    """Return every class of this process by its address, which a fork preserves."""
    found: dict[int, type] = {}
    waiting: list[type] = [object]
    while waiting:
        kind = waiting.pop()
        if id(kind) not in found:
            found[id(kind)] = kind
            waiting += type.__subclasses__(kind)
    return found
