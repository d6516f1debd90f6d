"""File objects on a host's simulated disk: `open` and `io.FileIO`.

A host's files begin at `/`, which is also its first working directory.  Nothing else exists for it, except for the code that it runs: below
the folders of the interpreter and of packages, real files can be read and not written.  The file system itself is in `sim/fs/`.
"""

import builtins
import errno
import importlib.util
import io
import os
import posixpath
import sys
import zoneinfo
from collections.abc import Callable, Iterator, Sequence
from functools import partial, wraps
from importlib._bootstrap_external import SourceFileLoader, SourceLoader
from operator import index
from pathlib import Path, PurePath
from typing import TYPE_CHECKING, Any

from ...base.origins import is_in_site_packages
from ...engines.patches import Patch, Real, Toggle, for_hosts_class, for_hosts_with_real
from ...engines.refused_calls import make_descriptor_error
from ...fs.filesystem import PRESENT
from ...fs.nodes import BLOCK, Directory
from ...fs.paths import fail
from ...kernel.descriptors import FIRST_DESCRIPTOR as FIRST_SOCKET
from .. import current as running
from ..packages.numpy_files import adapt_numpy, restore_numpy
from .host_files import FIRST_DESCRIPTOR, HostFiles, files_of
from .open_file import OpenFile
from .project_files import read_mode

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = [
    "FIRST_DESCRIPTOR",
    "PATCHES",
    "PRESENT",
    "TEMPORARY",
    "HostFile",
    "HostFiles",
    "as_bytes",
    "fail",
    "files_of",
    "is_code",
    "is_real",
    "name_of",
]
__all__ += ["note_real_read", "open_file", "temporary_folder", "temporary_names"]

TEMPORARY = "tmp"
_NAME_CHARACTERS, _NAME_LENGTH = "abcdefghijklmnopqrstuvwxyz0123456789_", 8

_INTERPRETER = (sys.prefix, sys.base_prefix, os.path.dirname(os.__file__))  # noqa: PTH120
_CODE = tuple(f"{folder}/" for folder in (*_INTERPRETER, *map(os.path.realpath, _INTERPRETER), *zoneinfo.TZPATH))
"""The folders that hosts read from the real disk.  A version manager may start the interpreter through a symbolic link."""

_FLAGS = {"r": os.O_RDONLY, "w": os.O_CREAT | os.O_TRUNC, "a": os.O_CREAT | os.O_APPEND, "x": os.O_CREAT | os.O_EXCL}

Opener = Callable[[Any, int], int]


def is_code(path: object, machine: Machine | None = None) -> bool:
    """Return True for the real files of the code: modules, the host's project, and everything below the interpreter or `site-packages`."""
    if not isinstance(path, str | bytes | os.PathLike):
        return False
    name = os.fsdecode(path)
    if name.startswith(_CODE) or is_in_site_packages(name):
        return True
    if name.startswith("/") and (".dist-info/" in name or ".egg-info/" in name):  # `pip install --target` puts metadata anywhere
        return True
    files = machine.files if machine is not None else None
    if files is not None and files.project is not None and files.project.has_file(name):
        return True
    return name.startswith("/") and (name.endswith((".py", ".pyc")) or is_in_site_packages(f"{name}/"))


def is_real(machine: Machine, path: Any) -> bool:
    """Return True if reading a path goes to the real disk: it belongs to the code, and the simulated disk does not have it."""
    if not is_code(path, machine):
        return False
    if posixpath.normpath(os.fsdecode(path)) in machine.disk.mirrored:
        return False
    files = files_of(machine)
    try:
        if files.locate(path, copy=False).node is not None:
            return False
    except OSError:
        return True
    return files.project is None or not files.project.is_linked(os.fsdecode(path))


def note_real_read(machine: Machine, path: Any) -> None:
    """Remember the secrets in a file of the project that a host opens by its real path."""
    project = files_of(machine).project
    if project is not None:
        project.note_secrets(os.fsdecode(path))


def name_of(path: Any) -> str:
    """Return a path without its leading slash, `.` and `..`.  The disk is not consulted."""
    parts: list[str] = []
    for part in os.fsdecode(path).split("/"):
        if part == "..":
            parts = parts[:-1]
        elif part not in ("", "."):
            parts.append(part)
    return "/".join(parts)


def as_bytes(data: Any) -> bytes:
    """Return the content of a bytes-like object.  Unlike `bytes`, refuse integers and lists."""
    return data if type(data) is bytes else bytes(memoryview(data))


_FILE_IO = io.FileIO


