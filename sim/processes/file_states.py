"""Describe real files by their content, to find out whether a result that depends on them is current."""

import hashlib
import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

__all__ = ["ABSENT", "Input", "read_inputs", "read_state"]

ABSENT = "absent"

_VOLATILE = ("__pycache__", ".killpoint", ".pytest_cache", ".hypothesis", ".mypy_cache", ".ruff_cache")
"""The names that the listings of a host leave out.  They must match `library/reads.c`."""
_BYTECODE = re.compile(r"__pycache__|\.cpython-\d+[\w.-]*\.pyc$")
_LARGEST_HASHED = 256 << 20
"""A file with more bytes is identified by its inode and its times."""


class Input(NamedTuple):
    """A path that a command has opened, listed or looked for.

    Attributes:
        stamp: The inode, the size and the times.  While they stay the same, the content is not read again.
        state: The result of `read_state`.
    """

    path: str
    is_listed: bool
    stamp: str
    state: str

    def is_current(self) -> bool:
        """Return True if the path still has the same content."""
        return _read_stamp(self.path) == self.stamp or read_state(self.path, is_listed=self.is_listed) == self.state

    def has_changed_since(self, time: float) -> bool:
        """Return True if the file, or a file in the listed folder, has changed since a real Unix time."""
        with suppress(OSError, ValueError):
            status = os.stat(self.path)  # noqa: PTH116  # this is called for thousands of paths
            if not stat.S_ISDIR(status.st_mode):
                return status.st_ctime >= time
            if self.is_listed and status.st_ctime >= time:
                return any(entry.lstat().st_ctime >= time for entry in Path(self.path).iterdir() if entry.name not in _VOLATILE)
        return False


def read_inputs(paths: Iterable[tuple[str, bool]]) -> list[Input]:
    """Return the present state of each pair of a path and whether it was listed.  Cached bytecode is left out."""
    used = sorted({(path, is_listed) for path, is_listed in paths if not _BYTECODE.search(path)})
    return [Input(path, is_listed, _read_stamp(path), read_state(path, is_listed=is_listed)) for path, is_listed in used]


def read_state(path: str, *, is_listed: bool = False) -> str:
    """Return a string that changes with the content of a file, the names in a listed folder, or the target of a link."""
    try:
        status = os.lstat(path)
        if not stat.S_ISLNK(status.st_mode):
            return _describe_content(path, status, is_listed)
        link = Path(path)
        return f"{_describe_content(path, link.stat(), is_listed)} at {link.readlink()}"
    except OSError, ValueError:
        return ABSENT


def _describe_content(path: str, status: os.stat_result, is_listed: bool) -> str:
    if stat.S_ISDIR(status.st_mode):
        return _hash_names(path) if is_listed else "folder"
    if not stat.S_ISREG(status.st_mode) or status.st_size > _LARGEST_HASHED:
        return _format_stamp(status)
    kind = "executable" if status.st_mode & stat.S_IXUSR else "file"
    return f"{kind} {_hash_file(path, _format_stamp(status))}"


def _hash_names(folder: str) -> str:
    with os.scandir(folder) as entries:
        names = sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in entries if entry.name not in _VOLATILE)
    return hashlib.sha256(ascii(names).encode()).hexdigest()[:24]


@lru_cache(maxsize=1 << 15)
def _hash_file(path: str, _stamp: str) -> str:
    with Path(path).open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:24]


def _read_stamp(path: str) -> str:
    try:
        return _format_stamp(os.stat(path))  # noqa: PTH116  # this is called for thousands of paths
    except OSError, ValueError:
        return ABSENT


def _format_stamp(status: os.stat_result) -> str:
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
