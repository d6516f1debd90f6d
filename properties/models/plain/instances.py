"""Copy and compare the instances of a user's model.

Both keep aliases, so two attributes that share a list still do in a copy.  A class's own `__eq__` is ignored, because it may leave out a
field.  Containers of scalars take a fast path, which is about ten times faster than `copy.deepcopy`.  Neither has to know every type:
a state that cannot be copied is replayed, and one without a fingerprint equals no other.
"""

import copy
import copyreg
import math
import re
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Hashable, Iterator, Mapping, Sized
from enum import Enum
from functools import lru_cache
from io import BytesIO
from itertools import count
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any

from ...history import Value
from ...values.kinds import SCALARS, is_atomic, is_value
from .choices import BOUND, Bindings, Placeholder, resolve
from .containers import DICTS, ORIGINALS

__all__ = ["CollisionError", "Fingerprinter", "InstanceCopier", "find_form", "measure_form"]

_is_flat = SCALARS.issuperset
_SELF_EQUAL = SCALARS - {float}

_SIZED = frozenset({*DICTS, set, frozenset, list, tuple})

_COPY_HOOKS = frozenset({"__slots__", "__getstate__", "__setstate__", "__reduce__", "__reduce_ex__", "__deepcopy__", "__new__", "__del__"})


class CollisionError(Exception):
    """Binding a placeholder has made two keys of one container equal."""


@lru_cache(maxsize=1024)
def _is_shared(kind: type) -> bool:
    """Return True if copies can share the objects of a type.  A bare `object()` is a sentinel."""
    return kind in (object, range) or is_atomic(kind) or issubclass(kind, type | CodeType | FunctionType | BuiltinFunctionType | ModuleType)


@lru_cache(maxsize=1024)
def _is_simple(kind: type) -> bool:
    """Return True if `__dict__` is the whole state of an instance."""
    return kind.__dictoffset__ != 0 and all(_COPY_HOOKS.isdisjoint(vars(base)) for base in kind.__mro__[:-1])


def _list_captured(value: object) -> list[Any]:
    """Return the variables and the defaults of a function, or the object of a built-in method."""
    if isinstance(value, FunctionType):
        return [*(cell.cell_contents for cell in value.__closure__ or ()), *(value.__defaults__ or ())]
    return [value.__self__] if isinstance(value, BuiltinFunctionType) else []


def _is_constant(value: object) -> bool:
    """Return True unless the object is a function that refers to mutable data."""
    return all(map(_can_share, _list_captured(value)))


def _can_share(value: object) -> bool:
    kind: type = type(value)
    return is_value(value) or _is_shared(kind)


class InstanceCopier:
    """Makes one deep copy, with the values of `bound` in place of placeholders, and with `replacements` for some container types.

    With `shares`, it copies only containers and simple objects, and the original must not be used again.

    Attributes:
        items: The number of items in the containers that it has copied.
    """

    def __init__(self, bound: Bindings, replacements: Mapping[type, type], *, shares: bool = False) -> None:
        self._shares = shares
        self._bound = bound
        self._replacements = replacements
        self._memo: dict[Any, Any] = {BOUND: bound}
        self.items = 0

    def copy(self, value: Any) -> Any:
        """Return the copy of an object.

        Raises:
            CollisionError: A bound value is already a key of the same container.
            Exception: The object holds something other than data.
        """
        kind: Any = type(value)
        if kind in SCALARS:
            return value
        if id(value) in self._memo:
            return self._memo[id(value)]
        kind = ORIGINALS.get(kind, kind)
        if kind in DICTS:
            return self._copy_dict(value, self._replacements.get(kind, kind))
        if kind in (list, set, deque, tuple, frozenset):
            return self._copy_items(value, self._replacements.get(kind, kind))
        if kind is Placeholder:
            return resolve(value, self._bound)
        if _is_shared(kind):
            if not self._shares and not _is_constant(value):
                raise copy.Error("copies would share the data that a function refers to")
            return value
        if _is_simple(kind):
            new = self._memo[id(value)] = object.__new__(kind)
            vars(new).update({name: self.copy(item) for name, item in vars(value).items()})
            return new
        if self._shares:
            return value
        if isinstance(getattr(kind, "__del__", None), FunctionType):
            raise copy.Error("an unfinished copy would be finalized")
        if kind is count:  # it cannot be copied
            return self._memo.setdefault(id(value), count(*map(int, re.findall(r"[^(, ]+(?=[,)])", repr(value)))))
        self.items += len(value) if isinstance(value, Sized) else 1
        return copy.deepcopy(value, self._memo)

    def _copy_dict(self, value: dict[Any, Any], kind: type) -> Any:
        self.items += len(value)
        new = self._memo[id(value)] = kind(value.default_factory) if isinstance(value, defaultdict) else kind()
        if _is_flat(map(type, value)) and _is_flat(map(type, value.values())):
            dict.update(new, value)
            return new
        for key, item in value.items():
            dict.__setitem__(new, key if type(key) in SCALARS else self.copy(key), item if type(item) in SCALARS else self.copy(item))
        if len(new) < len(value):
            raise CollisionError
        return new

    def _copy_items(self, value: Any, kind: type) -> Any:
        new: Any
        self.items += len(value)
        items = value if _is_flat(map(type, value)) else map(self.copy, value)
        if kind is tuple or kind is frozenset:
            new = kind(items)
        else:
            new = self._memo[id(value)] = deque(maxlen=value.maxlen) if kind is deque else kind()
            (new.update if isinstance(new, set) else new.extend)(items)
        if len(new) < len(value):
            raise CollisionError
        return new


