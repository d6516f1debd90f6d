"""Find the source files of an app without importing it, so that the scenario's code digest covers them."""

import ast
import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path

from ..base.frames import is_installed
from ..interpose import current as running
from ..state.packages import is_checkout_path, is_user_path
from ..threaded.context import as_real_thread

__all__ = ["find_sources", "find_start_folder", "find_target_folder"]

_imports: dict[bytes, tuple[str, ...]] = {}
"""The imported names of each parsed file, by the hash of its content."""


def find_sources(target: str | Path) -> set[Path]:
    """Return the files of a script or top-level package, and of the user's modules that their `import` statements name."""
    folders = [str(target.parent)] if isinstance(target, Path) else []
    pending = [target] if isinstance(target, Path) else _files_of(target, folders)
    found: set[Path] = set()
    seen: set[str] = set()
    while pending:
        if (path := pending.pop()) not in found:
            found.add(path)
            for name in _list_imports(path):
                if name not in seen and name != "killpoint" and name not in sys.stdlib_module_names:
                    seen.add(name)
                    pending += _files_of(name, folders, only_users=True)
    return found


def find_start_folder(target: str | Path) -> str | None:
    """Return the folder from which a script or module is usually started, or None if it is installed, like `uvicorn`."""
    if isinstance(target, Path):
        return str(target.parent) if is_checkout_path(str(target)) else None
    place = _find_top_module(target)
    return None if place is None or _is_recorded(place) else str(place.parent)


def find_target_folder(target: str | Path) -> str | None:
    """Return the folder into which `pip install --target` has put a module, or None for any other program."""
    place = None if isinstance(target, Path) else _find_top_module(target)
    return str(place.parent) if place is not None and _is_recorded(place) else None


def _find_top_module(target: str) -> Path | None:
    """Return the top-level module or package of a target, unless it is in `site-packages`."""
    spec = PathFinder.find_spec(re.split("[.:]", target)[0])
    if spec is None:
        return None
    place = next(iter(spec.submodule_search_locations or [spec.origin or ""]))
    return Path(place) if is_checkout_path(place) else None


@cache
def _is_recorded(place: Path) -> bool:
    """Return True if an installer lists a top-level module or package as its own, as after `pip install --target`."""
    prefixes = os.fsencode(f"{place.name}/"), os.fsencode(f"{place.name},")
    with as_real_thread(), running.outside():
        for record in place.parent.glob("*.dist-info/RECORD"):
            with suppress(OSError):
                if any(line.startswith(prefixes) for line in record.read_bytes().splitlines()):
                    return True
    return False


def _files_of(name: str, folders: Sequence[str], *, only_users: bool = False) -> list[Path]:
    try:
        spec = PathFinder.find_spec(name, folders) or find_spec(name)
    except ValueError:  # a loaded module without a spec, such as `__main__`
        return []
    if spec is None:
        return []
    files: list[Path] = []
    for place in spec.submodule_search_locations or [spec.origin or ""]:
        if not place or (only_users and not is_user_path(f"{place}/")):
            continue
        path = Path(place)
        if path.is_dir():
            files += sorted(path.rglob("*.py"))
        else:
            files.append(path)
    return [file for file in files if file.suffix == ".py"]


def _list_imports(path: Path) -> tuple[str, ...]:
    """Return the top-level names that a file imports.  An installed file is not parsed, because it does not name the user's modules."""
    if is_installed(str(path)):
        return ()
    source = path.read_bytes()
    key = sha256(source).digest()
    if key not in _imports:
        _imports[key] = tuple(_parse_imports(source))
    return _imports[key]


def _parse_imports(source: bytes) -> Iterator[str]:
    try:
        tree = ast.parse(source)
    except SyntaxError, ValueError:  # the host reports it when it imports the file
        return
    for node in _walk_statements(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module.partition(".")[0]


def _walk_statements(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes outside expressions.  Most nodes are inside one, where no statement can be."""
    nodes = [tree]
    for node in nodes:
        yield node
        nodes.extend(child for child in ast.iter_child_nodes(node) if not isinstance(child, ast.expr))
