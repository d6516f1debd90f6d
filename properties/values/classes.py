"""Name a user's class in a file, and find it again among the loaded classes.  Nothing is imported.

A name is not enough.  pytest, a command and `python file.py` give one file different module names.  A function or a notebook cell makes a
new class each time that it runs.  Instances of such twins are unequal, so a replay needs the class that its scenario refers to.
"""

import gc
import sys
from collections.abc import Iterable, Sequence
from enum import Enum
from pathlib import PurePath
from types import CodeType, FrameType, FunctionType, ModuleType

from .containers import find_content_type
from .kinds import Snapshot, is_frozen_record, is_url, list_fields

__all__ = ["STORED_NAME", "ClassIndex", "name_class"]

STORED_NAME = "_kp_stored_name"
"""The attribute in which a stand-in has the name of the class that it replaces."""

_MAIN = ("__main__", "__mp_main__")
_LIBRARIES = sys.stdlib_module_names | {"killpoint", "hypothesis", "trio", "_pytest"}
"""The packages whose classes and globals are not searched, because their caches keep outdated twins."""
_MOST_OBJECTS = 200_000


def name_class(kind: type) -> str:
    """Return `module:Class`.  A script has the module name under which it can be imported."""
    return vars(kind).get(STORED_NAME) or f"{_name_module(kind)}:{kind.__qualname__}"


class ClassIndex:
    """The loaded enums, records and containers.  Building the index takes about 10 ms.

    Args:
        near: The objects, such as a scenario, whose references decide between classes of the same name.
    """

    def __init__(self, near: Sequence[object]) -> None:
        self._near = near
        self._by_name: dict[str, list[type]] = {}
        found: dict[int, type] = {}
        pending: list[type] = [object]
        while pending:
            subclasses: list[type] = type.__subclasses__(pending.pop())
            for kind in subclasses:
                if id(kind) not in found:
                    found[id(kind)] = kind
                    pending.append(kind)
                    self._by_name.setdefault(kind.__qualname__, []).append(kind)

    def find(self, name: str, *, may_be_mutable: bool) -> type:
        """Return the class with a name from `name_class`.

        Raises:
            LookupError: No loaded class has the name, or several fit equally well.
        """
        module, _, qualname = name.partition(":")
        kinds = _match_module(module, [kind for kind in self._by_name.get(qualname, ()) if _holds_values(kind, may_be_mutable)])
        if not kinds:
            what = "record or container class" if may_be_mutable else "enum or frozen class"
            raise LookupError(f"no {what} of this name is loaded: import it in the scenario's module, or correct the name")
        if len(kinds) > 1:
            kinds = _find_nearest(kinds, self._near) or kinds
        if len(kinds) > 1:
            kinds = list(filter(_is_current, kinds)) or kinds
        if len(kinds) > 1:
            raise LookupError(f"{len(kinds)} loaded classes have this name: define the class once, at the top of a module")
        return kinds[0]


def _holds_values(kind: type, may_be_mutable: bool) -> bool:
    if STORED_NAME in vars(kind) or issubclass(kind, Snapshot):
        return False
    if may_be_mutable:
        return list_fields(kind) is not None or find_content_type(kind) is not None
    return issubclass(kind, Enum) or is_frozen_record(kind) or is_url(kind)


def _get_file(kind: type) -> str | None:
    return getattr(sys.modules.get(kind.__module__), "__file__", None)


def _name_module(kind: type) -> str:
    if kind.__module__ not in _MAIN:
        return kind.__module__
    return PurePath(_get_file(kind) or "__main__").stem


def _match_module(module: str, kinds: list[type]) -> list[type]:
    """Return the classes of a module, under any name that it was imported with."""
    exact = [kind for kind in kinds if _name_module(kind) == module]
    if exact:
        files = set(map(_get_file, exact)) - {None}
        return [kind for kind in kinds if kind in exact or _get_file(kind) in files]
    return [kind for kind in kinds if _may_be_same(module, _name_module(kind))]


def _may_be_same(stored: str, loaded: str) -> bool:
    """Return True if two module names differ only in leading packages, or if one is a notebook, whose code moves to and from files."""
    return "__main__" in (stored, loaded) or stored.endswith(f".{loaded}") or loaded.endswith(f".{stored}")


def _is_current(kind: type) -> bool:
    """Return True if the class's module has it under its name."""
    owner: object = sys.modules.get(kind.__module__)
    for name in kind.__qualname__.split("."):
        owner = getattr(owner, "__dict__", {}).get(name)
    return owner is kind


def _find_nearest(kinds: list[type], roots: Sequence[object]) -> list[type]:
    """Return the classes that the fewest references separate from the roots."""
    modules = {kind.__module__ for kind in kinds}
    seen = {id(root): root for root in roots}
    level = list(roots)
    while level and len(seen) < _MOST_OBJECTS:
        if reached := [kind for kind in kinds if id(kind) in seen]:
            return reached
        following = {id(part): part for each in level for part in _list_references(each, modules) if id(part) not in seen}
        seen |= following
        level = list(following.values())
    return []


def _list_references(source: object, modules: set[str]) -> Iterable[object]:
    """Return the objects that `source` refers to.  A function refers only to the globals that its code names."""
    if issubclass(type(source), type) and _is_library(source.__module__):
        return ()
    if type(source) is FunctionType:
        names = () if _is_library(source.__globals__.get("__name__")) else _list_names(source.__code__)
        used = [source.__globals__.get(name) for name in names]
        return [*used, *(source.__closure__ or ()), source.__defaults__, source.__dict__]
    if type(source) is FrameType or (type(source) is ModuleType and vars(source).get("__name__") not in modules):
        return ()
    return [type(source), *gc.get_referents(source)]


def _is_library(module: object) -> bool:
    return str(module).partition(".")[0] in _LIBRARIES


def _list_names(code: CodeType) -> Iterable[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _list_names(constant)
