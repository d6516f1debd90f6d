"""Classify top-level packages: whether they are installed, and whether they can be executed more than once in a process."""

import mmap
import re
import sys
from collections.abc import Iterator
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES, PathFinder
from pathlib import Path

from ..base.frames import is_installed, is_standard
from ..base.origins import is_in_site_packages
from .holders import globals_of

__all__ = ["RUNTIME_PACKAGES", "can_reload", "is_checkout_path", "is_library", "is_user_module", "is_user_path"]

RUNTIME_PACKAGES = ("killpoint", "_killpoint_pytest", "trio")
"""The top-level names that are never the user's code, even in an editable installation."""

_HARNESS = frozenset(
    {*RUNTIME_PACKAGES, "msgspec", "attr", "attrs", "outcome", "sniffio", "sortedcontainers", "typing_extensions"}
    | {"hypothesis", "pytest", "_pytest", "pluggy", "xdist", "execnet", "coverage", "debugpy", "IPython", "ipykernel", "__main__"}
)
"""The packages that run the simulation or the tests.  Hosts must see the same copy as Killpoint."""


def is_user_path(path: str) -> bool:
    """Return True unless a file belongs to the standard library, or to an installed package that is not part of the project."""
    return not (is_standard(path) or is_installed(path))


@cache
def is_checkout_path(path: str) -> bool:
    """Return True unless a file is stored with the standard library or with the installed packages."""
    return not (is_standard(path) or is_in_site_packages(path))


def is_user_module(name: str) -> bool:
    """Return True if the module `name` is loaded from a file of the user's."""
    file = globals_of(sys.modules.get(name)).get("__file__")
    return type(file) is str and is_user_path(file) and name.partition(".")[0] not in RUNTIME_PACKAGES


def is_library(name: str) -> bool:
    """Return False for a module of the standard library, of Killpoint, or of a tool that runs it."""
    top = name.partition(".")[0]
    return top not in _HARNESS and top not in sys.stdlib_module_names


def can_reload(package: str) -> bool:
    """Return True for an installed package that can be executed again.  This reads the real disk.

    A C extension is loaded once.  If it imports Python modules, it keeps the classes of the first copy, so its package cannot have another.
    """
    spec = PathFinder.find_spec(package) if is_library(package) else None
    if spec is None:
        return False
    places = spec.submodule_search_locations or [spec.origin or ""]
    return all(is_in_site_packages(place) and not _is_bound_to_c(Path(place)) for place in places)


@cache
def _is_bound_to_c(place: Path) -> bool:
    if not place.is_dir():
        return place.suffix != ".py"
    folders = [place, *_find_companions(place)]
    return any(_imports_modules(file) for folder in folders for file in _list_extensions(folder))


def _find_companions(package: Path) -> Iterator[Path]:
    """Yield the folders of requirements that extend a package's name, as `psycopg_binary` does.  They hold its compiled half."""
    for metadata in package.parent.glob(f"{package.name}-*.dist-info/METADATA"):
        for suffix in re.findall(rf"(?mi)^Requires-Dist: {re.escape(package.name)}[-_](\w+)", metadata.read_text(errors="replace")):
            folder = package.with_name(f"{package.name}_{suffix}")
            if folder.is_dir():
                yield folder


def _list_extensions(folder: Path) -> Iterator[Path]:
    for entry in folder.iterdir():
        if entry.name.endswith(tuple(EXTENSION_SUFFIXES)):
            yield entry
        elif entry.name.isidentifier() and entry.name not in ("__pycache__", "locale") and entry.is_dir():
            yield from _list_extensions(entry)


def _imports_modules(extension: Path) -> bool:
    if not extension.stat().st_size:
        return False
    with extension.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        return content.find(b"PyImport_Import") >= 0