class HostFile(io.RawIOBase):
    """The `io.FileIO` of a host.  `path` may be a descriptor, and `flags` are as for `os.open`."""

    closefd = False
    _blksize = BLOCK

    def __init__(self, machine: Machine, path: Any, flags: int, *, closefd: bool = True, opener: Opener | None = None) -> None:
        files = self._files = files_of(machine)
        self.name = path if isinstance(path, int) else os.fspath(path)
        if isinstance(path, int):
            descriptor = path
        elif not closefd:
            raise ValueError("Cannot use closefd=False with file name")
        else:
            descriptor = files.open_path(path, flags, 0o666) if opener is None else opener(self.name, flags)
        if index(descriptor) < 0:
            raise ValueError("negative file descriptor")
        file = files.open.get(descriptor)
        if file is None:
            message = f"descriptor {descriptor} is not a file of {machine.name}: a simulated host has no real descriptors"
            raise make_descriptor_error(message, is_real=index(descriptor) < FIRST_SOCKET)
        if isinstance(file.node, Directory):
            if not isinstance(path, int):
                files.close(descriptor)
            fail(errno.EISDIR, path)
        self._descriptor = descriptor
        self._read, self._write = not flags & os.O_WRONLY, bool(flags & (os.O_WRONLY | os.O_RDWR))
        self._died = False
        self.closefd = closefd
        if flags & os.O_EXCL:
            kind = "x"
        elif flags & os.O_APPEND:
            kind = "a"
        elif flags & os.O_TRUNC or not self._read:
            kind = "w"
        else:
            kind = "r"
        self.mode = f"{kind}b{'+' if self._read and self._write else ''}"
        if flags & os.O_APPEND:
            file.position = file.size

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return _FILE_IO  # for `functools.singledispatch`, which ignores the hooks of `isinstance`

    def __repr__(self) -> str:
        if self.closed:
            return "<_io.FileIO [closed]>"
        name = f"name={self.name!r}" if hasattr(self, "name") else f"fd={self._descriptor}"
        return f"<_io.FileIO {name} mode={self.mode!r} closefd={self.closefd}>"

    @property
    def _file(self) -> OpenFile:
        return self._files.open.get(self.fileno()) or fail(errno.EBADF)

    def fileno(self) -> int:
        """Return the descriptor, a number that no real descriptor has."""
        if self.closed:
            raise ValueError("I/O operation on closed file")
        return self._descriptor

    def readable(self) -> bool:
        """Return True if the file was opened for reading."""
        self.fileno()
        return self._read

    def writable(self) -> bool:
        """Return True if the file was opened for writing."""
        self.fileno()
        return self._write

    def seekable(self) -> bool:
        """Return True."""
        self.fileno()
        return True

    def tell(self) -> int:
        """Return the current offset."""
        return self._file.position

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Set the offset, and return it."""
        return self._file.seek(offset, whence)

    def read(self, size: int | None = -1) -> bytes:
        """Read at most `size` bytes, or to the end."""
        if not self.readable():
            raise io.UnsupportedOperation("File not open for reading")
        return self.readall() if size is None or size < 0 else self._file.read(size)

    def readall(self) -> bytes:
        """Read to the end of the file."""
        size = io.DEFAULT_BUFFER_SIZE if self._files.image.legacy else max(self._file.size, BLOCK)
        return b"".join(iter(lambda: self.read(size), b""))

    def readinto(self, buffer: Any) -> int:
        """Read into a buffer, and return the number of bytes."""
        view = memoryview(buffer).cast("B")
        data = self.read(len(view))
        view[: len(data)] = data
        return len(data)

    def write(self, data: Any) -> int:
        """Write once, and return the number of bytes, which is smaller than asked if the disk fills."""
        if not self.writable():
            raise io.UnsupportedOperation("File not open for writing")
        try:
            return self._file.write(as_bytes(data))
        except OSError:
            # A killed program's buffer is lost, and its finalizer cannot handle the error.  Hide it only once, so that a write loop ends.
            if self._died or self._files.alive:
                raise
            self._died = True
            return len(data)

    def truncate(self, size: int | None = None) -> int:
        """Cut the file at `size` or at the current offset, or extend it with zeros."""
        if not self.writable():
            raise io.UnsupportedOperation("File not open for writing")
        size = self.tell() if size is None else size
        self._file.truncate(size)
        return size

    def close(self) -> None:
        """Close the file, and its descriptor if `closefd`."""
        owned = self.closefd and not self.closed
        super().close()
        if owned and (self._files.alive or self._descriptor in self._files.open):
            self._files.close(self._descriptor)


def _flags(mode: str, letters: str) -> int | None:
    """Return the flags of `os.open` for a mode, or None if the mode is invalid."""
    kinds = [letter for letter in mode if letter in _FLAGS]
    if len(kinds) != 1 or len(set(mode)) != len(mode) or set(mode) - set(letters) or ("b" in mode and "t" in mode):
        return None
    return _FLAGS[kinds[0]] | (os.O_RDWR if "+" in mode else os.O_RDONLY if kinds == ["r"] else os.O_WRONLY)


def open_raw(machine: Machine, real: Real, file: Any, mode: str = "r", closefd: bool = True, opener: Opener | None = None) -> Any:
    """Do what `io.FileIO` does, on the host's disk."""
    flags = _flags(mode, "rwxab+")
    if flags is None:
        raise ValueError(f"invalid mode: {mode}")
    if flags == os.O_RDONLY and is_real(machine, file):
        note_real_read(machine, file)
        return real(file, mode, closefd, opener)
    return HostFile(machine, file, flags, closefd=closefd, opener=opener)


