"""Take read-only snapshots of values, and make new objects from them.  Every value that crosses a boundary goes through this module.

A snapshot is hashable, equals its original, and reads like it:

| original | snapshot |
| --- | --- |
| an immutable value | the value itself |
| a list, dict, set or bytearray | a `FrozenList`, `FrozenDict`, `FrozenSet` or `FrozenBytes` |
| another container, such as a deque | a subclass of one of those, which remembers the class and its attributes |
| a tuple or a frozen record with mutable parts | an instance of the same class, with snapshots as its parts |
| any other record | a `FrozenRecord` |

The classes need `restore` to compare and to answer for their originals, so they are in one module with it.
"""

import operator
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import cache
from typing import Any, ClassVar, NoReturn

from .containers import FACTORY, build_container, find_content_type, read_container
from .kinds import SCALARS, SUPPORTED, Snapshot, View, get_member, is_atomic, is_frozen_record, is_pydantic, list_fields
from .records import build_record, compares_by_identity, has_own_equality, list_compared, read_state

__all__ = [
    "CopyError",
    "FrozenBytes",
    "FrozenContainer",
    "FrozenDict",
    "FrozenList",
    "FrozenRecord",
    "FrozenSet",
    "convert_collection",
    "keep",
    "make_container",
    "make_record",
    "refuse",
    "restore",
    "take_snapshot",
    "take_template",
]

Fallback = Callable[[Any], Any]
"""A function that gets an object of an unsupported type, and returns its replacement in the snapshot."""

_is_flat = SCALARS.issuperset

_MUTATORS = frozenset(
    "add append appendleft clear difference_update discard extend extendleft insert intersection_update move_to_end pop popitem popleft "  # noqa: SIM905
    "remove reverse rotate setdefault sort subtract symmetric_difference_update update".split()
)
_FORWARDED = ("__bool__", "__contains__", "__ge__", "__getitem__", "__gt__", "__iter__", "__le__", "__len__", "__lt__", "__str__")
"""The special methods that the snapshot of a record has if its class has them.  Python does not look them up with `__getattr__`."""


class CopyError(TypeError):
    """An object is not a value, so it has no snapshot.  The message names its type and the remedy."""


def _refuse_change(self: Snapshot, *_arguments: object, **_keywords: object) -> NoReturn:
    name = self._kp_kind.__name__
    raise TypeError(f"a recorded {name} is read-only, also after `copy.deepcopy`: build a new {name} from its parts")


def _compare_as_tuples(compare: Callable[[Any, Any], Any]) -> Any:
    def method(self: FrozenList, other: object) -> Any:
        return compare(self, tuple(other) if isinstance(other, list) else other)

    return method


class FrozenList(tuple[Any, ...], Snapshot):
    """The snapshot of a list.  It is a tuple, because checkers accept both for a sequence, and it equals both."""

    __slots__ = ()
    _kp_kind = list

    __eq__ = _compare_as_tuples(tuple.__eq__)
    __ne__ = _compare_as_tuples(tuple.__ne__)
    __lt__ = _compare_as_tuples(tuple.__lt__)
    __le__ = _compare_as_tuples(tuple.__le__)
    __gt__ = _compare_as_tuples(tuple.__gt__)
    __ge__ = _compare_as_tuples(tuple.__ge__)
    __hash__ = tuple.__hash__

    def __getitem__(self, key: Any) -> Any:
        found = tuple.__getitem__(self, key)
        return FrozenList(found) if type(key) is slice else found

    def __add__(self, other: Any) -> Any:
        return FrozenList((*self, *other)) if isinstance(other, list | tuple) else NotImplemented

    def __radd__(self, other: Any) -> Any:
        return [*other, *self] if isinstance(other, list) else NotImplemented

    def __mul__(self, count: Any) -> Any:
        return FrozenList(tuple.__mul__(self, count))

    def __repr__(self) -> str:
        return repr(list(self))

    def copy(self) -> list[Any]:
        """Return a list with the same items."""
        return list(self)


class FrozenDict(dict[Any, Any], Snapshot):
    """The snapshot of a dict.  It keeps the order of the keys."""

    __slots__ = ("_kp_hash",)
    _kp_kind = dict
    _kp_hash: int

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse_change

    def __hash__(self) -> int:  # type: ignore[override]
        try:
            return self._kp_hash
        except AttributeError:
            # Counters that differ only in their zeros are equal.
            number = hash(frozenset([pair for pair in self.items() if type(pair[1]) not in SCALARS or pair[1] != 0]))
            object.__setattr__(self, "_kp_hash", number)
            return number

    def __reduce__(self) -> tuple[Any, ...]:
        return FrozenDict, (dict(self),)


