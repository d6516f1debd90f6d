"""The functions of `os` that work on descriptors.  A descriptor that the host has not opened on its disk goes to the real function."""

import errno
import os
import posix
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...fs.paths import fail
from ...kernel.errors import check_buffers
from .. import escapes
from .files import as_bytes, is_real, note_real_read
from .host_files import FIRST_DESCRIPTOR, files_of
from .open_file import OpenFile
from .real_files import report_change

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "file_of", "number_of"]


_WRITE_FLAGS = {
    getattr(os, "RWF_SYNC", 4): getattr(os, "O_SYNC", 0),
    getattr(os, "RWF_DSYNC", 2): getattr(os, "O_DSYNC", 0),
    getattr(os, "RWF_APPEND", 16): os.O_APPEND,
}
_COPYFILE_DATA = 8
_LARGEST_COPY = 2**30
_STANDARD = (0, 1, 2)
_NONBLOCK = getattr(os, "O_NONBLOCK", 0)


def number_of(descriptor: Any) -> Any:
    """Return the descriptor of an object with `fileno`, or else the argument."""
    return descriptor.fileno() if hasattr(descriptor, "fileno") else descriptor


def file_of(machine: Machine, descriptor: Any) -> OpenFile | None:
    """Return the simulated file of a descriptor, or None if it is not one of the disk.

    Raises:
        OSError: it is a closed descriptor of the disk.  Passing it to the real function would be reported as an escape.
    """
    if not isinstance(descriptor, int):
        return None
    file = files_of(machine).open.get(descriptor)
    return fail(errno.EBADF) if file is None and descriptor >= FIRST_DESCRIPTOR else file


def _on_descriptor(operation: Callable[..., Any]) -> Callable[..., Any]:
    def either(machine: Machine, real: Real, fd: Any, *args: Any, **kwargs: Any) -> Any:
        file = files_of(machine).open.get(fd) if isinstance(fd, int) else None
        return real(fd, *args, **kwargs) if file is None else operation(file, *args, **kwargs)

    return either