def open_file(
    machine: Machine,
    real: Real,
    file: Any,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    closefd: bool = True,
    opener: Opener | None = None,
) -> Any:
    """Do what `open` does, on the host's disk."""
    flags = _flags(mode, "rwxabt+")
    if flags is None:
        raise ValueError(f"invalid mode: {mode!r}")
    if flags == os.O_RDONLY and is_real(machine, file):
        note_real_read(machine, file)
        return real(file, mode, buffering, encoding, errors, newline, closefd, opener)
    binary = "b" in mode
    if binary and (encoding, errors, newline) != (None, None, None):
        raise ValueError("binary mode doesn't take an encoding, errors or newline argument")
    raw = HostFile(machine, file, flags, closefd=closefd, opener=opener)
    if buffering == 0:
        if binary:
            return raw
        raw.close()
        raise ValueError("can't have unbuffered text I/O")
    size = buffering if buffering > 1 else io.DEFAULT_BUFFER_SIZE
    buffered = (io.BufferedRandom if "+" in mode else io.BufferedReader if "r" in mode else io.BufferedWriter)(raw, size)
    if binary:
        adapt_numpy(HostFile)
        return buffered
    text = io.TextIOWrapper(buffered, encoding or "utf-8", errors, newline, line_buffering=buffering == 1)
    text.mode = mode  # type: ignore[misc]  # as `open` does
    return text


def temporary_folder(_machine: Machine) -> str:
    """Return the default folder for temporary files."""
    return f"/{TEMPORARY}"


def temporary_names(machine: Machine) -> Iterator[str]:
    """Yield random names in the form that `tempfile` uses."""
    while True:
        number = machine.entropy.getrandbits(40)
        if machine.disk.legacy:
            yield f"{number:010x}"
            continue
        name = ""
        for _ in range(_NAME_LENGTH):
            number, digit = divmod(number, len(_NAME_CHARACTERS))
            name += _NAME_CHARACTERS[digit]
        yield name


def _load_code(machine: Machine, real: Real, loader: Any, fullname: str) -> Any:
    """Compile a module that a host loads by its path.  importlib would look for that path on the real disk."""
    if type(loader) is not SourceFileLoader or read_mode(loader.path):
        return real(loader, fullname)
    with HostFile(machine, loader.path, os.O_RDONLY) as file:
        source = file.readall()
    node, _ = files_of(machine).find(loader.path)
    return loader.source_to_code(source, node.origin or loader.path)  # reports and debuggers need the real name


def _make_spec(_machine: Machine, real: Real, name: str, location: Any = None, **options: Any) -> Any:
    """Start the relative path of a host's module at the host's working directory.  importlib would use the real one."""
    if location is not None and not Path(location).is_absolute() and Path(location).is_file():
        location = Path(location).absolute()
    return real(name, location, **options)


def _make_absolute(machine: Machine, real: Real, *args: Any, **kwargs: Any) -> Any:
    """Let the absolute form of a relative path name the same entry of the project."""
    _note_joined(args[:1])
    absolute = real(*args, **kwargs)
    project = None if machine.files is None else machine.files.project
    if project is not None and args and not os.fsdecode(args[0]).startswith("/"):
        project.link(os.fsdecode(absolute))
    return absolute


def _note_joined(parts: Sequence[Any]) -> None:
    machine = running.machine()
    project = None if machine is None or machine.files is None else machine.files.project
    if project is not None and project.knows_working:
        project.note_joined([os.fsdecode(part) for part in parts if isinstance(part, str | bytes | PurePath)])


def _watch_join(real: Real, note: Callable[[Sequence[Any]], None]) -> Any:
    """Wrap the function that joins paths, to distinguish `join(os.getcwd(), "data")` from a literal `/data`."""

    @wraps(real)
    def join(*parts: Any) -> Any:
        if sys._getframe(1).f_globals is not vars(posixpath):  # `realpath` joins the names of every path
            note(parts)
        return real(*parts)

    return join


PATCHES = (
    Patch(posixpath, "join", _note_joined, _watch_join),
    Patch(posixpath, "abspath", _make_absolute, for_hosts_with_real),
    Patch(posixpath, "realpath", _make_absolute, for_hosts_with_real),
    Patch(Path, "absolute", _make_absolute, for_hosts_with_real),
    Patch(importlib.util, "spec_from_file_location", _make_spec, for_hosts_with_real),
    Patch(SourceLoader, "get_code", _load_code, for_hosts_with_real),
    Patch(builtins, "open", open_file, for_hosts_with_real),
    Patch(io, "open", open_file, for_hosts_with_real),
    Patch(io, "FileIO", open_raw, for_hosts_class(HostFile)),
    Toggle(partial(adapt_numpy, HostFile), restore_numpy),
)
