"""Import a user's module.  This needs no simulator, so checking a recorded history works where the simulator does not."""

import importlib
import importlib.util
import os
import sys
from importlib.machinery import PathFinder
from itertools import takewhile
from pathlib import Path

__all__ = ["list_child_path", "module_of", "put_first", "short_path"]

_LIBRARY = str(Path(os.__file__).parent)
_moved: set[str] = set()
"""The folders that `put_first` has moved ahead of the standard library."""


def put_first(*folders: Path) -> None:
    """Put folders at the start of the import path, where Python puts a script's folder.  They then hide any installed release."""
    entries = list(dict.fromkeys(map(str, folders)))
    if sys.path[: len(entries)] != entries:
        _moved.update(entry for entry in entries if entry not in takewhile(lambda each: each != _LIBRARY, sys.path))
        sys.path[:] = [*entries, *(entry for entry in sys.path if entry not in entries)]


def list_child_path() -> list[str]:
    """Return the import path with which a child Python starts.

    A folder of `put_first` comes last if it has a file such as `queue.py`, with which the child could not import Killpoint.  The child puts
    it first again when it loads the user's file.
    """
    return sorted(map(str, sys.path), key=lambda entry: entry in _moved and _hides_library(Path(entry)))


def _hides_library(folder: Path) -> bool:
    modules = [*folder.glob("*.py"), *(file.parent for file in folder.glob("*/__init__.py"))]
    return any(module.stem in sys.stdlib_module_names for module in modules)


def module_of(module: str) -> object:
    """Import a module by its dotted name or by the path of its file.  An exception of the module propagates."""
    if not module.endswith(".py"):
        if _is_in_working_folder(module):
            put_first(Path.cwd())
        return importlib.import_module(module)
    path = Path(module).resolve()
    known = sys.modules.get(path.stem)
    if known is not None and getattr(known, "__file__", None) == str(path):
        return known
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None or not path.exists():
        raise ImportError(f"there is no file {module}")
    loaded = importlib.util.module_from_spec(spec)
    sys.modules[path.stem] = loaded
    put_first(path.parent)
    try:
        spec.loader.exec_module(loaded)
    except ImportError as error:
        del sys.modules[path.stem]
        if "attempted relative import" not in str(error):
            raise
        dotted = ".".join(path.relative_to(Path.cwd()).with_suffix("").parts) if path.is_relative_to(Path.cwd()) else path.stem
        advice = f"give its module name, {dotted}, instead of its path, and run from the folder that contains its package"
        raise ImportError(f"{module} uses relative imports: {advice}") from None
    except BaseException:
        del sys.modules[path.stem]
        raise
    return loaded


def _is_in_working_folder(module: str) -> bool:
    """Return True if `python -m` would find a module that is not imported yet in the working folder, and that folder is searched."""
    top, here = module.partition(".")[0], str(Path.cwd())
    if top in sys.modules or here not in sys.path:
        return False
    return PathFinder.find_spec(top, [here]) is not None


def short_path(file: str | Path) -> str:
    """Return a path relative to the working folder if it lies below that folder."""
    path = Path(file)
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else file)
