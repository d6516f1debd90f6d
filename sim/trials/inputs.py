"""List the modules that this process has loaded and the files that its program has opened.  They define "the same code".

Stored measurements, results files, the workers of a cluster and saved failures all compare this record.
"""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path

from ..apps.sources import find_sources
from ..base.opened_files import OPENED
from ..base.origins import is_in_site_packages
from ..interpose.filesystem.project_files import find_project
from ..processes.guest.killpoint_edits import VARIABLE as EDITS
from ..processes.read_cache import list_used_inputs
from ..scenario import Scenario
from ..state.holders import globals_of
from ..state.packages import is_checkout_path, is_user_module
from .learning import list_sources

__all__ = ["is_program_file", "list_inputs", "list_module_files", "list_opened_files", "list_roots"]

_PREFIXES = ("", "/usr", sys.prefix, sys.base_prefix)
_SYSTEM: tuple[str, ...] = ("/etc/", "/run/", f"{sys.prefix}/pyvenv.cfg")
_SYSTEM += tuple(f"{prefix}/{name}/" for prefix in _PREFIXES for name in ("bin", "sbin", "lib", "lib64", "share", "ssl"))
_OURS = (f"{Path(__file__).parents[2]}/", f"{Path(__file__).resolve().parents[1]}/")
_GENERATED = re.compile(r"^/(proc|sys|dev)/|/(__pycache__|\.killpoint|\.git|\.cache/killpoint)/|\.pyc$")
_QUOTED_PATH = re.compile(r"""["']([\w./-]{1,200})(?=["'])""")
_LAUNCHERS = ("killpoint", "pytest")
"""The commands, which look like the user's files if they are linked from outside their environment."""
_TEST_MODULE = re.compile(r"/(test_[^/]*|[^/]*_test)\.py$")


def list_module_files() -> Iterator[tuple[str, str]]:
    """Yield the name and the file of each loaded module, except the pytest plugin, whose file can look like a user's."""
    for name, module in list(sys.modules.items()):
        path = globals_of(module).get("__file__")
        if isinstance(path, str) and name != "_killpoint_pytest":
            yield name, path


def list_opened_files() -> set[str]:
    """Return the files that the program has read or tried to read, in this process or in its hosts."""
    roots = tuple(f"{root}/" for root in list_roots())
    files = set(OPENED.read)
    for path, _ in list_used_inputs():  # a stored result, such as the imports of a zygote, has replaced these reads
        if is_in_site_packages(path) or (path.startswith(roots) and os.path.isfile(path)):  # noqa: PTH113
            files.add(path)
    files.discard(os.environ.get(EDITS, ""))
    return {path for path in files - OPENED.created if not _GENERATED.search(path)}


def list_inputs(kind: type[Scenario]) -> set[str]:
    """Return the modules and files of a scenario's runs so far, and the sources that it may yet load.

    pytest loads modules before the record begins.  For those, each nearby file whose name they quote counts as opened.
    """
    sources = set(map(str, list_sources(kind)))
    test = Path(os.environ.get("PYTEST_CURRENT_TEST", "").partition("::")[0]).name
    for _, path in list_module_files():
        if path.endswith(f"/{test}") and Path(path).is_file():  # its fixtures may configure the program
            sources.update(map(str, find_sources(Path(path))))
    files = list_opened_files() | sources
    for name, path in list_module_files():
        if _TEST_MODULE.search(path) and path not in sources and path != str(getattr(kind, "file", "")):
            continue  # pytest has collected it for other tests
        if Path(path).name in _LAUNCHERS:
            continue
        files.add(path)
        is_watched = OPENED.unwatched is not None and name not in OPENED.unwatched
        if not is_watched and is_user_module(name) and is_program_file(path):
            files |= _find_quoted_files(path) - OPENED.created
    return files


def is_program_file(path: str) -> bool:
    """Return True unless a file belongs to the machine, Python, Killpoint or an installed package."""
    return is_checkout_path(path) and not path.startswith(_SYSTEM + _OURS)


def list_roots() -> list[str]:
    """Return the folders below which a file has the same name in every checkout: those of the import path, and their projects."""
    folders = [os.path.abspath(entry) for entry in (*sys.path, "")]  # noqa: PTH100
    folders = [folder for folder in folders if is_program_file(f"{folder}/")]
    return list(dict.fromkeys([*folders, *map(find_project, folders)]))


@cache
def _find_quoted_files(module: str) -> set[str]:
    found: set[str] = set()
    with suppress(OSError):
        quoted = _QUOTED_PATH.findall(Path(module).read_text(errors="replace"))
        names = {name for path in quoted for name in path.split("/")}
        home = Path(module).parent
        for top in (str(home), find_project(str(home))):
            for folder, folders, files in os.walk(top):
                folders[:] = names.intersection(folders)
                found.update(f"{folder}/{name}" for name in names.intersection(files))
    return {path for path in found if not _GENERATED.search(path)}
