"""Translate an app's paths to real paths below its host's folder.

This module calls `posix`, whose functions are never redirected.  Cost: one `lstat` for each component of a path.
"""

import errno
import fcntl
import os
import posix
import stat
import sys
from collections.abc import Container
from pathlib import Path
from types import FrameType
from typing import Any

from ...sim.apps.imports import is_user_path
from ...sim.fs.filesystem import DEVICES
from ...sim.fs.paths import decode, fail
from ...sim.interpose.filesystem.files import is_code
from ...sim.interpose.filesystem.project_files import ProjectFiles
from .folders import ProjectMirror

__all__ = ["REAL_DEVICES", "HostRoot", "resolve_real"]

REAL_DEVICES = frozenset(f"/dev/{name}" for name in DEVICES)

_MAX_LINKS = 40


class HostRoot:
    """The folder that an app sees as `/`.

    Args:
        folder: The host's disk, as an absolute path.
        packages: Installed top-level packages that count as the user's.
        project: The real files that the app sees.
    """

    def __init__(self, folder: Path, packages: Container[str], project: ProjectFiles) -> None:
        self.path = str(folder.resolve())
        self._prefixes = f"{self.path}/", f"{folder}/"
        self._packages = packages
        self.sources = ProjectMirror(self.path, project)

    def contains(self, real: str) -> bool:
        """Return True if a real path starts with the folder."""
        return f"{real}/".startswith(self._prefixes)

    def to_app(self, real: str) -> str:
        """Return the app's name for a real path.  A path outside the folder is unchanged."""
        for prefix in self._prefixes:
            if f"{real}/".startswith(prefix):
                return f"/{real[len(prefix) :]}"
        return real

    def to_real(self, path: Any, dir_fd: int | None = None, *, follow: bool = True, reading: bool = False, device: bool = False) -> str:
        """Return the real path for a path argument.  Neither `..` nor a symbolic link leads out of the folder.

        A path that is already below the folder stays there, so `host.disk` and nested calls work.

        Args:
            path: The app's path.
            dir_fd: The directory at which a relative path starts, instead of the working directory.
            follow: Whether to follow a symbolic link in the last component.
            reading: Whether the call changes nothing.  It then finds the real files of the code, unless the host has its own.
            device: Whether the call may reach a real device such as `/dev/null`.

        Raises:
            OSError: A directory on the way is missing.
        """
        text = decode(path)
        if not text:
            fail(errno.ENOENT, path)
        absolute = _make_absolute(text, dir_fd)
        if not text.startswith("/") and not self.contains(absolute):
            return absolute  # relative to a directory of the code, where the guard refuses writes
        self.sources.create_along(self.to_app(absolute), is_relative=not text.startswith("/"), reading=reading)
        try:
            real = _resolve_under_root(self.path, self.to_app(absolute), follow=follow)
        except OSError as error:
            if reading and self._reads_real_file(text):
                return text
            fail(error.errno or errno.EIO, path)
        if device and self.to_app(real) in REAL_DEVICES:
            return self.to_app(real)
        if reading and not _exists(real) and self._reads_real_file(text):
            return text
        return real

    def _reads_real_file(self, path: str) -> bool:
        """Return True for the reads that a simulation also passes to the real disk."""
        if not path.startswith("/") or self.contains(path):
            return False
        return is_code(path) or is_code(f"{path}/") or self.sources.has_file(path) or self._is_importing_library()

    def _is_importing_library(self) -> bool:
        """Return True if the innermost running module body is that of the standard library or an installed package."""
        frame: FrameType | None = sys._getframe()
        while frame is not None and not (frame.f_code.co_name == "<module>" and "__file__" in frame.f_globals):
            frame = frame.f_back
        if frame is None:
            return False
        top = str(frame.f_globals.get("__name__")).partition(".")[0]
        return top != "__main__" and top not in self._packages and not is_user_path(str(frame.f_globals["__file__"]))


def resolve_real(path: Any, dir_fd: int | None, *, follow: bool) -> str:
    """Return the real file that an untranslated path names.  Raise `OSError` if a directory on the way is missing."""
    return _resolve_under_root("", _make_absolute(decode(path), dir_fd), follow=follow)


def _make_absolute(path: str, dir_fd: int | None) -> str:
    if path.startswith("/"):
        return path
    if dir_fd is None:
        return f"{posix.getcwd()}/{path}"
    posix.fstat(dir_fd)  # raises the usual error for a bad descriptor
    if sys.platform == "darwin":
        return f"{os.fsdecode(fcntl.fcntl(dir_fd, fcntl.F_GETPATH, bytes(1024)).rstrip(bytes(1)))}/{path}"
    return f"{posix.readlink(f'/proc/self/fd/{dir_fd}')}/{path}"


def _exists(real: str) -> bool:
    try:
        posix.lstat(real)
    except OSError:
        return False
    return True


def _resolve_under_root(root: str, path: str, *, follow: bool) -> str:
    """Resolve an absolute path as a process would after `chroot(root)`.  The last component need not exist."""
    pending = _split_path_reversed(path)
    current, suffix, links = root, "/" if path.endswith("/") else "", 0
    while pending:
        name = pending.pop()
        if name in (".", ".."):
            if name == ".." and current != root:
                current = current.rpartition("/")[0]
            continue
        entry = f"{current}/{name}"
        if not pending and not (follow and _exists(entry)):
            return entry + suffix
        mode = posix.lstat(entry).st_mode
        if stat.S_ISLNK(mode):
            links += 1
            if links > _MAX_LINKS:
                fail(errno.ELOOP)
            target = posix.readlink(entry)
            if target.startswith("/"):
                current, target = root, f"{target}/".removeprefix(f"{root}/")
            pending += _split_path_reversed(target)
        elif not pending:
            return entry + suffix
        elif stat.S_ISDIR(mode):
            current = entry
        else:
            fail(errno.ENOTDIR)
    return f"{current}/."  # the kernel refuses to remove or rename this, as it does `/`, `.` and `..`


def _split_path_reversed(path: str) -> list[str]:
    """Return the components of a path, last first."""
    return [part for part in reversed(path.split("/")) if part]