class FrozenSet(frozenset[Any], Snapshot):
    """The snapshot of a set."""

    __slots__ = ()
    _kp_kind = set

    def __repr__(self) -> str:
        return repr(restore(self))


class FrozenBytes(bytes, Snapshot):
    """The snapshot of a bytearray."""

    __slots__ = ()
    _kp_kind = bytearray

    def __repr__(self) -> str:
        return repr(bytearray(self))


class _FrozenText(str, Snapshot):
    __slots__ = ()
    _kp_kind = str


_FROZEN_TYPES: dict[Any, Any] = {kind._kp_kind: kind for kind in (FrozenList, FrozenDict, FrozenSet, FrozenBytes, _FrozenText)}


class FrozenContainer(Snapshot):
    """The base of the snapshots of other containers.  Each is also a snapshot of its content, such as a `FrozenList` for a deque."""

    __slots__ = ()
    _kp_base: ClassVar[Any]
    _kp_attributes: dict[str, Any]

    __setattr__ = __delattr__ = _refuse_change

    def __eq__(self, other: object) -> bool:
        if isinstance(other, FrozenContainer) or isinstance(other, self._kp_kind):  # noqa: SIM101
            return bool(restore(self) == restore(other))
        return self._kp_base.__eq__(self, other)  # type: ignore[no-any-return]

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        if issubclass(self._kp_kind, frozendict):  # the original may look its snapshot up, as a key
            return hash(frozendict(self._kp_get_content()))
        return self._kp_base.__hash__(self)  # type: ignore[no-any-return]

    def __missing__(self, key: object) -> Any:
        return 0 if issubclass(self._kp_kind, Counter) else take_snapshot(restore(self)[key])

    def __getattr__(self, name: str) -> Any:
        if name.startswith(("_kp_", "__")):
            raise AttributeError(name)
        if name in _MUTATORS:
            raise AttributeError(f"a recorded {self._kp_kind.__name__} is read-only, so it has no method {name!r}: build a new one")
        return getattr(restore(self), name)

    def __repr__(self) -> str:
        return repr(restore(self))

    def __reduce__(self) -> tuple[Any, ...]:
        attributes = dict(self._kp_attributes)
        if "<" in getattr(attributes.get(FACTORY), "__qualname__", ""):  # a lambda or a local function cannot be pickled
            del attributes[FACTORY]
        return make_container, (self._kp_kind, self._kp_get_content(), attributes)

    def _kp_get_content(self) -> Any:
        return str.__str__(self) if isinstance(self, str) else self._kp_base(self)


class FrozenRecord(Snapshot):
    """The base of the snapshots of mutable records.

    Its `__dict__` has the snapshots of the record's attributes.  Methods and properties run on a new copy.  `__class__` is the record's
    class, so `isinstance` and `match` work.  A record without `==` is compared by its fields, because no copy could equal it.
    """

    __slots__ = ("__dict__", "_kp_hash")
    _kp_hash: int
    _kp_compared: ClassVar[tuple[str, ...]]
    """The fields that are equal in equal records."""
    _kp_is_simple: ClassVar[bool]
    """Whether the class and those fields decide the comparison."""

    __setattr__ = __delattr__ = _refuse_change

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        return self._kp_kind

    def __eq__(self, other: object) -> bool:
        if not self._kp_is_simple:
            return bool(restore(self) == restore(other))
        if other.__class__ is not self._kp_kind:
            return NotImplemented
        return self._kp_list_compared(self) == self._kp_list_compared(other)

    def __hash__(self) -> int:
        with suppress(AttributeError):
            return self._kp_hash
        number = hash(self._kp_list_compared(self))
        if self._kp_kind.__hash__ is not None and not compares_by_identity(self._kp_kind):
            with suppress(TypeError):  # a field is a list, for example
                number = hash(restore(self))
        object.__setattr__(self, "_kp_hash", number)
        return number

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_kp_") or not hasattr(self._kp_kind, name) or name in ("__copy__", "__deepcopy__"):
            raise AttributeError(f"{self._kp_kind.__name__!r} object has no attribute {name!r}")
        return getattr(restore(self), name)

    def __repr__(self) -> str:
        return repr(restore(self))

    def __reduce__(self) -> tuple[Any, ...]:
        return make_record, (self._kp_kind, vars(self))

    def _kp_list_compared(self, record: object) -> tuple[Any, ...]:
        return tuple([getattr(record, name) for name in self._kp_compared])


def make_container(kind: type, content: Any, attributes: Mapping[str, Any]) -> Any:
    """Return the snapshot of a container, given the snapshots of the parts from `read_container`."""
    snapshot = _make_container_class(kind)(content)
    vars(snapshot)["_kp_attributes"] = dict(attributes)
    return snapshot


def make_record(kind: type, state: Mapping[str, Any]) -> Any:
    """Return the snapshot of a mutable record, given the snapshots of the parts from `read_state`."""
    snapshot = _make_record_class(kind)()
    vars(snapshot).update(state)
    return snapshot


