"""Identify the code that a process runs, so that results of different code are never mixed.

A process that runs schedules reports a digest of every module and data file in its record (see `sim/trials/inputs.py`).  The
receiver compares each digest with its own copy, which it locates without importing anything.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from hashlib import file_digest, sha256
from io import BytesIO
from pathlib import Path

import msgspec

from ...sim.base.frames import is_installed, is_standard, strip_site_packages
from ...sim.base.opened_files import OPENED
from ...sim.base.origins import is_in_site_packages
from ...sim.state.packages import is_user_path
from ...sim.trials.inputs import is_program_file, list_module_files, list_opened_files, list_roots
from .local_records import load_record, store_record

__all__ = ["KILLPOINT", "LoadedSources", "LocalSources", "ModuleSource", "edited_since", "is_user_module", "killpoint_digest"]
__all__ += ["digest_file", "export_sources", "import_sources", "is_project_module", "locate_file", "name_file"]

KILLPOINT = "Killpoint"
"""The entry that covers all of Killpoint except the bundled systems, which count as a scenario's modules."""

_PACKAGE = __name__.partition(".")[0]
_FILE = "the file "
"""The start of the name of an entry that is not a module of this process."""
_LOCAL = "the local record"
"""The entry of a stored file that has the name of the complete entries as its digest."""
_UNKNOWN_DATA = "the cache with the digests of its data files"
"""The entry that stands for the data files where the local record is missing.  It differs from every file."""
_SYSTEMS = "model"


class ModuleSource(msgspec.Struct, frozen=True, array_like=True):
    """The file of a module, and the digest of its content."""

    path: str
    digest: str


@cache
def killpoint_digest() -> str:
    """Return a digest of Killpoint's source files, as they were at the first call in this process."""
    root = Path(sys.modules[_PACKAGE].__path__[0])
    digest = sha256()
    for folder, folders, files in os.walk(root, followlinks=True):
        folders[:] = sorted(name for name in folders if Path(folder, name) != root / _SYSTEMS)
        for path in (Path(folder, name) for name in sorted(files) if name.endswith(".py")):
            digest.update(f"{path.relative_to(root).as_posix()}\0{digest_file(path)}\0".encode())
    return digest.hexdigest()[:16]


def edited_since(timestamp: float) -> str | None:
    """Describe the first loaded module of the user's whose file is newer than `timestamp`, or return None.  Libraries are ignored."""
    for name, source in LoadedSources().update().items():
        if name in sys.modules and is_user_module(name, source.path) and Path(source.path).stat().st_mtime > timestamp:
            return f"the module {name} ({source.path})"
    return None


def is_user_module(name: str, path: str) -> bool:
    """Return True unless a module belongs to Killpoint, the standard library or an installed package."""
    return name.partition(".")[0] not in (_PACKAGE, "_killpoint_pytest") and is_user_path(path)


class LoadedSources:
    """The modules that this process has loaded, and the files that its program has opened.  Create it before the scenario is loaded.

    It leaves out the standard library, and installed packages that were loaded earlier: those are Killpoint's own dependencies.
    """

    def __init__(self) -> None:
        self._seen = {name for name, path in list_module_files() if is_installed(path) and not name.startswith(f"{_PACKAGE}.")}
        self._count = 0
        self._sources = {KILLPOINT: ModuleSource("", killpoint_digest())}

    def update(self) -> dict[str, ModuleSource]:
        """Hash the modules and files that are new since the last call, and return all entries by name.

        Call it soon after each import.  A file that is edited between its import and this call gets the wrong digest.
        """
        if len(sys.modules) != self._count:
            self._count = len(sys.modules)
            for name, path in list_module_files():
                if name not in self._seen:
                    self._seen.add(name)
                    if _belongs_to_scenario(name, path) and (digest := digest_file(Path(path))):
                        self._sources[name] = ModuleSource(path, digest)
        roots = list_roots()
        known = {source.path for source in self._sources.values()}
        files = {*filter(is_program_file, list_opened_files() - known), *map(str, OPENED.env_files)}
        for path in sorted(files - known):
            self._sources[_FILE + name_file(path, roots)] = ModuleSource(path, digest_file(Path(path)))
        return dict(self._sources)


