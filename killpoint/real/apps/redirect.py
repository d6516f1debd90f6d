"""Replace the standard library's functions that take paths, for the rest of the process.

`pathlib`, `shutil`, `tempfile`, `glob` and `os.path` are built on these functions.  The import system is not, so it finds the real code.
"""

import builtins
import glob
import inspect
import io
import os
import posix
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial, wraps
from itertools import chain
from types import ModuleType
from typing import Any, Self

from ...sim.interpose.escapes import WRITING
from ...sim.interpose.filesystem.files import TEMPORARY
from .paths import HostRoot

__all__ = ["redirect_files"]

_ONE_PATH: tuple[tuple[tuple[str, ...], dict[str, bool]], ...] = (
    (("stat", "access"), {"reading": True, "device": True}),
    (("lstat",), {"reading": True, "device": True, "follow": False}),
    (("statvfs", "pathconf", "getxattr", "listxattr"), {"reading": True}),
    (("chdir", "chmod", "chown", "chflags", "utime", "truncate", "setxattr", "removexattr"), {}),
    (("mkdir", "rmdir", "remove", "unlink", "mkfifo", "mknod", "lchmod", "lchown", "lchflags"), {"follow": False}),
)
"""The functions of `os` whose first argument is their only path, with their options for `HostRoot.to_real`."""

_MAX_SOCKET_PATH = 100
"""The bytes that fit into the address of a Unix socket on all systems."""

_UNTOUCHED = ("posix", "_io", "_frozen_importlib", "_frozen_importlib_external", "killpoint")

Function = Callable[..., Any]


def redirect_files(root: HostRoot) -> None:
    """Make this process see `root` as `/`."""
    calls = _RedirectedCalls(root)
    functions: dict[str, Function] = {name: partial(calls.call_with_one_path, options) for names, options in _ONE_PATH for name in names}
    functions |= {"open": calls.open_descriptor, "scandir": calls.scandir, "readlink": calls.readlink, "symlink": calls.symlink}
    functions["listdir"] = calls.listdir
    functions |= dict.fromkeys(("rename", "replace", "link"), calls.call_with_two_paths) | dict.fromkeys(
        ("getcwd", "getcwdb"), calls.getcwd
    )
    pairs = [(getattr(os, name), function) for name, function in functions.items() if hasattr(os, name)]
    replaced: dict[Any, Any] = {real: _wrap_real_function(real, function) for real, function in (*pairs, (builtins.open, calls.open_file))}
    for supported in (os.supports_dir_fd, os.supports_effective_ids, os.supports_fd, os.supports_follow_symlinks):
        supported.update([replaced[real] for real in supported if real in replaced])
    replaced[io.FileIO] = _make_file_class(calls)
    _rebind_module_references(replaced)
    for method in ("bind", "connect", "connect_ex", "sendto"):
        setattr(socket.socket, method, calls.wrap_socket_method(getattr(socket.socket, method)))
    tempfile.tempdir = f"/{TEMPORARY}"


def _wrap_real_function(real: Function, function: Function) -> Function:
    # Like a built-in function, a `staticmethod` does not become a method when a class stores it.
    return staticmethod(wraps(real)(partial(function, real)))


def _rebind_module_references(replaced: dict[Any, Any]) -> None:
    """Replace the references in all loaded modules, including names bound by `from os import rename`."""
    by_id = {id(real): replacement for real, replacement in replaced.items()}
    for module in list(sys.modules.values()):
        if not issubclass(type(module), ModuleType):  # a library of cffi only claims to be a module
            continue
        names = object.__getattribute__(module, "__dict__")  # does not trigger a lazy module
        specified = getattr(names.get("__spec__"), "name", "")
        if specified.partition(".")[0] not in _UNTOUCHED:
            names.update({name: by_id[id(value)] for name, value in list(names.items()) if id(value) in by_id})

    def find_replacement(value: Any) -> Any:
        return by_id.get(id(inspect.unwrap(value)), value)  # the simulator wraps these references when it is imported

    for method in vars(tempfile._TemporaryFileCloser).values():  # type: ignore[attr-defined]
        if getattr(method, "__defaults__", None):
            method.__defaults__ = tuple(map(find_replacement, method.__defaults__))
    for globber in [kind for kind in vars(glob).values() if isinstance(kind, type)]:
        for name, value in list(vars(globber).items()):
            if isinstance(value, staticmethod):
                setattr(globber, name, find_replacement(value))


