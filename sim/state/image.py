"""Find the mutable objects that exist before a run, and that its programs can reach.

The walk follows what the user's functions have captured, and the globals and the attributes of modules that their code names.  It enters
standard containers, the user's classes and objects, and the simple objects of packages (`foreign.py`).  Of a framework's object it follows
only the named attributes.  Locks, keys, loggers, mocks and sockets are not entered.  An object that a run creates needs no holder, because
only an older one leads to it.

Nothing is copied or imported again.  A second import would break `match`, `except` and enums, and `deepcopy` refuses locks and sockets,
and ignores closures.
"""

import gc
import re
import sys
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections import deque
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from functools import cached_property, lru_cache, partial, partialmethod, singledispatchmethod
from itertools import count
from threading import Event
from types import BuiltinFunctionType, CodeType, FunctionType, MappingProxyType, MethodType, MethodWrapperType, ModuleType
from typing import Any

from ..cpython.contents import read_count, write_count
from ..cpython.lazy_imports import find_lazy_target
from ..cpython.opcodes import find_assigned_globals
from .foreign import CONTAINERS, ForeignObjects, is_package, is_written_by_user
from .holders import CACHE, MISSING, SCALARS, Attribute, Attributes, Content, Holder, Value, attributes_of, create_holders, globals_of
from .references import is_user_code, list_code, list_imports
from .resets import DRIVERS
from .watch import Change, find_module, list_standard_objects

__all__ = ["Image", "Place", "list_parts", "locate"]

_MOST_OBJECTS = 100_000
"""The objects that a walk may visit, the nearest first.  `shared.py` reports the changes of others."""
_DESCRIPTORS = (staticmethod, classmethod, property, cached_property, partialmethod, singledispatchmethod)
_CODE = (FunctionType, BuiltinFunctionType, MethodType, ModuleType, type, *_DESCRIPTORS)
_BOOKKEEPING = ("__", "@py", "_kp_", "_killpoint_", "_abc_", "pytestmark")

Place = tuple[int, object]
"""Identifies what a holder reads and writes, across images."""


def locate(holder: Holder) -> Place:
    """Return the address of a holder's object, with the part of it that the holder has."""
    if isinstance(holder, Attribute):
        return id(holder.owner.namespace), holder.attribute
    return id(holder.owner), type(holder)


def _is_imported(value: object) -> bool:
    """Return True for a module, and for code that is not the user's.  Imports and the simulator's patches assign these."""
    if issubclass(type(value), ModuleType):
        return True
    return issubclass(type(value), _CODE) and type(value) not in _DESCRIPTORS and not is_written_by_user(value)


class _Members(Attributes):
    """The attributes of a class, a function or an instance, without Python's own and without those in `ignored`."""

    __slots__ = ("_ignored",)

    def __init__(self, owner: Any, path: str, namespace: Any, ignored: Iterable[str] = ()) -> None:
        self._ignored = frozenset(ignored)
        super().__init__(owner, path, namespace)

    def is_hidden(self, key: object) -> bool:
        return type(key) is not str or key.startswith(_BOOKKEEPING) or key in self._ignored

    def read(self) -> Content:
        return [item for item in list(self.namespace.items()) if not self.is_hidden(item[0])]

    def write(self, content: Content) -> None:
        for name, value in ({name: MISSING for name, _ in self.read()} | dict(content)).items():
            self.assign(name, value)


class _Count(Value):
    """An `itertools.count` of small integers with the step 1."""

    __slots__ = ()

    def read(self) -> Content:
        return [(None, read_count(self.owner))]

    def write(self, content: Content) -> None:
        write_count(self.owner, content[0][1])


@lru_cache(4096)
def _read_names(code: CodeType) -> tuple[tuple[str, ...], frozenset[str]]:
    """Return the names in a function's code, and the globals that it assigns."""
    names: dict[str, None] = {}
    assigned: set[str] = set()
    for part in list_code(code):
        names |= dict.fromkeys(part.co_names)
        assigned |= find_assigned_globals(part)
    return tuple(name for name in names if not name.startswith("@")), frozenset(assigned)