class LocalSources:
    """This machine's copy of the code.  Each file is read once, when it is first compared."""

    def __init__(self) -> None:
        self._sources = {KILLPOINT: ModuleSource("", killpoint_digest())}

    def first_difference(self, sources: Mapping[str, ModuleSource]) -> str | None:
        """Return the name of the first of `sources` that differs here, with its file, or None if all are equal.

        An installed package that is missing here is not a difference: Killpoint and other libraries load optional ones where they exist.
        Nor is a missing file outside the project, which may have been temporary.
        """
        for name, theirs in sources.items():
            if name not in self._sources:
                path = _locate(name) or theirs.path
                self._sources[name] = ModuleSource(path, digest_file(Path(path)))
            ours = self._sources[name]
            may_lack = is_installed(theirs.path) or name.startswith(f"{_FILE}/")
            if ours.digest != theirs.digest and (ours.digest or not may_lack):
                is_module = name != KILLPOINT and not name.startswith(_FILE)
                return f"the module {name} ({ours.path})" if is_module else name
        return None


def export_sources(sources: Mapping[str, ModuleSource]) -> dict[str, ModuleSource]:
    """Return the entries for a file that users may share.  The absolute paths and the digests of data files go to a local record."""
    if not sources:
        return {}
    roots = list_roots()
    shared = {_LOCAL: ModuleSource("", store_record(sources))}
    for name, source in sources.items():
        if name.startswith(_FILE) and not is_project_module(name.removeprefix(_FILE)):
            shared[_UNKNOWN_DATA] = ModuleSource("", "unknown")
        elif is_in_site_packages(source.path):
            shared[name] = ModuleSource(f"./site-packages/{strip_site_packages(source.path)}", source.digest)
        else:
            path = name_file(source.path, roots)
            shared[name] = ModuleSource(Path(path).name if path.startswith("/") else path, source.digest)
    return shared


def import_sources(stored: Mapping[str, ModuleSource]) -> dict[str, ModuleSource]:
    """Undo `export_sources`, as far as this machine can."""
    shared = dict(stored)
    local = shared.pop(_LOCAL, ModuleSource("", ""))
    return load_record(local.digest, dict[str, ModuleSource]) or shared


def is_project_module(name: str) -> bool:
    """Return True if a result of `name_file` is a Python file of the project.  Any other file may be a secret."""
    return name.endswith(".py") and not name.startswith("/")


def name_file(path: str, roots: Sequence[str]) -> str:
    """Return the shortest name by which `locate_file` finds a file."""
    names = dict.fromkeys(path.removeprefix(f"{root}/") for root in roots)  # most roots leave the path unchanged
    return min((name for name in names if locate_file(name, roots) in (path, None)), key=len, default=path)


def locate_file(name: str, roots: Sequence[str]) -> str | None:
    """Return the path of a file in the first of `roots` that has it."""
    return next(filter(os.path.isfile, (str(Path(root, name)) for root in roots)), None)


def _belongs_to_scenario(name: str, path: str) -> bool:
    top, _, rest = name.partition(".")
    if top == _PACKAGE:
        return rest.startswith(f"{_SYSTEMS}.")
    return top not in ("__main__", "__mp_main__") and not is_standard(path)


def _locate(name: str) -> str | None:
    """Return the file that importing `name` would load, without importing it or its parent packages."""
    if name.startswith(_FILE):
        return locate_file(name.removeprefix(_FILE), list_roots())
    parts = name.split(".")
    path, folders = None, None
    for length in range(1, len(parts) + 1):
        prefix = ".".join(parts[:length])
        if length > 1 and not folders:
            return None
        if prefix in sys.modules:
            members = getattr(sys.modules[prefix], "__dict__", {})
            path, folders = members.get("__file__"), members.get("__path__")
            continue
        try:
            spec = next(filter(None, (finder.find_spec(prefix, folders) for finder in sys.meta_path)), None)
        except ImportError, KeyError, AttributeError:  # a nested namespace package needs its parent imported
            return None
        if spec is None:
            return None
        path, folders = spec.origin if spec.has_location else None, spec.submodule_search_locations
    return path


def digest_file(path: Path) -> str:
    """Return the digest of a file, or an empty string if it cannot be read."""
    try:
        if not path.is_file():  # a pipe or a device may never end
            return ""
        with path.open("rb") as file:
            content = file if path.stat().st_size else BytesIO()  # so may a file in /proc, whose size is 0
            return file_digest(content, "sha256").hexdigest()[:16]
    except OSError:
        return ""
