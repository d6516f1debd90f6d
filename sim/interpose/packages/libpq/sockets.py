"""libpq's sockets and name lookups, on the simulated kernel."""

import ctypes
import errno
import socket
import struct
from collections.abc import Callable

from ....engines.refused_calls import note_refusal
from ....kernel.descriptors import FIRST_DESCRIPTOR
from ....kernel.errors import raise_errno
from ....kernel.socket import SimSocket
from ....threaded import blocking as threads
from ...network import dns, polling, socket_descriptors
from ...network.host_socket import create_socket, split_type
from .hooks import Call, Simulated, write_memory
from .state import resources_of

__all__ = ["FUNCTIONS", "PSYCOPG"]

_POLL_ENTRY = struct.Struct("ihh")  # descriptor, events, returned events
_ADDRESS_V4 = struct.Struct("!2sH4s8x")  # family, port, address
_ADDRESS_V6 = struct.Struct("!2sH4x16s4x")

_NO_HOST = (
    "libpq tried to connect through a Unix socket, which a simulated host does not have: "
    "name the database's host in the connection string, as in host=db"
)
_IN_TRIO = "psycopg would block trio's event loop: call it in trio.to_thread.run_sync, or use a plain function or asyncio"
_OPENED_OUTSIDE = "this connection was opened outside the host, for example at import, so open it in the program instead"


class _AddressInfo(ctypes.Structure):
    """`struct addrinfo`."""

    _fields_ = (
        *((name, ctypes.c_int) for name in ("flags", "family", "type", "protocol", "length")),
        *((name, ctypes.c_size_t) for name in ("address", "name", "next")),
    )


def _read_string(address: int) -> bytes | None:
    return ctypes.string_at(address) if address else None


def _getaddrinfo(call: Call, name: int, service: int, hints: int, output: int) -> int:
    """Look a name up.  The real function converts each address, because libpq may free the list while no hook is installed."""
    wanted = _AddressInfo.from_address(hints) if hints else _AddressInfo()
    try:
        infos = dns.getaddrinfo(call.machine, _read_string(name), _read_string(service), wanted.family, socket.SOCK_STREAM, 0, wanted.flags)
    except socket.gaierror as error:
        return error.errno or socket.EAI_FAIL
    except UnicodeError:
        return socket.EAI_NONAME
    link = output
    for family, kind, protocol, _, (host, port, *_) in infos:
        numeric = _AddressInfo(socket.AI_NUMERICHOST | socket.AI_NUMERICSERV, family, kind, protocol)
        texts = ctypes.create_string_buffer(host.encode()), ctypes.create_string_buffer(str(port).encode())
        status = ctypes.c_int(call.call_real(*map(ctypes.addressof, (*texts, numeric)), link)).value
        if status:
            return status
        link = ctypes.c_size_t.from_address(link).value + _AddressInfo.next.offset
    return 0


def _socket(call: Call, family: int, flagged_type: int, protocol: int) -> int:
    if family == socket.AF_UNIX:
        raise note_refusal(OSError(_NO_HOST), "psycopg without a host name")
    if threads.current() is None:
        raise note_refusal(RuntimeError(_IN_TRIO), "psycopg on trio")
    stack = call.machine.kernel()
    kind, nonblocking = split_type(flagged_type)
    core = create_socket(stack, family, kind, protocol)
    core.nonblocking = nonblocking
    descriptor = stack.descriptors.add(core)
    resources_of(call.machine).sockets.add(descriptor)
    return descriptor


def _close(call: Call, descriptor: int) -> int | None:
    if descriptor < FIRST_DESCRIPTOR:
        return None
    sockets = resources_of(call.machine).sockets
    if call.machine.alive and descriptor in sockets:
        sockets.remove(descriptor)
        call.machine.kernel().descriptors.close(descriptor)
    return 0