class Image:
    """The holders that some objects lead to, except through `barriers`.

    Attributes:
        holders: Each holder by its place.
        mocks: The mocks that the walk has met.
    """

    def __init__(self, barriers: Iterable[object] = ()) -> None:
        self.holders: dict[Place, Holder] = {}
        self.mocks: list[object] = []
        self._seen = list_standard_objects() | {id(each): each for each in (*barriers, MISSING)}
        self._owners: set[int] = set()
        self._foreign = ForeignObjects(self._seen)
        self._pending: deque[tuple[str, Any]] = deque()
        self._found: list[Holder] = []
        self._names: dict[str, None] = {}
        """The names in all functions so far.  Any of them may be an attribute of any of `_modules`."""
        self._modules: list[dict[str, Any]] = []
        self._unnamed: dict[str, list[tuple[str, object]]] = {}
        """The attributes of frameworks' objects that no function has named so far."""
        self._globals: dict[int, Attributes] = {}
        self._followed: set[Place] = set()

    def extend(self, roots: Iterable[tuple[str, object]]) -> list[Holder]:
        """Walk from more objects, each with its path.  Return the new holders."""
        self._pending.extend(roots)
        while self._pending:
            path, value = self._pending.popleft()
            if type(value) not in SCALARS and id(value) not in self._seen and len(self._seen) < _MOST_OBJECTS:
                self._seen[id(value)] = value
                self._pending.extend(self._visit(value, path))
        found, self._found = self._found, []
        return found

    def covers(self, change: Change) -> bool:
        """Return True if the image has the variable or the object that a `StateWatch` has seen changing."""
        owner = change.holder.owner
        if issubclass(type(owner), ModuleType):
            return (id(globals_of(owner)), change.key) in self.holders
        return id(owner) in self._owners

    def _visit(self, value: Any, path: str) -> Iterable[tuple[str, object]]:
        """Hold an object's mutable parts, and return the objects that it leads to."""
        kind, module = type(value), find_module(value)
        if kind is FunctionType:
            return self._visit_function(value)
        if issubclass(kind, ModuleType):
            return self._visit_module(value, module)
        if issubclass(kind, type):
            return self._visit_class(value, module)
        if target := find_lazy_target(value):
            return self._visit_lazy_import(target)
        if kind in (MethodType, BuiltinFunctionType, MethodWrapperType):
            owner = value.__self__
            return [(path, getattr(value, "__func__", None)), (type(owner).__name__ if kind is MethodType else path, owner)]
        if kind is partial:
            return self._visit_partial(value)
        if kind in _DESCRIPTORS:
            return self._list_callbacks(value)
        if kind is CACHE:
            return [*self._visit_instance(value, path), (path, value.__wrapped__)] if is_user_code(str(value.__module__)) else ()
        if kind is count:
            return self._hold(_Count(value, path)) if re.fullmatch(r"count\(-?\d{1,18}\)", repr(value)) else ()
        if kind is ContextVar:
            return [(path, default) for default in gc.get_referents(value)]
        if module == "unittest.mock":
            self.mocks.append(value)
            return ()
        if module in CONTAINERS or kind is Event or is_user_code(module) or (is_package(module) and self._foreign.is_simple(value)):
            return self._visit_instance(value, path)
        return [*self._list_callbacks(value), *self._visit_framework(value, path, module)] if is_package(module) else ()

    def _visit_framework(self, value: object, path: str, module: str) -> list[tuple[str, object]]:
        """Return the public attributes that the user's code names, as in `app.config`.  The package keeps those for its user."""
        if module.partition(".")[0] in DRIVERS:
            return []
        namespaces = [holder.namespace for holder in create_holders(value, path) if type(holder) is Attributes]
        found = []
        for name, each in (item for namespace in namespaces for item in list(namespace.items())):
            if type(name) is not str or name.startswith("_"):
                continue
            if name in self._names:
                found.append((f"{path}.{name}", each))
            else:
                self._unnamed.setdefault(name, []).append((f"{path}.{name}", each))
        return found

    def _list_callbacks(self, value: object) -> list[tuple[str, object]]:
        return [(type(each).__name__, each) for each in self._foreign.list_callbacks(value)]

    def _hold(self, holder: Holder) -> list[tuple[str, object]]:
        self.holders[locate(holder)] = holder
        self._owners.add(id(holder.owner))
        self._found.append(holder)
        return list_parts(holder, holder.saved)

    def _visit_instance(self, value: object, path: str) -> Iterator[tuple[str, object]]:
        yield path, type(value)
        if issubclass(type(value), tuple | frozenset | frozendict | MappingProxyType):
            yield from ((path, part) for part in gc.get_referents(value))
        for holder in create_holders(value, path):
            yield from self._hold(_Members(value, path, holder.namespace) if type(holder) is Attributes else holder)

    def _visit_partial(self, value: partial[object]) -> Iterator[tuple[str, object]]:
        name = value.func.__name__ if type(value.func) is FunctionType else "partial"
        yield name, value.func
        yield from ((f"{name}.<argument {number}>", each) for number, each in enumerate(value.args, 1))
        yield from ((f"{name}.<{keyword}>", each) for keyword, each in value.keywords.items())

    def _visit_class(self, kind: type, module: str) -> Iterator[tuple[str, object]]:
        if not is_user_code(module):
            return
        path = f"{module}.{type.__getattribute__(kind, '__name__')}"
        members = dict(attributes_of(kind))
        yield from ((path, base) for base in (*type.__getattribute__(kind, "__mro__"), type(kind)))
        # A package's metaclass, as of an ORM, completes its classes later, and notes elsewhere that it has.
        is_managed = is_package(find_module(type(kind)))
        if not is_managed:
            self._hold(_Members(kind, path, attributes_of(kind), [name for name, each in members.items() if _is_imported(each)]))
        for name, member in members.items():
            if name.startswith(_BOOKKEEPING) or (name.startswith("_") and name.endswith("_")):  # an enum's tables have such names
                if type(member) is FunctionType or type(member) in _DESCRIPTORS:
                    yield path, member
            elif is_managed and is_package(find_module(member)):
                yield from self._list_callbacks(member)
            else:
                yield f"{path}.{name}", member

    def _visit_function(self, function: FunctionType) -> Iterator[tuple[str, object]]:
        if not is_written_by_user(function):
            yield from self._list_callbacks(function)
            return
        path = f"{function.__module__}.{function.__name__}"
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            yield f"{path}.<{name}>", cell
        yield from ((path, each) for each in (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()))
        yield from self._hold(_Members(function, path, vars(function)))
        names, assigned = _read_names(function.__code__)
        namespace = function.__globals__
        for name in names:
            if name in namespace or name in assigned:
                yield from self._follow(namespace, name)
        yield from (("", module) for module in list_imports(function, names))
        for name in names:
            if name not in self._names:
                self._names[name] = None
                yield from self._unnamed.pop(name, ())
                yield from (part for each in self._modules if name in each for part in self._follow(each, name))

    def _visit_module(self, module: ModuleType, name: str) -> Iterator[tuple[str, object]]:
        namespace = globals_of(module)
        is_namespace_package = namespace.get("__file__") is None and "__path__" in namespace
        if is_user_code(name) or is_namespace_package:
            self._modules.append(namespace)
            yield from (part for each in list(namespace) if each in self._names for part in self._follow(namespace, each))

    def _visit_lazy_import(self, target: str) -> Iterator[tuple[str, object]]:
        """Follow the modules that are loaded.  The import of another one extends the image."""
        parts = target.split(".")
        self._names |= dict.fromkeys(parts)
        for length in range(1, len(parts) + 1):
            yield "", sys.modules.get(".".join(parts[:length]))
        module = target.rpartition(".")[0]
        if module in sys.modules and is_user_code(module) and parts[-1] in globals_of(sys.modules[module]):
            yield from self._follow(globals_of(sys.modules[module]), parts[-1])

    def _follow(self, namespace: dict[str, Any], name: str) -> list[tuple[str, object]]:
        """Hold a global, and return its value."""
        if (id(namespace), name) in self._followed or name.endswith("__"):
            return []
        self._followed.add((id(namespace), name))
        if id(namespace) not in self._globals:
            self._globals[id(namespace)] = Attributes(namespace, str(namespace.get("__name__")), namespace)
        attributes = self._globals[id(namespace)]
        value = attributes.get(name)
        if _is_imported(value) or find_lazy_target(value):
            return [(attributes.name(name), value)]
        return self._hold(Attribute(attributes, name, value))


def list_parts(holder: Holder, content: Content) -> list[tuple[str, object]]:
    """Return the keys and values of a content that are objects, each with its path."""
    parts: list[tuple[str, object]] = []
    for key, value in content:
        if type(value) not in SCALARS:
            parts.append((holder.name(key), value))
        if type(key) not in SCALARS and key is not value:
            parts.append((holder.path, key))
    return parts
