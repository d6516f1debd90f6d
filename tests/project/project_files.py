"""List the project's files and their imports, for the tests of its conventions."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LINKED = ("model", "properties", "sim")
"""The top-level folders that are imported as `killpoint.<folder>`."""
LAYERS = (*LINKED, "explore", "real", "report")
"""The packages below the API.  Their modules are named without `killpoint/`, and `modules("killpoint")` has only the others."""

_NOT_OURS = {"build", "dist", "__pycache__"}
_HIDDEN_BUT_OURS = {".ci", ".github", ".gitignore"}
_BINARY = {".png", ".pyc"}


def project_files() -> list[Path]:
    """Return the project's text files in sorted order, without following links.

    This walks the folders instead of asking git, so that uncommitted files are checked too.
    """
    return sorted(path for path in _walk(ROOT) if path.suffix not in _BINARY)


def _walk(folder: Path) -> Iterator[Path]:
    for path in folder.iterdir():
        hidden = path.name.startswith(".") and path.name not in _HIDDEN_BUT_OURS
        if hidden or path.name in _NOT_OURS or path.suffix == ".egg-info" or path.is_symlink():
            continue
        if path.is_file():
            yield path
        elif not (path / "pyvenv.cfg").exists():
            yield from _walk(path)


def named(path: Path) -> str:
    """Return a file's path from the project's root, such as `sim/disk/__init__.py`."""
    return path.relative_to(ROOT).as_posix()


def locate(name: str) -> Path:
    """Return the file or folder that `modules` calls `name`."""
    top = name.partition("/")[0]
    if top in LAYERS and top not in LINKED:
        return ROOT / "killpoint" / name
    return ROOT / name


def modules(*folders: str) -> dict[str, ast.Module]:
    """Return the syntax trees of the Python files in these folders, by name.  Links are not followed."""
    paths = {}
    for folder in folders:
        for path in _walk(locate(folder)):
            inside = path.relative_to(locate(folder))
            is_in_layer = folder == "killpoint" and inside.parts[0] in LAYERS
            if path.suffix == ".py" and not is_in_layer:
                paths[f"{folder}/{inside.as_posix()}"] = path
    return {name: syntax_tree(paths[name]) for name in sorted(paths)}


@cache
def syntax_tree(path: Path) -> ast.Module:
    """Parse a file.  All trees together are a million objects that slow down every garbage collection, so clear the cache after use."""
    return ast.parse(path.read_text(encoding="utf-8"), named(path))


def walk_statements(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements in the order of `ast.walk`.  Skipping the expressions makes this ten times as fast."""
    nodes = [tree]
    for node in nodes:
        yield node
        for field in ("body", "handlers", "cases", "orelse", "finalbody"):
            nodes += getattr(node, field, ())


def imports(name: str, tree: ast.Module) -> list[str]:
    """Return the dotted names of all imports of a module, including those inside functions and for type checking.

    Killpoint's modules are named from the top folders, such as `sim.host`.
    """
    package = Path(name).parent.parts
    # Modules in killpoint/ are siblings of the layers, so drop that prefix from their imports.
    package = package[1:] if package[:1] == ("killpoint",) else package
    found = []
    for node in walk_statements(tree):
        if isinstance(node, ast.Import):
            found += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) - node.level + 1] if node.level else ()
            parts = (*base, *(node.module.split(".") if node.module else ()))
            for alias in node.names:
                deeper = (*parts, alias.name)
                found.append(".".join(deeper if node.level and _is_module(deeper) else parts))
    return found


def absolute_imports(tree: ast.Module) -> list[tuple[int, str]]:
    """Return (line, module) for every absolute import."""
    found = []
    for node in walk_statements(tree):
        if isinstance(node, ast.Import):
            found += [(node.lineno, alias.name) for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            found.append((node.lineno, node.module or ""))
    return found


@cache
def _is_module(parts: tuple[str, ...]) -> bool:
    path = ROOT.joinpath("killpoint", *parts)
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


def is_in(target: str, *packages: str) -> bool:
    """Return True if a dotted name is one of these packages or inside one."""
    return any(target == package or target.startswith(f"{package}.") for package in packages)
