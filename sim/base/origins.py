"""Identify the module of a source file, and its owner.  Every decision about whose code runs starts here.

A file's module is its path below the folder from which it is imported.  The folders above that one have no meaning, so a checkout may be
anywhere.  The project under test is the user's code, whether it runs from its sources or is installed.
"""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum, auto
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from .command_text import COMMAND, rename_command
from .projects import LIBRARY_FOLDERS, Project, describe_project

__all__ = ["Origin", "Owner", "cache_per_project", "enter_project", "find_origin", "is_in_site_packages", "on_new_project"]


_BUNDLED = "killpoint.model"
_SCHEDULER = ("trio", "outcome")


class Owner(Enum):
    """The party that a file belongs to."""

    USER = auto()
    """The project under test, the bundled systems, and any other code that is not installed."""
    LIBRARY = auto()
    """An installed package that is not part of the project."""
    KILLPOINT = auto()
    PYTHON = auto()
    """The standard library, and code that has no file."""


class Origin(NamedTuple):
    """The identity of a source file.

    Attributes:
        path: Its path below the folder from which it is imported, such as `shop/bank.py`.
        module: Its dotted name, such as `shop.bank`.
    """

    owner: Owner
    path: str
    module: str

    @property
    def package(self) -> str:
        """The top-level package."""
        return self.module.partition(".")[0]

    def is_in(self, *names: str) -> bool:
        """Return True if the module is one of `names`, or is inside one of them."""
        return any(self.module == name or self.module.startswith(f"{name}.") for name in names)


def _list_fixed_folders() -> Iterator[tuple[str, tuple[Owner, str]]]:
    """Yield the packages that are the same in every project, even if they run from their sources: each folder, its owner and its name."""
    package = Path(sys.modules["killpoint"].__path__[0])
    for folder in (package, package.resolve()):
        yield str(folder), (Owner.KILLPOINT, "killpoint")
    for part in ("sim", "properties", "model"):  # in a checkout, the package links to these folders
        for folder in ((package / part).resolve(), Path(__file__).parents[2] / part):
            yield str(folder), (Owner.KILLPOINT, f"killpoint/{part}")
    for name in _SCHEDULER:
        spec = find_spec(name)
        if spec is not None and spec.origin is not None:
            yield str(Path(spec.origin).parent), (Owner.LIBRARY, name)


def _find_start() -> str:
    with suppress(OSError):
        return str(Path.cwd())
    return "/"


_PROMPTS = ("<stdin", "<python-input-", "<ipython-input-", COMMAND)
"""The starts of the file names of code that was typed at a prompt.  A Jupyter kernel gives each cell a path instead."""

_FIXED_FOLDERS = dict(_list_fixed_folders())
_STANDARD = str(Path(os.__file__).parent)
_START = _find_start()
"""The working folder when Killpoint was imported.  Tests may leave it."""

_project = Project()
_listeners: list[Callable[[], object]] = []


def enter_project(definition: str | None) -> None:
    """Make the project of the scenario or test in the file `definition` the one under test.  This may read the real disk."""
    global _project  # noqa: PLW0603  # one process drives one world at a time
    project = describe_project(_START, definition, tuple(map(str, sys.path)))
    if project != _project:
        _project = project
        for listener in _listeners:
            listener()


def on_new_project(listener: Callable[[], object]) -> None:
    """Call `listener` whenever the origins of files may have changed."""
    _listeners.append(listener)


def cache_per_project[Result](function: Callable[[str], Result]) -> Callable[[str], Result]:
    """Cache a function whose result depends on the origin of a file."""
    cached = cache(function)
    on_new_project(cached.cache_clear)
    return cached


@cache_per_project
def find_origin(filename: str) -> Origin:
    """Return the identity of a file, without reading the disk.  The innermost known folder around it decides."""
    if filename.startswith(_PROMPTS):
        return Origin(Owner.USER, filename, "")
    if filename.startswith("<"):
        return Origin(Owner.PYTHON, filename, "")
    if filename.rpartition("/")[2] == "_killpoint_pytest.py":
        return _create_origin(Owner.KILLPOINT, "_killpoint_pytest.py")
    below_source = ""
    for folder, path in _split(filename):
        if folder in _FIXED_FOLDERS:
            owner, package = _FIXED_FOLDERS[folder]
            return _create_origin(owner, f"{package}/{path}")
        if _is_library_folder(folder):
            if _is_in_project(path):
                return _create_origin(Owner.USER, below_source or path)
            return _create_origin(Owner.LIBRARY, path)
        if folder == _STANDARD:
            return _create_origin(Owner.PYTHON, path)
        if folder in _project.sources and not below_source:
            below_source = path
    return _create_origin(Owner.USER, below_source or filename.rpartition("/")[2])


def is_in_site_packages(filename: str) -> bool:
    """Return True if a file is stored in a folder of installed packages, even if it is the project's."""
    return any(_is_library_folder(folder) for folder, _ in _split(filename))


def _split(filename: str) -> Iterator[tuple[str, str]]:
    """Yield each folder around a file, the innermost first, with the file's path below it."""
    end = len(filename)
    while (end := filename.rfind("/", 0, end)) > 0:
        yield filename[:end], filename[end + 1 :]


def _is_library_folder(folder: str) -> bool:
    return folder.rpartition("/")[2] in LIBRARY_FOLDERS


def _is_in_project(path: str) -> bool:
    return path in _project.installed or any(package in _project.installed for package, _ in _split(path))


def _create_origin(owner: Owner, path: str) -> Origin:
    origin = Origin(owner, path, path.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
    if owner is Owner.KILLPOINT and origin.is_in(_BUNDLED):
        return origin._replace(owner=Owner.USER)
    return origin


rename_command()
enter_project(None)