def _describe_class(kind: type) -> dict[str, Any]:
    return {"_kp_kind": kind, "__module__": kind.__module__, "__qualname__": kind.__qualname__}


@cache
def _make_container_class(kind: type) -> Any:
    base = _FROZEN_TYPES[find_content_type(kind)]
    return type(kind.__name__, (FrozenContainer, base), {**_describe_class(kind), "_kp_base": base})


@cache
def _make_record_class(kind: Any) -> Any:
    members = _describe_class(kind)
    members["_kp_compared"] = () if has_own_equality(kind) else list_compared(kind)
    members["_kp_is_simple"] = not has_own_equality(kind) and not is_pydantic(kind)  # pydantic also compares extra and private data
    for name in _FORWARDED:
        if get_member(kind, name) is not get_member(object, name):
            members[name] = _forward(name)
    for name in ("__dataclass_fields__", "__attrs_attrs__"):  # `asdict` looks for them in the type
        if (fields := get_member(kind, name)) is not None:
            members[name] = fields
    return type(kind.__name__, (FrozenRecord,), members)


def _forward(name: str) -> Callable[..., Any]:
    def method(self: FrozenRecord, *arguments: object) -> Any:
        return getattr(restore(self), name)(*map(restore, arguments))

    return method


# -- taking snapshots -------------------------------------------------------------------------------


def refuse(value: object) -> NoReturn:
    """Raise `CopyError` for an object of an unsupported type.  This is the default `Fallback`."""
    raise CopyError(f"an object of type {type(value).__qualname__} is not a value: use {SUPPORTED}")


def keep(value: object) -> object:
    """Share an object of an unsupported type.  This is a `Fallback`."""
    return value


def convert_collection(value: object) -> object:
    """Take any other mapping for a dict, and any other subclass of `tuple` for a tuple.  This is a `Fallback`."""
    if isinstance(value, Mapping):
        return _take_dict(dict(value.items()), convert_collection)
    if isinstance(value, tuple):
        return _take_tuple(tuple(value), convert_collection)
    return refuse(value)


def take_snapshot(value: Any, fallback: Fallback = refuse) -> Any:
    """Return a read-only, hashable copy of a value.  An immutable value or a snapshot is returned as it is.

    Raises:
        CopyError: The value contains itself, or `fallback` has refused a part.

    Example:
        >>> cart = {"items": ["lamp"]}
        >>> snapshot = take_snapshot(cart)
        >>> cart["items"].clear()
        >>> snapshot, restore(snapshot)["items"].pop()
        ({'items': ['lamp']}, 'lamp')
    """
    try:
        return _take(value, fallback)
    except RecursionError:
        raise CopyError("it contains itself or is nested too deeply: refer to the repeated part by an id") from None


def take_template(value: Any) -> Any:
    """Return a snapshot that shares the parts that are not values, such as `unique`.  Whoever uses the value later reports those."""
    try:
        return _take(value, keep)
    except CopyError, RecursionError:
        return value


def _take(value: Any, fallback: Fallback) -> Any:
    kind = type(value)
    take = _TAKERS.get(kind) or _TAKERS.setdefault(kind, _choose_taker(kind))
    return take(value, fallback)


def _take_items(items: Any, fallback: Fallback) -> Any:
    """Return the snapshots of the items.  If all are scalars, return the collection itself."""
    if _is_flat(map(type, items)):
        return items
    return [item if type(item) in SCALARS else _take(item, fallback) for item in items]


def _take_tuple(value: Any, fallback: Fallback) -> Any:
    items = _take_items(value, fallback)
    return value if _is_unchanged(value, items) else type(value)(items)


def _is_unchanged(old: Iterable[object], new: Iterable[object]) -> bool:
    return old is new or all(map(operator.is_, old, new, strict=False))


def _take_dict(value: dict[Any, Any], fallback: Fallback) -> Any:
    if not _is_flat(map(type, value)):
        return FrozenDict(zip(_take_items(value, fallback), _take_items(value.values(), fallback), strict=True))
    if _is_flat(map(type, value.values())):
        return FrozenDict(value)
    return FrozenDict({key: item if type(item) in SCALARS else _take(item, fallback) for key, item in value.items()})


def _take_container(value: Any, fallback: Fallback) -> Any:
    content, attributes = read_container(value)
    taken = {name: item if name == FACTORY else _take(item, fallback) for name, item in attributes.items()}
    return make_container(type(value), _take(content, fallback), taken)


def _read_record(value: Any) -> dict[str, Any]:
    try:
        return read_state(value)
    except AttributeError as error:
        raise CopyError(f"{error}: give each field a value") from None


