"""Find the files of a scenario's program, and edit their text.  An edit never moves a line, because schedules name lines."""

import ast
import os
import sys
import warnings
from collections.abc import Iterable, Iterator, Sequence
from importlib.util import decode_source
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from ...sim.apps.sources import find_sources
from ...sim.base.user_errors import AuthorError
from ...sim.scenario import Scenario
from ..support.sources import is_user_module

__all__ = ["Edit", "Node", "Source", "edit_files", "list_chosen_files", "list_program_files", "read_sources"]

Node = ast.expr | ast.stmt | ast.ExceptHandler

_PACKAGE = __name__.partition(".")[0]
_BUNDLED = f"{_PACKAGE}.model."
_KILLPOINT = Path(sys.modules[_PACKAGE].__path__[0])
_NOT_PROGRAMS = ("__pycache__", "build", "migrations", "node_modules")


class Edit(NamedTuple):
    """A replacement of the bytes from `start` to `end` in the UTF-8 text of a file."""

    path: Path
    start: int
    end: int
    text: str


class Source:
    """A parsed file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.data = decode_source(path.read_bytes()).encode()
        with warnings.catch_warnings(action="ignore"):
            self.tree = ast.parse(self.data.decode(), str(path))
        self.lines = self.data.splitlines(keepends=True)
        self._starts = [0, *accumulate(map(len, self.lines))]

    def locate(self, node: Node) -> tuple[int, int]:
        """Return the offsets of a node's start and end."""
        assert node.end_lineno is not None
        assert node.end_col_offset is not None
        return self._starts[node.lineno - 1] + node.col_offset, self._starts[node.end_lineno - 1] + node.end_col_offset

    def quote(self, node: Node) -> str:
        """Return the text of a node."""
        start, end = self.locate(node)
        return self.data[start:end].decode()

    def replace(self, node: Node, expression: str) -> list[Edit]:
        """Return the edits that put an expression in the place of a node."""
        breaks = "\n" * self.quote(node).count("\n")
        return [Edit(self.path, *self.locate(node), f"({expression}{breaks})")]

    def wrap(self, node: Node, before: str, after: str = "") -> list[Edit]:
        """Return the edits that put text around a node."""
        start, end = self.locate(node)
        return [Edit(self.path, start, start, before), Edit(self.path, end, end, after)]

    def prepend(self, block: Sequence[ast.stmt], call: str) -> list[Edit]:
        """Return the edits that make a call at the start of a block.  The call must return None."""
        for statement in block:
            match statement:
                case ast.Expr(value=ast.Constant(value=str())) if len(block) > 1:
                    continue  # a docstring must stay first
                case ast.ImportFrom(module="__future__") | ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                    continue
                case ast.Try() | ast.TryStar():
                    return self.prepend(statement.body, call)
                case ast.If(test=first) | ast.While(test=first) | ast.For(iter=first) | ast.AsyncFor(iter=first) | ast.Match(subject=first):
                    return self.wrap(first, f"({call} or (", "))")
                case ast.With() | ast.AsyncWith():
                    return self.wrap(statement.items[0].context_expr, f"({call} or (", "))")
                case ast.Expr(value=ast.Constant(value=str())):
                    return self.wrap(statement, "", f"; {call}")
            return self.wrap(statement, f"{call}; ")
        return []


def edit_files(sources: Iterable[Source], edits: Sequence[Edit], *, is_unchanged: bool = False) -> list[tuple[str, str, str]]:
    """Return the name, the text and the new text of each file that has edits.  With `is_unchanged`, both texts are equal.

    Insertions at one offset keep their order, so the edits of an outer node must come first.  Its closing text has only parentheses.
    """
    files = []
    for source in sources:
        own = sorted((edit for edit in edits if edit.path == source.path), key=lambda edit: (edit.start, edit.end))
        parts, position = [], 0
        for edit in own:
            parts += [source.data[position : edit.start], edit.text.encode()]
            position = edit.end
        if own:
            edited = source.data if is_unchanged else b"".join(parts) + source.data[position:]
            files.append((source.path.name, source.data.decode(), edited.decode()))
    return files


def list_program_files(scenario: type[Scenario]) -> set[Path]:
    """Return the files that the hosts may run.  The search then shows which of them they do run."""
    files = set()
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__dict__", {}).get("__file__")
        if isinstance(file, str) and name != "__main__" and (name.startswith(_BUNDLED) or is_user_module(name, file)):
            files.add(Path(file))
    definition, _ = scenario._kp_private_hooks().definition()
    if definition is not None and scenario.__module__.startswith(_BUNDLED):
        files.update(_walk_folder(Path(definition).parent))
    elif definition is not None and is_user_module("", definition):
        files |= find_sources(Path(definition).resolve())  # scripts and functions import modules that are not loaded yet
    roots = set()
    for _, program in scenario._kp_list_programs():
        for file in getattr(program, "source_files", tuple)():
            if file.suffix == ".py" and is_user_module("", str(file)) and not file.is_relative_to(_KILLPOINT):  # not gunicorn's, say
                files.add(file)
                roots.add(next(folder for folder in file.parents if not (folder / "__init__.py").exists()))
    for root in roots:  # frameworks import modules by the names in their settings
        files.update(_walk_folder(root))
    return {file.resolve() for file in files if file.suffix == ".py"}


def list_chosen_files(paths: Iterable[Path]) -> set[Path]:
    """Return the Python files among `paths` and in their folders.

    Raises:
        AuthorError: A path has none.
    """
    files: set[Path] = set()
    for path in paths:
        found = list(_walk_folder(path)) if path.is_dir() else [path]
        if not any(file.suffix == ".py" and file.is_file() for file in found):
            raise AuthorError(f"--files: {path} is neither a Python file nor a folder that has one; give a path from the current folder")
        files.update(file.resolve() for file in found)
    return files


def _walk_folder(top: Path) -> Iterator[Path]:
    for folder, folders, names in os.walk(top):
        folders[:] = [name for name in folders if _may_be_package(Path(folder, name))]
        yield from (Path(folder, name) for name in names if name.endswith(".py"))


def _may_be_package(folder: Path) -> bool:
    is_environment = (folder / "pyvenv.cfg").exists() or (folder / "conda-meta").exists()
    return folder.name.isidentifier() and folder.name not in _NOT_PROGRAMS and not is_environment


def read_sources(files: Iterable[Path]) -> tuple[list[Source], list[str]]:
    """Return the parsed files, and a message for each file that cannot be read."""
    sources, problems = [], []
    for file in sorted(files):
        try:
            sources.append(Source(file))
        except (OSError, SyntaxError, ValueError) as error:
            problems.append(f"{file} was left out, because it cannot be read: {error}")
    return sources, problems
