"""Keep the result of a command on disk, for as long as the content of the files that it has read stays the same.

An entry is one zip file, which is replaced atomically.  `manifest.json` has the format, the result's data, the command's inputs and its
**roots**.  Those are the folders that another checkout has elsewhere: the project, the environment and the folders of modules.  The other
members are the result's files.  An entry that cannot be read counts as absent.

Each checkout writes its own entry, and can use the entries of other checkouts.
"""

import hashlib
import json
import os
import re
import sys
import tempfile
import zipfile
import zlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from ...properties._secrets.content import has_configured_secret
from ..base.c_library import find_cache_folder
from .file_states import ABSENT, Input, read_inputs, read_state
from .fork_server import build_preload

__all__ = ["Entry", "ReadCache", "list_used_inputs"]

_FORMAT = "killpoint.read-cache/2"
_MANIFEST = "manifest.json"
_GUEST = Path(__file__).resolve().with_name("guest")
_MOST_ENTRIES = 64
_DAMAGE = (OSError, ValueError, KeyError, TypeError, EOFError, RuntimeError, zipfile.BadZipFile, zlib.error)
"""The errors of a damaged entry.  One wrong byte can make it look encrypted or compressed."""

_used: dict[tuple[str, bool], None] = {}


class Entry(NamedTuple):
    """A result: any JSON value, files by name, and the inputs on which they depend."""

    data: Any
    files: Mapping[str, bytes]
    inputs: Sequence[Input]


class ReadCache:
    """The stored results of one command.

    Args:
        key: JSON values that identify the command.  They may contain paths.
        project: The top folder of the command's project.
        folders: The folders of its modules.
        shelf: The folder in the cache.  Each keeps its own latest entries.
        has_processes: Whether the result depends on the preloaded library, which needs a compiler.

    Attributes:
        name: Identifies the command in any checkout.
    """

    def __init__(
        self, key: object, project: str, folders: Iterable[str] = (), *, shelf: str = "results", has_processes: bool = True
    ) -> None:
        self._roots = [project]
        for folder in (sys.prefix, *folders, str(_GUEST)):
            if not any(_is_inside(folder, root) for root in self._roots):
                self._roots.append(folder)
        guest = [read_state(str(path)) for path in sorted(_GUEST.glob("*.py"))]
        above = [os.path.relpath(root, project) if _is_inside(project, root) else None for root in self._roots]
        numbers = {root: f"\0{number}" for number, root in enumerate(self._roots)}
        library = build_preload().name if has_processes else ""
        self.name = _hash((_FORMAT, _replace_roots(key, numbers), above, guest, sys.version, sys.base_prefix, library))
        self._file = find_cache_folder(shelf) / f"{self.name}-{_hash(self._roots)}.zip"

    def load(self) -> Entry | None:
        """Return a current result, with the paths of this checkout, or None."""
        for file in dict.fromkeys([self._file, *sorted(self._file.parent.glob(f"{self.name}-*.zip"))]):
            with suppress(*_DAMAGE), zipfile.ZipFile(file) as archive:
                entry = self._read(archive)
                if entry is not None:
                    os.utime(file)  # the oldest entries are removed first
                    _note_use(entry)
                    return entry
        return None

    def renew(self) -> None:
        """Count the stored results as just used, so that they are the last to be removed."""
        for file in self._file.parent.glob(f"{self.name}-*.zip"):
            with suppress(OSError):
                os.utime(file)

    def _read(self, archive: zipfile.ZipFile) -> Entry | None:
        manifest = json.loads(archive.read(_MANIFEST))
        inputs = [Input(*fields) for fields in manifest["inputs"]]
        moves = dict(zip(manifest["roots"], self._roots, strict=True))
        moved = [os.fsencode(old) for old, new in moves.items() if old != new]
        if moved:
            counterparts = _find_counterparts(inputs, moves)
            if counterparts is None:
                return None
            inputs = counterparts
        elif not all(each.is_current() for each in inputs):
            return None
        files = {name.removeprefix("files/"): archive.read(name) for name in archive.namelist() if name != _MANIFEST}
        if any(root in content for root in moved for content in files.values()):  # the command has stored its own location
            return None
        return Entry(_replace_roots(manifest["data"], moves), files, inputs)

    def store(self, entry: Entry, began: float) -> None:
        """Store a result, unless it holds a secret or an input has changed since `began`, the real Unix time of the command's start."""
        _note_use(entry)
        if any(each.has_changed_since(began) for each in entry.inputs):
            return
        if self._has_secret(entry):
            return
        folder = self._file.parent
        with suppress(OSError), tempfile.TemporaryDirectory(dir=folder) as staging:  # a full disk must not end the search
            path = Path(staging, self._file.name)
            with zipfile.ZipFile(path, "w") as archive:
                manifest = {"format": _FORMAT, "data": entry.data, "inputs": entry.inputs, "roots": self._roots}
                archive.writestr(_MANIFEST, json.dumps(manifest))
                for name, content in entry.files.items():
                    archive.writestr(zipfile.ZipInfo(f"files/{name}"), content)
            path.replace(self._file)
            for old in sorted(folder.glob("*.zip"), key=lambda file: file.stat().st_mtime)[:-_MOST_ENTRIES]:
                old.unlink()

    def _has_secret(self, entry: Entry) -> bool:
        paths = [each.path for each in entry.inputs]  # a program may test whether its key is the name of a file
        described = _replace_roots([entry.data, paths], dict.fromkeys(self._roots, ""))
        return has_configured_secret([json.dumps(described).encode(), *entry.files.values()])


