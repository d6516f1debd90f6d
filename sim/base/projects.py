"""Find the project under test, and those of its modules that are installed, as by tox or from a wheel.

The project surrounds the folder in which the process started, or the file that defines the scenario.  An installed package belongs to
the project if the project has its source, declares its distribution, or defines the scenario in it.

This module reads the real disk, so hosts must not call it.
"""

import json
import re
import tomllib
from collections.abc import Iterator, Sequence
from configparser import ConfigParser
from configparser import Error as ConfigError
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

__all__ = ["LIBRARY_FOLDERS", "Project", "describe_project"]

LIBRARY_FOLDERS = ("site-packages", "dist-packages")
"""The names of the folders into which packages are installed."""

_BUILD_FILES = ("pyproject.toml", "setup.py", "setup.cfg")
_MARKERS = (*_BUILD_FILES, "tox.ini", "noxfile.py", "pytest.ini", ".git")
_SOURCE_FOLDERS = ("", "src", "lib", "python")
_MEMBERS = ("*/pyproject.toml", "*/setup.py", "*/*/pyproject.toml", "*/*/setup.py")
"""The patterns of the projects in a workspace."""


class Project(NamedTuple):
    """The code under test.

    Attributes:
        installed: Its installed packages and modules, as paths below `site-packages`, such as `shop` or `acme/billing`.
        sources: The folders from which its modules are imported when they are not installed.
    """

    installed: frozenset[str] = frozenset()
    sources: frozenset[str] = frozenset()


@cache
def describe_project(start: str, definition: str | None, import_path: tuple[str, ...]) -> Project:
    """Return the project around the folder `start` and the file `definition`."""
    folders = [Path(start, entry) for entry in import_path]
    libraries = [folder for folder in folders if folder.name in LIBRARY_FOLDERS]
    roots: set[Path] = set()
    installed: set[str] = set()
    for file in (Path(start, "conftest.py"), Path(start, definition or "conftest.py")):  # any file stands for its folder
        roots.update(_list_roots(file.parent))
        installed.add(_find_enclosing_package(file))
    sources = {source for root in roots for source in _list_sources(root)}
    for library in libraries:
        sources.update(_list_editable_sources(library))
        for root in roots:
            installed.update(_list_installed(root, library))
    return Project(frozenset(installed - {""}), frozenset(map(str, {*sources, *folders} - set(libraries))))


def _list_sources(root: Path) -> list[Path]:
    """Return the folders from which a project's modules may be imported.  A package named `src` or `lib` is not such a folder."""
    return [root / name for name in _SOURCE_FOLDERS if not (name and _has_any(root / name, ("__init__.py",)))]


@cache
def _list_editable_sources(library: Path) -> tuple[Path, ...]:
    """Return the source folders of the editable installations in `library` (PEP 610).  An import hook may keep them off `sys.path`."""
    sources = []
    for entry in _list_entries(library):
        if entry.suffix == ".dist-info":
            with suppress(OSError, ValueError, LookupError, TypeError):
                origin = json.loads((entry / "direct_url.json").read_bytes())
                if origin["dir_info"]["editable"]:
                    sources += _list_sources(Path(unquote(urlsplit(origin["url"]).path)))
    return tuple(sources)


def _find_enclosing_package(file: Path) -> str:
    """Return the outermost package of an installed file, without the other members of its namespace.  Return "" for any other file."""
    library = next((folder for folder in file.parents if folder.name in LIBRARY_FOLDERS), None)
    if library is None:
        return ""
    inside = [folder for folder in reversed(file.parents) if library in folder.parents]
    for folder in inside:
        if _has_any(folder, ("__init__.py", *_MARKERS)):
            return folder.relative_to(library).as_posix()
    return (inside[-1] if inside else file).relative_to(library).as_posix()


@cache
def _list_roots(folder: Path) -> tuple[Path, ...]:
    """Return a folder's import root, the projects around it, and the members of their workspaces.  Stop at the top of a repository."""
    is_package = _has_any(folder, ("__init__.py",))
    roots = list(_list_roots(folder.parent)) if is_package and folder.name else [folder]
    for each in (folder, *folder.parents[:-1]):
        if each.name in LIBRARY_FOLDERS:
            break
        if _has_any(each, _MARKERS):
            roots += [each, *_list_members(each)]
        if _has_any(each, (".git",)):
            break
    return tuple(root for root in roots if root.name not in LIBRARY_FOLDERS)


@cache
def _list_members(root: Path) -> tuple[Path, ...]:
    members = []
    for pattern in _MEMBERS:
        with suppress(OSError):
            members += [file.parent for file in root.glob(pattern)]
    return tuple(member for member in members if set(member.parts[len(root.parts) :]).isdisjoint(LIBRARY_FOLDERS))


@cache
def _list_installed(root: Path, library: Path) -> tuple[str, ...]:
    """Return the packages and modules in the folder `library` that come from the project at `root`."""
    found = list(_list_declared(root, library))
    for name in _SOURCE_FOLDERS:
        entries = _list_entries(root / name)
        if not any(entry.suffix == ".dist-info" for entry in entries):  # an installer has filled such a folder with other projects
            found += [copy.relative_to(library).as_posix() for copy in _list_copies(root / name, library)]
    return tuple(found)


def _list_copies(source: Path, library: Path) -> Iterator[Path]:
    """Yield the installed packages and modules whose source is in a folder."""
    for entry in _list_entries(source):
        copy = library / entry.name
        if not entry.stem.isidentifier() or not _has_any(library, (entry.name,)):
            continue
        if entry.suffix == ".py":
            yield copy
        elif not _has_any(copy, ("__init__.py",)):  # other projects may share a namespace package
            yield from _list_copies(entry, copy)
        elif _has_most_modules(entry, copy):
            yield copy


def _has_most_modules(source: Path, copy: Path) -> bool:
    """Return True if a folder has most modules of an installed package.

    A build may add a module, such as `_version.py`.  A folder that only has a library's name, such as `alembic/`, has almost none.
    """
    modules = [file.relative_to(copy) for file in copy.rglob("*.py")]
    shared = [module for module in modules if _has_any(source, (str(module),))]
    return 2 * len(shared) > len(modules)


def _list_declared(root: Path, library: Path) -> Iterator[str]:
    """Yield the installed modules of the distribution that a project declares.  Their sources may be in any folder."""
    name = _normalize(_read_name(root))
    if not name:
        return
    for entry in _list_entries(library):
        if entry.suffix == ".dist-info" and _normalize(entry.name.partition("-")[0]) == name:
            with suppress(OSError):
                files = [line.partition(",")[0] for line in (entry / "RECORD").read_text(errors="replace").splitlines()]
                yield from (_find_enclosing_package(library / file) for file in files if file.endswith(".py") and ".." not in file)


def _read_name(root: Path) -> str:
    """Return the name of a project's distribution, or "" if no file declares it."""
    with suppress(OSError, ValueError, LookupError, TypeError):
        settings = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))
        return str((settings.get("project") or settings["tool"]["poetry"])["name"])
    with suppress(OSError, ValueError, LookupError, ConfigError):
        parser = ConfigParser(interpolation=None)
        parser.read_string((root / "setup.cfg").read_text(encoding="utf-8"))
        return parser["metadata"]["name"]
    return ""


def _normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def _list_entries(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []


def _has_any(folder: Path, names: Sequence[str]) -> bool:
    with suppress(OSError):
        return any((folder / name).exists() for name in names)
    return False