def _changing(operation: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap `operation` as `_on_descriptor` does, but treat a real file as an escape."""
    on_descriptor = _on_descriptor(operation)

    def either(machine: Machine, real: Real, fd: Any, *args: Any, **kwargs: Any) -> Any:
        if file_of(machine, fd) is None:
            report_change(f"os.{real.__name__}", fd)
        return on_descriptor(machine, real, fd, *args, **kwargs)

    return either


def _open(machine: Machine, real: Real, path: Any, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> int:
    if not flags & (os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC) and dir_fd is None and is_real(machine, path):
        note_real_read(machine, path)
        return int(real(path, flags, mode))
    return files_of(machine).open_path(path, flags, mode, dir_fd)


def _close(machine: Machine, real: Real, fd: int) -> None:
    files = files_of(machine)
    if fd in files.open:
        files.close(fd)
    elif fd not in _STANDARD:  # the simulator still needs those
        report_change("os.close", fd)
        real(fd)


def _closerange(machine: Machine, real: Real, low: int, high: int) -> None:
    files = files_of(machine)
    for descriptor in sorted(number for number in files.open if low <= number < high):  # the real ones are the simulator's
        files.close(descriptor)


def _dup(machine: Machine, real: Real, fd: int) -> int:
    file = file_of(machine, fd)
    return int(real(fd)) if file is None else file.files.install(file)


def _dup2(machine: Machine, real: Real, fd: int, fd2: int, inheritable: bool = True) -> int:
    files, file = files_of(machine), file_of(machine, fd)
    if file is None:
        _replace_real_descriptor(real, fd, fd2, inheritable)
        if fd2 in files.open:
            files.close(fd2)
    elif fd2 < 0 or (fd == fd2 and not inheritable):
        fail(errno.EBADF if fd2 < 0 else errno.EINVAL)
    elif fd != fd2:
        files.install(file, exactly=fd2)
        if inheritable:
            files.inheritable.add(fd2)
    return fd2


def _replace_real_descriptor(real: Real, fd: int, fd2: int, inheritable: bool) -> None:
    if fd in (1, 2) and fd2 in (1, 2):
        return  # both are the host's output
    if fd2 in _STANDARD and fd != fd2:
        escapes.report("os.dup2", (fd, fd2))
    else:
        report_change("os.dup2", fd2)
    real(fd, fd2, inheritable)


def _get_inheritable(machine: Machine, real: Real, fd: int) -> bool:
    return bool(real(fd)) if file_of(machine, fd) is None else fd in files_of(machine).inheritable


def _set_inheritable(machine: Machine, real: Real, fd: int, inheritable: bool) -> None:
    if file_of(machine, fd) is None:
        real(fd, inheritable)
    else:
        (files_of(machine).inheritable.add if inheritable else files_of(machine).inheritable.discard)(fd)


def _ftruncate(machine: Machine, real: Real, fd: int, length: int) -> None:
    file = file_of(machine, fd)
    if file is None:
        real(fd, length)
    else:
        file.truncate(length)


def _set_blocking(file: OpenFile, blocking: bool) -> None:
    file.flags = file.flags & ~_NONBLOCK if blocking else file.flags | _NONBLOCK


def _write(machine: Machine, real: Real, fd: Any, data: Any) -> int:
    file = file_of(machine, fd)
    if file is not None:
        return file.write(as_bytes(data))
    if fd not in (1, 2):
        report_change("os.write", fd)
        return int(real(fd, data))
    (sys.stdout if fd == 1 else sys.stderr).write(as_bytes(data).decode("utf-8", "replace"))
    return len(data)


def _preadv(file: OpenFile, buffers: Iterable[Any], offset: int, _flags: int = 0) -> int:
    done = 0
    for buffer in check_buffers(buffers):
        view = memoryview(buffer).cast("B")
        if view.readonly:
            raise TypeError(f"the buffer must be a read-write bytes-like object, not {type(buffer).__name__}")
        data = file.read(len(view)) if offset == -1 else file.read_at(len(view), offset + done)
        view[: len(data)] = data
        done += len(data)
    return done


def _pwritev(file: OpenFile, buffers: Iterable[Any], offset: int, flags: int = 0) -> int:
    data = b"".join(map(as_bytes, check_buffers(buffers)))
    asked = 0
    for flag, meaning in _WRITE_FLAGS.items():
        asked |= meaning if flags & flag else 0
    return file.write(data, asked) if offset == -1 else file.write_at(data, offset, asked)  # -1 is the current offset; see pwritev2(2)


def _syncing(*, data_only: bool) -> Callable[..., None]:
    def sync(machine: Machine, real: Real, fd: Any) -> None:
        file = file_of(machine, fd if type(fd) is int else number_of(fd))
        if file is None:
            report_change(f"os.{real.__name__}", number_of(fd))
            real(fd)
        else:
            file.sync(data_only=data_only)

    return sync


def _transfer(source: OpenFile, count: int, offset: int | None, write: Callable[[bytes], int]) -> int:
    """Pass up to `count` bytes to `write`.  Without an offset, read at the current one and advance it by what was written."""
    written = write(source.read_at(count, source.position if offset is None else offset))
    if offset is None:
        source.position += written
    return written


def _copy_file_range(
    machine: Machine, real: Real, src: int, dst: int, count: int, offset_src: int | None = None, offset_dst: int | None = None
) -> int:
    source, target = file_of(machine, src), file_of(machine, dst)
    if source is None or target is None:
        report_change("os.copy_file_range", dst)
        return int(real(src, dst, count, offset_src, offset_dst))
    if target.flags & os.O_APPEND:
        fail(errno.EBADF)
    return _transfer(source, count, offset_src, target.write if offset_dst is None else lambda data: target.write_at(data, offset_dst))


def _sendfile(machine: Machine, real: Real, out_fd: int, in_fd: int, offset: int | None, count: int) -> int:
    source, target = file_of(machine, in_fd), file_of(machine, out_fd)
    socket = None if machine.stack is None else machine.stack.sockets.get(out_fd)
    if source is not None and socket is not None:
        socket.enter()
        return _transfer(source, count, offset, lambda data: socket.send(data) if data else 0)
    if source is None or target is None:
        report_change("os.sendfile", out_fd)
        return int(real(out_fd, in_fd, offset, count))
    if target.flags & os.O_APPEND:
        fail(errno.EINVAL)
    return _transfer(source, count, offset, target.write)


def _fcopyfile(machine: Machine, real: Real, in_fd: int, out_fd: int, flags: int, /) -> None:
    """Copy the content of a file, as `shutil` and `pathlib` do on macOS.  After ENOTSUP they read and write it themselves."""
    source, target = file_of(machine, in_fd), file_of(machine, out_fd)
    if source is None or target is None or flags != _COPYFILE_DATA:
        fail(errno.ENOTSUP)
    while _transfer(source, _LARGEST_COPY, None, target.write):
        pass


_FUNCTIONS = {
    "open": _open,
    "close": _close,
    "closerange": _closerange,
    "dup": _dup,
    "dup2": _dup2,
    "get_inheritable": _get_inheritable,
    "set_inheritable": _set_inheritable,
    "get_blocking": _on_descriptor(lambda file: not file.flags & _NONBLOCK),
    "set_blocking": _on_descriptor(_set_blocking),
    "isatty": _on_descriptor(lambda _: False),
    "lseek": _on_descriptor(OpenFile.seek),
    "read": _on_descriptor(OpenFile.read),
    "pread": _on_descriptor(OpenFile.read_at),
    "readv": _on_descriptor(lambda file, buffers: _preadv(file, buffers, -1)),
    "readinto": _on_descriptor(lambda file, buffer: _preadv(file, [buffer], -1)),
    "preadv": _on_descriptor(_preadv),
    "write": _write,
    "pwrite": _changing(lambda file, data, offset: file.write_at(as_bytes(data), offset)),
    "writev": _changing(lambda file, buffers: _pwritev(file, buffers, -1)),
    "pwritev": _changing(_pwritev),
    "ftruncate": _ftruncate,
    "posix_fallocate": _changing(OpenFile.allocate),
    "posix_fadvise": _on_descriptor(lambda *_: None),
    "fsync": _syncing(data_only=False),
    "fdatasync": _syncing(data_only=True),
    "copy_file_range": _copy_file_range,
    "sendfile": _sendfile,
}
PATCHES = (*patch_each(os, for_hosts_with_real, _FUNCTIONS), *patch_each(posix, for_hosts_with_real, {"_fcopyfile": _fcopyfile}))