def list_used_inputs() -> list[tuple[str, bool]]:
    """Return the inputs of all results that this process has loaded or made, each as its path and whether it was listed."""
    return list(_used)


def _note_use(entry: Entry) -> None:
    _used.update({(each.path, each.is_listed): None for each in entry.inputs})


def _hash(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:24]


def _is_inside(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


def _replace_roots(value: object, replacements: Mapping[str, str]) -> Any:
    """Return a JSON value in whose strings each path that starts with a root starts with its replacement."""
    quoted = {json.dumps(old)[1:-1]: json.dumps(new)[1:-1] for old, new in replacements.items()}
    roots = "|".join(map(re.escape, sorted(quoted, key=len, reverse=True)))
    return json.loads(re.sub(rf'(?<=["=:])(?:{roots})(?=["/:])', lambda found: quoted[found[0]], json.dumps(value)))


def _find_counterparts(inputs: Sequence[Input], moves: Mapping[str, str]) -> list[Input] | None:
    """Map another checkout's inputs to this checkout, or return None if one differs.  `moves` maps the roots, the project first.

    A trace does not show whether a path is written in the program or computed from the program's location.  So the likelier place must
    have the same content, and no other possible place may have a different one.
    """
    found = []
    for each in inputs:
        if not each.is_listed and any(_is_inside(root, each.path) for root in moves):  # `realpath` visits the folders above a root
            continue
        likely, *others = dict.fromkeys(_list_places(each.path, moves))
        if likely == each.path and each.is_current():
            found.append(each)
        elif read_state(likely, is_listed=each.is_listed) == each.state:
            found += read_inputs([(likely, each.is_listed)])
        else:
            return None
        if any(read_state(other, is_listed=each.is_listed) not in (each.state, ABSENT) for other in others):
            return None
    return found


def _list_places(path: str, moves: Mapping[str, str]) -> list[str]:
    """Return the paths that a command in this checkout may use instead of another checkout's `path`, the likeliest first."""
    project = next(iter(moves))
    old, new = project, moves[project]
    while not _is_inside(path, old) and old:
        old, new = old.rpartition("/")[0], new.rpartition("/")[0]
    relative = new + path.removeprefix(old)
    root = max((root for root in moves if _is_inside(path, root)), key=len, default=None)
    if root is not None:
        return [moves[root] + path.removeprefix(root), relative, path]
    if not old or _is_inside(path, sys.base_prefix):
        return [path, relative]
    return [relative, path]
