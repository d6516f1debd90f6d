"""Find the mutable objects that modules hold, and report which of them have changed.

The search starts at a module's globals.  It enters the module's classes, containers, closures, function caches, and instances of watched
classes.  It is limited in depth and width.  Cost: about 0.3 ms per module to add it, and a tenth of that per comparison.
"""

import gc
import sys
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections import deque
from collections.abc import Callable, Collection, Iterator
from inspect import getattr_static
from itertools import chain
from operator import is_
from types import CellType, FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any, NamedTuple
from weakref import ref

from ..base.frames import is_installed
from .holders import (
    MISSING,
    SCALARS,
    Attribute,
    Attributes,
    FunctionCache,
    Holder,
    Value,
    attributes_of,
    create_holders,
    globals_of,
)
from .packages import is_user_module

__all__ = ["Change", "StateWatch", "find_module", "list_standard_objects"]

_DEPTH, _WIDTH = 5, 200
"""The levels below a module, and the items of each container, that are watched.  They are judgements that bound the cost of each run."""
_MODULE_OF = vars(type)["__module__"].__get__

_Entry = tuple[Holder, str, int]
"""A holder, the module that has it, and its distance from that module's globals."""

_STATELESS = SCALARS | {ModuleType, frozenset, property, classmethod, staticmethod, GetSetDescriptorType, MemberDescriptorType}
_MUTABLE = frozenset({dict, list, set})
_CONTAINERS = frozenset({"builtins", "collections", "functools", "itertools", "queue", "types", "weakref", "_weakrefset", "argparse"})
"""The modules of the standard library whose instances hold their owner's state."""


class Change(NamedTuple):
    """An entry of a holder that differs from its copy.  `old` or `new` is `MISSING` if the entry was added or removed."""

    holder: Holder
    key: Any
    old: Any
    new: Any

    @property
    def path(self) -> str:
        """The name of the attribute or container that has changed."""
        return self.holder.name(self.key)

    def isolate(self) -> Holder:
        """Return a holder of only what `path` names, whose copy is the content before the change."""
        if type(self.holder) is Attributes:
            return Attribute(self.holder, self.key, self.old)
        return self.holder


def find_module(value: object) -> str:
    """Return the name of a module, or of the module that defines a class, a function, or the class of an instance."""
    kind = type(value)
    if issubclass(kind, ModuleType):
        name = globals_of(value).get("__name__")
    elif kind is FunctionType:
        name = value.__module__
    else:
        name = _MODULE_OF(value if issubclass(kind, type) else kind)
    return name if type(name) is str else ""


def list_standard_objects() -> dict[int, object]:
    """Return the containers of the standard library that programs import by name, such as `sys.modules`, by their address."""
    modules = [sys.modules.get(name) for name in ("sys", "os", "warnings", "copyreg", "logging", "linecache", "mimetypes", "weakref")]
    return {id(value): value for module in modules for value in globals_of(module).values()}


class _Group:
    """Holders that were found together.  One comparison at the speed of C shows that none of them has changed, which is usual."""

    def __init__(self, entries: list[_Entry]) -> None:
        self._entries = entries
        self._views: list[Collection[object]] = []
        self._others: list[object] = []
        for holder, _, _ in entries:
            views = holder.views()
            self._views += views
            if not views:
                self._others.append(holder.owner)
        self._values = [entry for entry in entries if type(entry[0]) in (Value, FunctionCache)]  # the comparison misses these
        self._saved = self._read()

    def _read(self) -> list[object]:
        return [*chain.from_iterable(self._views), *gc.get_referents(*self._others)]

    def _list_suspects(self, content: list[object]) -> list[_Entry]:
        is_same = len(content) == len(self._saved) and all(map(is_, content, self._saved, strict=False))
        return self._values if is_same else self._entries

    def list_changed(self) -> list[_Entry]:
        """Return the entries whose holders have changed."""
        return [entry for entry in self._list_suspects(self._read()) if entry[0].has_changed()]

    def accept(self) -> list[_Entry]:
        """Update the copies of the holders that have changed, and return their entries."""
        content = self._read()
        changed = [entry for entry in self._list_suspects(content) if entry[0].has_changed()]
        for holder, _, _ in changed:
            holder.saved = holder.read()
        self._saved = content
        return changed


