"""Keep the result of a command on disk, for as long as no file that it has read changes.

An entry is one zip file, which is replaced atomically.  `manifest.json` has the format, the result's data, and the state of each path that
the command has opened, listed or looked for.  The other members are the result's files.  An entry that cannot be read counts as absent.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
import tempfile
import zipfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from stat import S_ISDIR
from typing import Any, NamedTuple

from ..base.c_library import find_cache_folder
from .fork_server import build_preload

__all__ = ["Entry", "load", "read_state", "store"]

_FORMAT = "killpoint.read-cache/1"
_MANIFEST = "manifest.json"
_VOLATILE = ("__pycache__", ".killpoint", ".pytest_cache", ".hypothesis")
_MOST_ENTRIES = 64


class Entry(NamedTuple):
    """A result: any JSON value, and files by name."""

    data: Any
    files: Mapping[str, bytes]


def read_state(path: str, *, is_listed: bool = False) -> str:
    """Return a text that changes when a file does, or when the names in a listed folder do."""
    try:
        status = os.stat(path)  # noqa: PTH116  # this is called for thousands of paths
        if not S_ISDIR(status.st_mode):
            return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
        names = sorted(name for name in os.listdir(path) if name not in _VOLATILE) if is_listed else []  # noqa: PTH208
    except (OSError, ValueError):
        return "absent"
    return hashlib.sha256(ascii(names).encode()).hexdigest()[:16]


def _find_file(key: object) -> Path:
    identity = _FORMAT, key, sys.executable, sys.version, build_preload().name
    return find_cache_folder("results") / f"{hashlib.sha256(ascii(identity).encode()).hexdigest()[:24]}.zip"


def load(key: object) -> Entry | None:
    """Return the result that was stored under a key of plain values, or None if there is none or it is stale."""
    try:
        with zipfile.ZipFile(_find_file(key)) as archive:
            manifest = json.loads(archive.read(_MANIFEST))
            if any(read_state(path, is_listed=is_listed) != state for path, is_listed, state in manifest["read"]):
                return None
            names = [name for name in archive.namelist() if name != _MANIFEST]
            return Entry(manifest["data"], {name.removeprefix("files/"): archive.read(name) for name in names})
    except (OSError, ValueError, KeyError, TypeError, EOFError, zipfile.BadZipFile):
        return None


def store(key: object, entry: Entry, read: Iterable[tuple[str, bool]], began: float) -> None:
    """Store a result, unless a file has changed while the command ran.

    Args:
        key: Plain values that identify the command.
        entry: The result.
        read: Each path that the command has used, and whether it has listed it.
        began: The real Unix time at which the command started.
    """
    used = sorted({(path, is_listed) for path, is_listed in read if "__pycache__" not in path})
    states = [(path, is_listed, read_state(path, is_listed=is_listed)) for path, is_listed in used]
    if any(_has_changed(path, is_listed, began) for path, is_listed in used):
        return
    target = _find_file(key)
    with suppress(OSError), tempfile.TemporaryDirectory(dir=target.parent) as staging:  # a full disk must not end the search
        path = Path(staging, target.name)
        with zipfile.ZipFile(path, "w") as archive:
            archive.writestr(_MANIFEST, json.dumps({"format": _FORMAT, "data": entry.data, "read": states}))
            for name, content in entry.files.items():
                archive.writestr(zipfile.ZipInfo(f"files/{name}"), content)
        path.replace(target)
        for old in sorted(target.parent.glob("*.zip"), key=lambda file: file.stat().st_mtime)[:-_MOST_ENTRIES]:
            old.unlink()


def _has_changed(path: str, is_listed: bool, began: float) -> bool:
    """Return True if a file, or an entry of a listed folder, is younger than the command."""
    with suppress(OSError, ValueError):
        if not Path(path).is_dir():
            return Path(path).stat().st_ctime >= began
        if is_listed and Path(path).stat().st_ctime >= began:
            entries = [entry for entry in Path(path).iterdir() if entry.name not in _VOLATILE and not entry.is_dir()]
            return any(entry.lstat().st_ctime >= began for entry in entries)
    return False
