"""Inspect and preserve lazy imports without triggering them."""

import ast
import dis
import sys
import types
from collections.abc import Container, Mapping
from functools import cache
from importlib.machinery import SourceFileLoader
from typing import Any, ClassVar

__all__ = ["LazyMode", "PendingSubmodules", "find_lazy_target", "list_lazy_imports"]

_LAZY = 1
"""The bit of `IMPORT_NAME`'s argument that stands for the keyword `lazy`."""


class LazyMode:
    """The settings of `sys.set_lazy_imports` and its filter, for the side that is not running.  Both sides begin with the same ones."""

    def __init__(self) -> None:
        self._other = sys.get_lazy_imports(), sys.get_lazy_imports_filter()

    def switch(self) -> None:
        """Exchange the settings of the two sides."""
        (mode, selects), self._other = self._other, (sys.get_lazy_imports(), sys.get_lazy_imports_filter())
        if (mode, selects) != self._other:
            sys.set_lazy_imports(mode)
            sys.set_lazy_imports_filter(selects)


class PendingSubmodules:
    """The unused lazy imports of the side, a host or the rest of the process, whose modules are out of `sys.modules`.

    `lazy import a.b` binds only `a`.  The interpreter has one table that says to load `b` on first use, and the first import of `a.b`
    removes the entry.  Every other copy of `a` still needs it.
    """

    _latest: ClassVar[tuple[int, Mapping[str, list[str]]]] = 0, {}
    """The size and the names of the interpreter's table at the last switch of any host.  Copying it at each one would slow every slice."""

    def __init__(self) -> None:
        self._names: Mapping[str, list[str]] = {}

    def switch(self, removed: Container[str], *, has_imported: bool) -> None:
        """Remember the imports of the side that stops, and renew the imports of the side whose modules have just been installed.

        `removed` has the modules of the side that stops.  Only its own copy of a package can have used up another copy's entry.
        `has_imported` says whether that side may have loaded a module.  Otherwise the table can only have grown.
        """
        if has_imported or len(sys.lazy_modules) != self._latest[0]:
            PendingSubmodules._latest = len(sys.lazy_modules), _group_submodules(sys.lazy_modules)
        earlier, self._names = self._names, self._latest[1]
        for package in filter(removed.__contains__, earlier):
            for name in earlier[package]:
                if name not in sys.modules:
                    exec(_compile_declaration(name), {"__name__": __name__})  # noqa: S102


def _group_submodules(names: set[str]) -> Mapping[str, list[str]]:
    """Return the dotted names by their top-level package, sorted."""
    groups: dict[str, list[str]] = {}
    for name in sorted(names):
        package, dot, _ = name.partition(".")
        if dot:
            groups.setdefault(package, []).append(name)
    return groups


@cache
def _compile_declaration(name: str) -> types.CodeType:
    """Compile `lazy from parent import child` for a dotted name.  Its parts need not be identifiers, so they are not parsed."""
    parent, _, child = name.rpartition(".")
    tree: Any = ast.parse("lazy from parent import child")
    statement = tree.body[0]
    statement.module, statement.names[0].name = parent, child
    code: types.CodeType = compile(tree, __file__, "exec")
    return code


def find_lazy_target(value: object) -> str | None:
    """Return the dotted name that the placeholder of an unused lazy import stands for.  Return None for any other value."""
    if type(value) is not types.LazyImportType:
        return None
    return repr(value).split("'")[1]  # it has no attribute with the name


def list_lazy_imports(spec: Any, namespace: dict[str, Any]) -> list[str]:
    """Return the absolute names of the modules that an executed module may have imported lazily.

    This reads its code, because `lazy from` neither leaves a placeholder nor calls `__import__` if the other module is already loaded.
    """
    if not isinstance(spec.loader, SourceFileLoader):
        return []
    code = spec.loader.get_code(spec.name)
    if code is None:
        return []
    is_all_lazy = sys.get_lazy_imports() == "all"
    declared = namespace.get("__lazy_modules__", ())
    instructions = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
    names = []
    for level, each in zip(instructions, instructions[2:], strict=False):
        if each.opname != "IMPORT_NAME" or level.argval != 0:
            continue
        if is_all_lazy or (each.arg or 0) & _LAZY or each.argval in declared:
            names.append(each.argval)
    return names
