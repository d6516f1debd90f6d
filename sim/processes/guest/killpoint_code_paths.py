"""Decide whether the paths that an import has used are code, which the zygote and all its hosts see alike."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Sequence

_SYSTEM = (
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/share",
    "/usr/local/lib",
    "/usr/local/share",
    "/etc/ssl",
    "/etc/pki",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/selinux",
    "/selinux",
    "/sys/fs/selinux",
    "/proc/filesystems",
    "/dev/null",
    "/proc/cpuinfo",
    "/proc/self/fd",
    "/sys/devices/system/cpu",
)
"""The system's libraries, and the tables that they read."""
_PER_HOST = tuple(f"/{name}/" for name in ("tmp", "var/tmp", "run", "var/run", "dev", "proc", "sys", "etc/hostname", "etc/hosts"))
_PACKAGES = ("/site-packages", "/dist-packages")
_METADATA = (".egg-info/", ".dist-info/")


def _is_inside(path: str, folders: tuple[str, ...]) -> bool:
    return f"{path}/".startswith(folders)


class CodePaths:
    """The places of code.  `own` has the absolute paths at which a host has files of its own."""

    def __init__(self, own: Sequence[str]) -> None:
        self._own = tuple(f"{path}/" for path in own)
        self._searched = tuple(f"{entry}/" for entry in sys.path)
        places = [entry for entry in sys.path if entry.endswith(_PACKAGES)]
        places += [f"{sys.base_prefix}/{name}" for name in (sys.platlibdir, "share", "ssl")]
        places += [*_SYSTEM, sys.executable, os.path.realpath(sys.executable)]
        if sys.pycache_prefix:
            places.append(sys.pycache_prefix)
        self._installed = tuple(f"{os.path.normpath(place)}/" for place in places)

    def covers(self, path: str, *, is_listed: bool) -> bool:
        """Return True for code and for the data that is installed with it."""
        path = os.path.normpath(path)
        if not path.startswith("/") or _is_inside(path, self._own):
            return False
        if _is_inside(path, self._installed) or f"{path}/" in self._searched:
            return True
        if _is_inside(path, self._searched):
            is_metadata = any(part in f"{path}/" for part in _METADATA)
            if is_metadata or path.endswith((".py", ".pyc", ".so", ".pkg")):
                return True
            if not is_listed and os.path.isdir(path):  # noqa: PTH112  # the import system tests it for a package
                return True
        is_on_the_way = any(place.startswith(f"{path.rstrip('/')}/") for place in (*self._installed, *self._searched))
        return is_on_the_way and not is_listed


class ReadOnlyPaths(CodePaths):
    """The places that no host can change, for a zygote that sees a host's initial folder.

    Args:
        own: The absolute paths at which a host has files of its own.  The first is its working directory.
        project: The real folders of the project.
        sources: The paths at which a host imports the project's modules.

    Attributes:
        inputs: The real files of the project that `covers` has accepted, including missing ones.
    """

    def __init__(self, own: Sequence[str], project: Sequence[str], sources: Collection[str]) -> None:
        super().__init__(own)
        self.inputs: dict[str, None] = {}
        self._home = own[0]
        self._project = tuple(f"{folder}/" for folder in project if folder != "/")
        self._sources = sources

    def covers(self, path: str, *, is_listed: bool) -> bool:
        """Return True unless a path may have different content in two starts."""
        absolute = os.path.normpath(os.path.join(self._home, path))  # noqa: PTH118
        if absolute in self._sources or (absolute == self._home and not is_listed):
            return True
        if _is_inside(absolute, self._installed) and not _is_inside(absolute, self._own):
            return True
        real = os.path.realpath(absolute)
        if _is_inside(real, self._own):
            return False
        is_folder = os.path.isdir(real)  # noqa: PTH112
        if _is_inside(os.path.realpath(os.path.dirname(absolute)), self._own) and not is_folder:  # noqa: PTH120
            return False  # a host can replace its link to a file
        if not _is_inside(real, self._project):
            is_on_the_way = not is_listed and any(folder.startswith(f"{real}/") for folder in self._project)
            return is_on_the_way or not _is_inside(real, _PER_HOST) or super().covers(real, is_listed=is_listed)
        if not is_folder:
            self.inputs[real] = None
        return True