def _take_record(value: Any, fallback: Fallback) -> Any:
    state = _read_record(value)
    return make_record(type(value), dict(zip(state, _take_items(state.values(), fallback), strict=True)))


def _take_frozen_record(value: Any, fallback: Fallback) -> Any:
    state = _read_record(value)
    if _is_flat(map(type, state.values())):
        return value
    # Beside its fields, a frozen record may keep any object that it has derived from them, such as a compiled pattern.
    fields = list_fields(type(value)) or ()
    taken = {name: _take(item, fallback if name in fields else keep) for name, item in state.items()}
    return value if _is_unchanged(state.values(), taken.values()) else build_record(type(value), taken)


def _choose_taker(kind: type) -> Callable[[Any, Fallback], Any]:
    if is_atomic(kind) or issubclass(kind, Snapshot | View):
        return lambda value, _: value
    if find_content_type(kind) is not None:
        return _take_container
    if is_frozen_record(kind):
        return _take_frozen_record
    if list_fields(kind) is not None and not issubclass(kind, BaseException):
        return _take_record
    return lambda value, fallback: fallback(value)


_TAKERS: dict[type, Callable[[Any, Fallback], Any]] = {
    tuple: _take_tuple,
    frozenset: _take_tuple,
    dict: _take_dict,
    list: lambda value, fallback: FrozenList(_take_items(value, fallback)),
    set: lambda value, fallback: FrozenSet(_order_items(_take_items(value, fallback))),
    bytearray: lambda value, _: FrozenBytes(value),
}
"""The function for each class that has occurred."""


def _order_items(items: Any) -> list[Any]:
    """Sort the items of a set.  The order of insertion affects the order of iteration, which must be the same in a replay from a file."""
    return sorted(items) if set(map(type, items)) in ({int}, {str}) else sorted(items, key=_rank_item)


def _rank_item(item: Any) -> tuple[Any, ...]:
    """Return a sort key for a set's item that depends only on its content."""
    kind = type(item)
    parts: Iterable[Any]
    if issubclass(kind, frozenset):
        parts = sorted(map(_rank_item, item))
    elif issubclass(kind, tuple):
        parts = map(_rank_item, item)
    elif (names := list_fields(kind)) is not None:
        parts = [_rank_item(getattr(item, name)) for name in names]
    else:
        return kind.__qualname__, hex(item) if kind is int else repr(item), ()
    return kind.__qualname__, "", tuple(parts)


# -- making new objects -----------------------------------------------------------------------------


def restore(snapshot: Any) -> Any:
    """Return a new object that has the type and the content of a snapshot's original.  Its immutable parts are shared."""
    kind = type(snapshot)
    build = _BUILDERS.get(kind) or _BUILDERS.setdefault(kind, _choose_builder(kind))
    return build(snapshot)


def _restore_items(items: Any) -> Any:
    """Return the restored items.  If all are scalars, return the collection itself."""
    if _is_flat(map(type, items)):
        return items
    return [item if type(item) in SCALARS else restore(item) for item in items]


def _restore_tuple(snapshot: Any) -> Any:
    items = _restore_items(snapshot)
    return snapshot if _is_unchanged(snapshot, items) else type(snapshot)(items)


def _restore_dict(snapshot: Any) -> dict[Any, Any]:
    if not _is_flat(map(type, snapshot)):
        return dict(zip(_restore_items(snapshot), _restore_items(snapshot.values()), strict=True))
    if _is_flat(map(type, snapshot.values())):
        return dict(snapshot)
    return {key: item if type(item) in SCALARS else restore(item) for key, item in snapshot.items()}


def _restore_container(snapshot: FrozenContainer) -> Any:
    return build_container(snapshot._kp_kind, restore(snapshot._kp_get_content()), _restore_dict(snapshot._kp_attributes))


def _restore_frozen_record(snapshot: Any) -> Any:
    state = read_state(snapshot)
    restored = _restore_dict(state)
    return snapshot if _is_unchanged(state.values(), restored.values()) else build_record(type(snapshot), restored)


def _choose_builder(kind: type) -> Callable[[Any], Any]:
    if issubclass(kind, FrozenContainer):
        return _restore_container
    if issubclass(kind, FrozenRecord):
        return lambda snapshot: build_record(snapshot._kp_kind, _restore_dict(vars(snapshot)))
    return _restore_frozen_record if is_frozen_record(kind) else keep


_BUILDERS: dict[type, Callable[[Any], Any]] = {
    tuple: _restore_tuple,
    frozenset: _restore_tuple,
    FrozenDict: _restore_dict,
    FrozenList: lambda snapshot: list(_restore_items(snapshot)),
    FrozenSet: lambda snapshot: set(_restore_items(_order_items(snapshot))),
    FrozenBytes: bytearray,
}
"""The function for each class that has occurred."""