@contextmanager
def _report_app_paths(first: Any, second: Any = None) -> Iterator[None]:
    """Make an `OSError` name the app's paths instead of the real ones."""
    try:
        yield
    except OSError as error:
        if error.filename is not None:
            error.filename = os.fspath(first)
        if error.filename2 is not None and second is not None:
            error.filename2 = os.fspath(second)
        raise


def _match_path_type(given: Any, path: str) -> str | bytes:
    """Return `path` as bytes if the path `given` is bytes."""
    return os.fsencode(path) if isinstance(os.fspath(given), bytes) else path


class _RedirectedCalls:
    """The replacements.  Each takes the real function, and then the app's arguments."""

    def __init__(self, root: HostRoot) -> None:
        self._root = root

    def _to_real_path(self, path: Any, dir_fd: int | None = None, **options: bool) -> str | bytes:
        return _match_path_type(path, self._root.to_real(path, dir_fd, **options))

    def call_with_one_path(self, options: dict[str, bool], real: Function, /, *args: Any, **kwargs: Any) -> Any:
        if "path" in kwargs and not args:
            args = (kwargs.pop("path"),)
        if not args or args[0] is None or isinstance(args[0], int):
            return real(*args, **kwargs)
        if not kwargs.get("follow_symlinks", True):
            options = options | {"follow": False}
        try:
            path = self._to_real_path(args[0], kwargs.get("dir_fd"), **options)
        except OSError:
            if real is posix.access:
                return False
            raise
        with _report_app_paths(args[0]):
            return real(path, *args[1:], **kwargs)

    def call_with_two_paths(self, real: Function, /, src: Any, dst: Any, **kwargs: Any) -> None:
        source = self._to_real_path(src, kwargs.get("src_dir_fd"), follow=False)
        target = self._to_real_path(dst, kwargs.get("dst_dir_fd"), follow=False)
        with _report_app_paths(src, dst):
            real(source, target, **kwargs)

    def symlink(self, real: Function, /, src: Any, dst: Any, target_is_directory: bool = False, *, dir_fd: int | None = None) -> None:
        # An absolute target is stored as a real path, so that C code which follows the link stays in the folder.
        target = os.fsdecode(src)
        target = self._root.path + self._root.to_app(target) if target.startswith("/") else target
        with _report_app_paths(src, dst):
            real(target, self._to_real_path(dst, dir_fd, follow=False), target_is_directory)

    def readlink(self, real: Function, /, path: Any, *, dir_fd: int | None = None) -> str | bytes:
        target = self.call_with_one_path({"reading": True, "follow": False}, real, path, dir_fd=dir_fd)
        return _match_path_type(target, self._root.to_app(os.fsdecode(target)))

    def getcwd(self, real: Function, /) -> str | bytes:
        folder = real()
        return _match_path_type(folder, self._root.to_app(os.fsdecode(folder)))

    def scandir(self, real: Function, /, path: Any = None) -> Any:
        sources = self._list_sources(path)
        entries = self.call_with_one_path({"reading": True}, real, path)
        if path is None or isinstance(path, int):
            return entries
        more = [entry for entry in real(self._to_app(path)) if os.fsdecode(entry.name) in sources] if sources else []
        return _AppScandirIterator(entries, os.fspath(path), more)

    def listdir(self, real: Function, /, path: Any = None) -> list[Any]:
        sources = [_match_path_type(path, name) for name in self._list_sources(path)]
        return [*self.call_with_one_path({"reading": True}, real, path), *sources]

    def _to_app(self, path: Any) -> str:
        return self._root.to_app(self._root.to_real(path, reading=True))

    def _list_sources(self, path: Any) -> list[str]:
        """Return the names of the project's real entries in a directory, except those that the host has."""
        if path is None or isinstance(path, int):
            return []
        sources = self._root.sources.list_names(self._to_app(path))
        known = posix.listdir(self._root.to_real(path)) if sources else ()
        return [name for name in sources if name not in known]

    def open_descriptor(self, real: Function, /, path: Any, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> int:
        follow = not flags & os.O_NOFOLLOW and not (flags & os.O_CREAT and flags & os.O_EXCL)
        with _report_app_paths(path):
            return int(real(self._to_real_path(path, dir_fd, reading=not flags & WRITING, device=True, follow=follow), flags, mode))

    def open_file(self, real: Function, /, file: Any, mode: str = "r", *args: Any, **kwargs: Any) -> Any:
        if isinstance(file, int):
            return real(file, mode, *args, **kwargs)
        name = os.fspath(file)
        opener = kwargs.get("opener")
        if opener is None:
            path = self._to_real_path(name, reading=not set(mode) & set("wax+"), device=True, follow="x" not in mode)
        else:  # the opener decides what the name means, and its own calls are redirected
            path, kwargs["opener"] = self._root.path, lambda _path, flags: opener(name, flags)
        with _report_app_paths(name):
            opened = real(path, mode, *args, **kwargs)
        buffer: Any = getattr(opened, "buffer", opened)
        getattr(buffer, "raw", buffer).name = name
        return opened

    def wrap_socket_method(self, real: Function) -> Function:
        """Return a method of sockets that translates the path of a Unix socket."""

        def call_with_real_path(sock: socket.socket, *args: Any) -> Any:
            if sock.family != socket.AF_UNIX or not args or os.fsencode(args[-1])[:1] in (b"", b"\0"):
                return real(sock, *args)
            path = self._root.to_real(args[-1])
            if len(os.fsencode(path)) <= _MAX_SOCKET_PATH or sys.platform != "linux":
                return real(sock, *args[:-1], path)
            folder, _, name = path.rpartition("/")
            descriptor = posix.open(folder, os.O_RDONLY)
            try:
                return real(sock, *args[:-1], f"/proc/self/fd/{descriptor}/{name}")
            finally:
                os.close(descriptor)

        return call_with_real_path


def _make_file_class(calls: _RedirectedCalls) -> type:
    """Return the replacement for `io.FileIO`.  The raw files of `open` count as its instances."""
    real = io.FileIO

    class Meta(type(io.RawIOBase)):  # type: ignore[misc]  # so that a subclass may also derive from an abstract class
        def __instancecheck__(cls, instance: object) -> bool:
            return isinstance(instance, real) if cls is FileIO else bool(super().__instancecheck__(instance))

    class FileIO(real, metaclass=Meta):  # type: ignore[valid-type,misc]
        def __init__(self, file: Any, mode: str = "r", closefd: bool = True, opener: Function | None = None) -> None:
            def initialize(*args: Any, **kwargs: Any) -> FileIO:
                real.__init__(self, *args, **kwargs)
                return self

            calls.open_file(initialize, file, mode, closefd, opener=opener)

    return FileIO


class _AppDirEntry:
    """An `os.DirEntry` whose `path` is the app's."""

    def __init__(self, entry: os.DirEntry[Any], folder: Any) -> None:
        self._entry = entry
        self.path = os.path.join(folder, entry.name)  # noqa: PTH118  # may be bytes

    def __getattr__(self, name: str) -> Any:
        return getattr(self._entry, name)

    def __fspath__(self) -> Any:
        return self.path

    def __repr__(self) -> str:
        return repr(self._entry)


class _AppScandirIterator:
    """The iterator that `os.scandir` returns.  `sources` follow the host's own entries."""

    def __init__(self, entries: Any, folder: str | bytes, sources: list[os.DirEntry[Any]]) -> None:
        self._entries, self._folder = chain(entries, sources), folder
        self.close = entries.close

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> _AppDirEntry:
        return _AppDirEntry(next(self._entries), self._folder)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
