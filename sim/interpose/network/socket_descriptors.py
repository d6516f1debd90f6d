"""The functions of `os` and `fcntl` on the descriptors of sockets, pipes and epoll objects."""

import fcntl
import io
import os
import struct
import termios
from collections.abc import Callable, Iterable
from errno import EFAULT, EINVAL, ENOTTY, ESPIPE
from functools import partial
from operator import index
from typing import Any

from ...engines.patches import Patch
from ...kernel.description import Description
from ...kernel.errors import check_buffers, raise_errno, refuse
from ..filesystem.stat_results import make_stat_result
from .host_socket import as_bytes, writable_view

__all__ = ["extend"]

Function = Callable[..., Any]
Functions = dict[str, Function]


def _read(description: Description, _number: int, size: int) -> bytes:
    if index(size) < 0:
        raise_errno(EINVAL)
    description.enter()
    return description.recv(size) if size else b""


def _readv(description: Description, number: int, buffers: Iterable[Any]) -> int:
    views = [writable_view(buffer) for buffer in check_buffers(buffers)]
    source = io.BytesIO(_read(description, number, sum(map(len, views))))
    return sum(source.readinto(view) for view in views)


def _write(description: Description, _number: int, data: Any) -> int:
    description.enter()
    return description.send(as_bytes(data))


def _writev(description: Description, number: int, buffers: Iterable[Any]) -> int:
    return _write(description, number, b"".join(map(as_bytes, check_buffers(buffers))))


def _set_blocking(description: Description, _number: int, blocking: bool) -> None:
    description.nonblocking = not blocking


def _fstat(description: Description, _number: int) -> os.stat_result:
    return make_stat_result((description.mode, description.inode, 0, 1, 0, 0, 0, 0, 0, 0), {"st_blksize": 4096})


def _dup2(description: Description, number: int, fd2: int, inheritable: bool = True) -> int:
    table = description.stack.descriptors
    table.duplicate_to(number, index(fd2))
    table.set_inheritable(fd2, inheritable)
    return fd2


def _fcntl(description: Description, number: int, command: int, argument: Any = 0) -> int:
    table = description.stack.descriptors
    if command == fcntl.F_GETFL:
        return description.access | (os.O_NONBLOCK if description.nonblocking else 0)
    if command == fcntl.F_GETFD:
        return 0 if number in table.inheritable else fcntl.FD_CLOEXEC
    if command in (fcntl.F_DUPFD, fcntl.F_DUPFD_CLOEXEC):
        copy = table.duplicate(number)
        table.set_inheritable(copy, command == fcntl.F_DUPFD)
        return copy
    if command == fcntl.F_SETFD:
        table.set_inheritable(number, not argument & fcntl.FD_CLOEXEC)
    elif command != fcntl.F_SETFL:
        refuse(f"the fcntl command {command} on a socket or a pipe", "leave it out in the test", EINVAL)
    elif argument & (os.O_ASYNC | getattr(os, "O_DIRECT", 0)):
        refuse("O_ASYNC and O_DIRECT on a socket or a pipe", "use select or a thread", EINVAL)
    else:
        description.nonblocking = bool(argument & os.O_NONBLOCK)
    return 0


def _ioctl(description: Description, number: int, request: int, argument: Any = 0, mutate_flag: bool = True) -> int | bytes:
    if request in (termios.FIOCLEX, termios.FIONCLEX):
        description.stack.descriptors.set_inheritable(number, request == termios.FIONCLEX)
        return 0
    if request not in (termios.FIONREAD, termios.FIONBIO):
        refuse(f"the ioctl request {request:#x} on a socket or a pipe", "only FIONREAD, FIONBIO, FIOCLEX and FIONCLEX work", ENOTTY)
    if isinstance(argument, int):
        raise_errno(EFAULT)
    if isinstance(argument, str):
        argument = argument.encode()
    value = bytes(as_bytes(argument))
    if request == termios.FIONBIO:
        description.nonblocking = any(value[:4])
    else:
        description.enter()
        value = struct.pack("i", description.unread)[: len(value)] + value[4:]
    if not mutate_flag or memoryview(argument).readonly:
        return value
    writable_view(argument)[:] = value
    return 0


OS_FUNCTIONS: Functions = {
    "read": _read,
    "readv": _readv,
    "readinto": lambda description, number, buffer: _readv(description, number, [buffer]),
    "write": _write,
    "writev": _writev,
    "close": lambda description, number: description.stack.descriptors.close(number),
    "dup": lambda description, number: description.stack.descriptors.duplicate(number),
    "dup2": _dup2,
    "get_blocking": lambda description, _number: not description.nonblocking,
    "set_blocking": _set_blocking,
    "get_inheritable": lambda description, number: number in description.stack.descriptors.inheritable,
    "set_inheritable": lambda description, number, flag: description.stack.descriptors.set_inheritable(number, flag),
    "fstat": _fstat,
    "lseek": lambda *_: raise_errno(ESPIPE),
}
"""The functions of `os`, by name.  Each takes the description and the descriptor first."""

FCNTL_FUNCTIONS: Functions = {"fcntl": _fcntl, "ioctl": _ioctl}
"""The functions of `fcntl`, in the same form."""


def _route(for_files: Function, for_sockets: Function, *, takes_objects: bool) -> Function:
    def route(machine: Any, real: Function, *args: Any, **kwargs: Any) -> Any:
        if machine.stack is not None and args:
            number = args[0]
            if takes_objects and hasattr(number, "fileno"):
                number = number.fileno()
            if isinstance(number, int) and number in machine.stack.sockets:
                return for_sockets(machine.stack.sockets[number], number, *args[1:], **kwargs)
        return for_files(machine, real, *args, **kwargs)

    return route


def _dup2_from_file(for_files: Function, machine: Any, real: Function, fd: int, fd2: int, inheritable: bool = True) -> Any:
    if machine.stack is not None and fd2 in machine.stack.sockets:
        refuse("os.dup2 from a file to a socket or a pipe", "use os.dup")
    return for_files(machine, real, fd, fd2, inheritable)


def _closerange(for_files: Function, machine: Any, real: Function, low: int, high: int) -> None:
    if machine.stack is not None:
        for number in list(machine.stack.sockets):
            if low <= number < high:
                machine.stack.descriptors.close(number)
    for_files(machine, real, low, high)


def extend(patch: Patch) -> Patch:
    """Extend a patch for files, of the kind `for_hosts_with_real`, to sockets and pipes."""
    name, function = patch.name, patch.function
    if name == "dup2":
        function = partial(_dup2_from_file, function)
    elif name == "closerange":
        function = partial(_closerange, function)
    if name in OS_FUNCTIONS:
        function = _route(function, OS_FUNCTIONS[name], takes_objects=False)
    elif name in FCNTL_FUNCTIONS:
        function = _route(function, FCNTL_FUNCTIONS[name], takes_objects=True)
    return Patch(patch.owner, name, function, patch.kind)
