"""Carry a test's import path in its schedule files, so that every command finds the modules that pytest found.

pytest's `pythonpath`, its root folders, a `conftest.py` and `python -m` all add folders that another process lacks.  `PYTHONPATH` and the
installed packages are not recorded, because users change those to replay a failure against another version.
"""

import json
import os
import site
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path

from .local_records import load_record, store_record
from .options import current

__all__ = ["add_folders", "list_added_folders", "note_import_path", "restore_import_path"]

_NOTE = "import path"
"""The key of the note in a schedule file.  It is stored, and cannot change."""
_LOCAL_NOTE = "local import path"
"""The key of the note that names the local record of the whole path, if that has folders outside the project."""

_PROJECT_FILES = (".git", "pyproject.toml", "pytest.ini", "setup.cfg", "tox.ini")

_added: set[str] = set()
"""The folders that this process has taken over from a test, and passes on to the files that it writes."""


def list_added_folders() -> list[str]:
    """Return the folders that a test has added to the import path.  Those in the project are relative."""
    if not current().node:
        return [_spell_folder(Path(entry)) for entry in sys.path if entry in _added]
    installed = [*map(sysconfig.get_path, ("stdlib", "scripts")), *site.getsitepackages(), site.getusersitepackages()]
    given = {Path(entry).absolute() for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry}
    given.add(Path(sys.modules["killpoint"].__path__[0]).parent)  # an editable installation of Killpoint
    folders = []
    for folder in dict.fromkeys(Path(entry).absolute() for entry in sys.path):
        if folder in given or any(map(folder.is_relative_to, installed)):
            continue
        if os.access(folder, os.R_OK):
            folders.append(_spell_folder(folder))
    return folders


def _spell_folder(folder: Path) -> str:
    """Return a relative path for a folder of the project.  With an absolute one, a second checkout would replay the first one's code."""
    here = Path.cwd()
    roots = [root for root in here.parents if any(os.access(root / name, os.F_OK) for name in _PROJECT_FILES)]
    if any(map(folder.is_relative_to, (here, *roots))):
        return os.path.relpath(folder)
    return str(folder)


def note_import_path() -> dict[str, str]:
    """Return the notes for a schedule file, or no note if no test has added a folder."""
    folders = list_added_folders()
    relative = [folder for folder in folders if not Path(folder).is_absolute()]
    notes = {_NOTE: os.pathsep.join(relative)} if relative else {}
    if relative != folders:
        notes[_LOCAL_NOTE] = store_record(folders)
    return notes


def add_folders(folders: Iterable[Path]) -> None:
    """Put a test's folders first on the import path, as pytest does.  Leave out those that this machine lacks."""
    entries = [os.path.normpath(folder.absolute()) for folder in folders if os.access(folder, os.R_OK)]
    _added.update(entries)
    # A folder of an editable installation stays behind `PYTHONPATH`.  But a command has put the working folder last.
    entries = [entry for entry in entries if entry not in sys.path or entry == str(Path.cwd())]
    sys.path[:] = [*entries, *(entry for entry in sys.path if entry not in entries)]


def restore_import_path(path: Path) -> None:
    """Add the folders that a schedule file records.  Leave a damaged file to the reader of schedules, which explains the damage."""
    try:
        if not path.is_file():  # opening a pipe would block
            return
        document = json.loads(path.read_bytes())
        notes = document["made_by"]
        folders = load_record(notes.get(_LOCAL_NOTE, ""), list[str]) or notes[_NOTE].split(os.pathsep)
        root = _find_root(document["scenario"].partition(":")[0], folders, path)
        add_folders(root / folder for folder in folders)
    except OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return


def _find_root(source: str, folders: list[str], path: Path) -> Path:
    """Return the folder in which the test ran: the first one, of the working folder and those above `path`, that has its scenario."""
    files = [Path(source)]
    if not source.endswith(".py"):
        module = source.replace(".", "/")
        files = [Path(folder, module + ending) for folder in folders for ending in (".py", "/__init__.py")]

    def rank(root: Path) -> tuple[bool, int]:
        return any((root / file).exists() for file in files), sum((root / folder).exists() for folder in folders)

    return max((Path.cwd(), *path.resolve().parents), key=rank)