class Fingerprinter:
    """Makes the hashable form of one object.  Objects with equal forms behave alike, except for what the options ignore.

    Args:
        bound: The values to describe in place of placeholders.
        is_ordered: Whether the order of dicts counts.
        skips_defaults: Whether to leave out the entries that reading a `defaultdict` may have created.
        names_types: Whether classes of one name are the same, because each instance may have defined its own.  So are all NaNs.

    Attributes:
        placeholders: The placeholders in the object.
        items: The number of items in its containers.
    """

    def __init__(self, bound: Bindings | None = None, *, is_ordered: bool, skips_defaults: bool = False, names_types: bool = False) -> None:
        self._bound = bound or {}
        self._names_types = names_types
        self._scalars = _SELF_EQUAL if names_types else SCALARS
        self._is_flat = self._scalars.issuperset
        self._is_ordered = is_ordered
        self._skips_defaults = skips_defaults
        self._seen: dict[int, tuple[Hashable, object]] = {}
        self.placeholders: dict[Placeholder, None] = {}
        self.items = 0

    def describe(self, value: Any, path: Hashable = None) -> Hashable:
        """Return the form of an object.  A repeated object is described by the `path` of its first occurrence."""
        kind: Any = type(value)
        if kind in self._scalars:
            return value  # type: ignore[no-any-return]
        if kind is float:
            return math.nan if math.isnan(value) else float(value)  # in a tuple, an object equals itself
        if kind is Placeholder:
            if self._bound and value in self._bound:
                return self.describe(self._bound[value], path)
            self.placeholders[value] = None
            return value  # type: ignore[no-any-return]
        if self._names_types and isinstance(value, type | Enum):
            return repr(value)
        if kind is not tuple and kind is not frozenset:
            if _is_shared(kind) and kind is not FunctionType and _is_constant(value):
                return value  # type: ignore[no-any-return]
            if id(value) in self._seen:
                return id, self._seen[id(value)][0]
            self._seen[id(value)] = path, value  # the reference keeps the id from being reused
        kind = ORIGINALS.get(kind, kind)
        return kind.__name__ if self._names_types else kind, self._describe_parts(value, kind, path)

    def _describe_parts(self, value: Any, kind: type, path: Hashable) -> Hashable:
        if kind in _SIZED:
            self.items += len(value)
        if kind in DICTS:
            factory = value.default_factory if kind is defaultdict else None
            return self.describe(factory, (path, "default")), self._describe_dict(value, path)
        if kind is set or kind is frozenset:
            if self._is_flat(map(type, value)):
                return frozenset(value)
            forms = Counter(self.describe(item, (path, place)) for place, item in enumerate(value))
            return frozenset(forms) if len(forms) == len(value) else (frozenset(forms.items()),)
        if kind is list or kind is tuple:
            if self._is_flat(map(type, value)):
                return tuple(value)
            return tuple([self.describe(item, (path, place)) for place, item in enumerate(value)])
        if _is_simple(kind) and kind is not FunctionType:
            return frozenset([(name, self.describe(item, (path, name))) for name, item in vars(value).items()])
        was_ordered, self._is_ordered = self._is_ordered, True  # the dicts inside are not watched
        form = self.describe(_take_apart(value), path)
        self._is_ordered = was_ordered
        return form

    def _describe_dict(self, value: dict[Any, Any], path: Hashable) -> Hashable:
        if self._skips_defaults and value and isinstance(value, defaultdict) and value.default_factory is not None:
            default = self._describe_apart(value.default_factory())
            value = {key: item for key, item in value.items() if self._describe_apart(item) != default}
        build: Callable[[Any], Hashable] = tuple if self._is_ordered else frozenset
        if self._is_flat(map(type, value)) and self._is_flat(map(type, value.values())):
            return len(value), build(value.items())
        keys = [key if type(key) in self._scalars else self.describe(key, (path, place)) for place, key in enumerate(value)]
        pairs = zip(keys, value.values(), strict=True)
        return len(keys), build(
            [(key, item if type(item) in self._scalars else self.describe(item, (path, "at", key))) for key, item in pairs]
        )

    def _describe_apart(self, value: Value) -> Hashable:
        return Fingerprinter(is_ordered=False, skips_defaults=True).describe(value)


def _take_apart(value: Any) -> object:
    """Return the parts of an object, for most types as `pickle` would take them.  Raise an exception if they are hidden."""
    kind = type(value)
    if isinstance(value, FunctionType | BuiltinFunctionType):
        return [value.__name__, getattr(value, "__code__", None), *_list_captured(value)]
    if kind is count:
        return repr(value)
    if kind is BytesIO:  # pickling returns its own buffer, which keeps its hash when it is overwritten
        return [bytes(value.getbuffer()), value.tell()]
    if kind.__module__ == "_thread" and repr(value).startswith("<unlocked "):  # a free lock has no state
        return None
    reduced = copyreg.dispatch_table[kind](value) if kind in copyreg.dispatch_table else value.__reduce_ex__(4)
    if isinstance(reduced, str):  # a global, or a function with a cache
        return [reduced, getattr(value, "__wrapped__", None)]
    return [list(part) if isinstance(part, Iterator) else part for part in reduced[1:]]


def find_form(value: object, bound: Bindings | None = None, **options: bool) -> Hashable:
    """Return the fingerprint of an object in a tuple, or None if a part is hidden or nested too deeply."""
    return measure_form(value, bound, **options)[0]


def measure_form(value: object, bound: Bindings | None = None, **options: bool) -> tuple[Hashable, int]:
    """Return the result of `find_form`, and the number of items in the object's containers."""
    fingerprinter = Fingerprinter(bound, **options)
    try:
        return (fingerprinter.describe(value),), fingerprinter.items
    except MemoryError:
        raise
    except Exception:  # noqa: BLE001  # user code may raise anything
        return None, 0