class StateWatch:
    """The mutable objects of some modules.

    Args:
        is_watched: Returns True for the name of a module whose instances are entered.
        seen: The objects to leave out, by their address.  The watch adds its own, so that watches can share the dictionary.
        classes: Further classes whose instances are entered.
    """

    def __init__(self, is_watched: Callable[[str], bool], seen: dict[int, object], classes: tuple[type, ...] = ()) -> None:
        self._is_watched = is_watched
        self._classes = classes
        self._seen = seen
        self._groups: list[_Group] = []

    def add_module(self, module: object) -> list[Holder]:
        """Watch a module from now on, unless it is watched already.  Return the new holders."""
        namespace = globals_of(module)
        if not namespace or id(namespace) in self._seen:
            return []
        self._seen[id(namespace)] = namespace
        name = find_module(module)
        return self._add(deque([(Attributes(module, name, namespace), name, 0)]))

    def add_loaded(self, selects: Callable[[str], bool]) -> list[Holder]:
        """Watch the loaded modules whose names `selects` accepts, the user's first.  Return the new holders."""
        unwatched = [name for name in filter(selects, list(sys.modules)) if id(globals_of(sys.modules[name])) not in self._seen]
        names = sorted(unwatched, key=lambda name: not is_user_module(name))
        return [holder for name in names for holder in self.add_module(sys.modules[name])]

    def add_object(self, path: str, value: object) -> None:
        """Watch an object under the name `path`.  For a nested function, watch the variables that it shares with its definition."""
        module = find_module(value)
        self._add(deque((holder, module, 1) for holder in self._enter(value, path, module)))

    def find_changes(self) -> Iterator[Change]:
        """Yield the entries that have changed since their objects were added or accepted."""
        for group in self._groups:
            for holder, _, _ in group.list_changed():
                yield from (change for change in _compare(holder) if not holder.is_hidden(change.key))

    def accept(self) -> None:
        """Take the current content of every object as unchanged."""
        pending: deque[_Entry] = deque()
        for group in self._groups:
            for entry in group.accept():
                pending.extend(self._list_parts(*entry))
        self._add(pending)

    def _add(self, pending: deque[_Entry]) -> list[Holder]:
        entries = []
        while pending:
            entries.append(pending.popleft())
            pending.extend(self._list_parts(*entries[-1]))
        if entries:
            self._groups.append(_Group(entries))
        return [holder for holder, _, _ in entries]

    def _list_parts(self, holder: Holder, module: str, depth: int) -> Iterator[_Entry]:
        if depth >= _DEPTH or type(holder) is FunctionCache:
            return
        for key, value in holder.saved if depth == 0 else holder.saved[:_WIDTH]:
            if type(key) is ref and not issubclass(type(key()), type):
                continue  # the entry belongs to one object, such as a host's event loop
            if type(value) not in _STATELESS and _may_hold_state(value) and id(value) not in self._seen and not holder.is_hidden(key):
                for part in self._enter(value, holder.name(key), module):
                    if part.owner is value:
                        part.parent = holder.owner
                    part.variables += holder.variables
                    if part.is_of_decorator is None:
                        part.is_of_decorator = holder.is_of_decorator
                    yield part, module, depth + 1

    def _enter(self, value: Any, path: str, module: str) -> list[Holder]:
        """Return the holders of an object that `module` holds.  A class belongs to the module that defines it."""
        kind = type(value)
        if id(value) in self._seen or value is MISSING or issubclass(kind, ModuleType):
            return []
        origin = find_module(value)
        if issubclass(kind, type):
            if origin != module:
                return []
            self._seen[id(value)] = value
            return [Attributes(value, path, attributes_of(value))]
        if origin not in _CONTAINERS and not self._is_watched(origin) and not issubclass(kind, self._classes):
            return []
        self._seen[id(value)] = value
        if kind is FunctionType:
            return self._enter_function(value, path, module)
        if kind is frozendict:
            value, kind = tuple(value.values()), tuple
        if kind is tuple:
            return [holder for part in value[:_WIDTH] if _may_hold_state(part) for holder in self._enter(part, path, module)]
        holders = list(create_holders(value, path))
        if holders and type(holders[0]) is FunctionCache and not self._is_watched(str(vars(value).get("__module__"))):
            return []
        is_own = is_user_module(origin)
        if is_own or (origin not in _CONTAINERS and _is_wrapper(value)):
            for holder in holders:
                holder.is_of_decorator = not is_own
        return holders

    def _enter_function(self, function: FunctionType, path: str, module: str) -> list[Holder]:
        """Return the holders of a function's free variables and mutable defaults."""
        defaults = [value for value in function.__defaults__ or () if type(value) in _MUTABLE]
        holders = [holder for value in defaults for holder in self._enter(value, path, module)]
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            if _holds_definition(cell):
                continue
            for holder in self._enter(cell, f"{path}.<{name}>", module):
                holder.variables = ((name, cell),)
                holders.append(holder)
        for holder in holders:
            holder.parent = function
            if holder.is_of_decorator is None:
                holder.is_of_decorator = is_installed(function.__code__.co_filename)
        return holders


def _is_wrapper(value: object) -> bool:
    """Return True for an object that stands for a function, as `functools.update_wrapper` marks it."""
    return callable(value) and getattr_static(value, "__wrapped__", None) is not None


def _may_hold_state(value: Any) -> bool:
    kind = type(value)
    if kind is FunctionType:
        return value.__closure__ is not None or not _MUTABLE.isdisjoint(map(type, value.__defaults__ or ()))
    return kind not in _STATELESS


def _holds_definition(cell: CellType) -> bool:
    """Return True for the many cells of `super()` and of decorators, which hold a class or a function without state."""
    try:
        value = cell.cell_contents
    except ValueError:
        return False
    return issubclass(type(value), type) or (type(value) is FunctionType and not _may_hold_state(value))


def _compare(holder: Holder) -> Iterator[Change]:
    content = holder.read()
    before = {_identify(key): (key, value) for key, value in holder.saved}
    for key, value in content:
        _, old = before.pop(_identify(key), (key, MISSING))
        if not _is_same(old, value):
            yield Change(holder, key, old, value)
    for key, old in before.values():
        yield Change(holder, key, old, MISSING)


def _identify(key: object) -> object:
    return key if type(key) in SCALARS else (id(key),)


def _is_same(old: object, new: object) -> bool:
    return old is new or (type(old) is type(new) and type(old) in SCALARS and old == new)