def _on_socket(serve: Callable[..., int], parameters: str) -> Simulated:
    """Return a function whose first argument is a descriptor.  `serve` gets the socket in its place."""

    def serve_descriptor(call: Call, descriptor: int, *arguments: int) -> int | None:
        if 0 <= descriptor < FIRST_DESCRIPTOR:
            call.report_escape(_OPENED_OUTSIDE)
            return None
        core = call.machine.kernel().sockets.get(descriptor)
        if descriptor not in resources_of(call.machine).sockets or not isinstance(core, SimSocket):
            raise_errno(errno.EBADF)
        core.enter()
        return serve(core, *arguments)

    return Simulated(serve_descriptor, f"i{parameters}")


def _connect(core: SimSocket, address: int) -> int:
    layout = _ADDRESS_V6 if core.family == socket.AF_INET6 else _ADDRESS_V4
    _, port, host = layout.unpack(ctypes.string_at(address, layout.size))
    core.connect((socket.inet_ntop(core.family, host), port))
    return 0


def _write_sized(value: bytes, buffer: int, size: int) -> int:
    """Write a result whose size is both an argument and a result."""
    room = ctypes.c_uint.from_address(size)
    room.value = write_memory(buffer, value[: room.value])
    return 0


def _getsockname(core: SimSocket, buffer: int, size: int) -> int:
    host, port, *_ = core.getsockname()
    layout = _ADDRESS_V6 if core.family == socket.AF_INET6 else _ADDRESS_V4
    return _write_sized(layout.pack(struct.pack("H", core.family), port, socket.inet_pton(core.family, host)), buffer, size)


def _getsockopt(core: SimSocket, level: int, option: int, buffer: int, size: int) -> int:
    return _write_sized(core.get_option(level, option), buffer, size)


def _setsockopt(core: SimSocket, level: int, option: int, value: int, size: int) -> int:
    core.set_option(level, option, ctypes.string_at(value, size))
    return 0


def _send(core: SimSocket, data: int, size: int) -> int:
    return core.send(ctypes.string_at(data, size))  # libpq's only flag is MSG_NOSIGNAL


def _recv(core: SimSocket, buffer: int, size: int) -> int:
    return write_memory(buffer, core.recv(size))


def _fcntl(call: Call, descriptor: int, command: int, argument: int) -> int | None:
    if descriptor < FIRST_DESCRIPTOR:
        return None
    core = call.machine.kernel().descriptors.find(descriptor)
    result: int = socket_descriptors.FCNTL_FUNCTIONS["fcntl"](core, descriptor, command, argument)
    return result


def _poll(call: Call, address: int, count: int, milliseconds: int) -> int | None:
    entries = list(_POLL_ENTRY.iter_unpack(ctypes.string_at(address, count * _POLL_ENTRY.size)))
    poller = polling.Poll(call.machine)
    for descriptor, events, _ in entries:
        if descriptor >= FIRST_DESCRIPTOR:
            poller.register(descriptor, events)
        elif descriptor >= 0:
            call.report_escape(_OPENED_OUTSIDE)
            return None
    if milliseconds and threads.current() is None:
        raise note_refusal(RuntimeError(_IN_TRIO), "psycopg on trio")
    found = dict(poller.poll(milliseconds))
    write_memory(address, b"".join(_POLL_ENTRY.pack(descriptor, events, found.get(descriptor, 0)) for descriptor, events, _ in entries))
    return len(found)


FUNCTIONS = {
    "getaddrinfo": Simulated(_getaddrinfo, "pppp", failure=socket.EAI_FAIL),
    "socket": Simulated(_socket, "iii"),
    "close": Simulated(_close, "i", always=True),
    "connect": _on_socket(_connect, "p"),
    "getsockname": _on_socket(_getsockname, "pp"),
    "getsockopt": _on_socket(_getsockopt, "iipp"),
    "setsockopt": _on_socket(_setsockopt, "iipi"),
    "send": _on_socket(_send, "pp"),
    "recv": _on_socket(_recv, "pp"),
    "fcntl": Simulated(_fcntl, "iii"),
    "fcntl64": Simulated(_fcntl, "iii"),
    "poll": Simulated(_poll, "ppi"),
}
"""The functions that libpq imports."""

PSYCOPG = {"poll": Simulated(_poll, "ppi", interruptible=True)}
"""The compiled part of psycopg 3 waits by itself, and checks for signals meanwhile."""
