"""Replace the dicts and sets of an instance, to see how a method uses them.

A hash table that misses a key has not compared it with a placeholder, which may equal it.  So a watched container reports its misses.  Where
it hands its keys to other code in C, it reports that the attempt is `unwatched`.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, ItemsView, Iterable, Iterator, KeysView, Mapping, Sequence
from itertools import chain
from typing import Any

from ...values.kinds import SCALARS
from .choices import CURRENT, Attempt

__all__ = ["DICTS", "ORIGINALS", "REVERSED", "WATCHED", "WATCHED_DICTS"]

DICTS = (dict, defaultdict, Counter)

_KEY_METHODS = ("__contains__", "__getitem__", "__setitem__", "__delitem__", "get", "pop", "setdefault", "add", "discard", "remove")
_LISTING_METHODS = ("__iter__", "__reversed__", "__repr__", "keys", "values", "items", "popitem")
_COPYING_METHODS = ("__or__", "__ror__", "copy")
_MERGING_METHODS = ("__eq__", "__ne__", "__ior__", "update")
_SET_METHODS = (
    *(f"__{name}__" for name in ("len", "lt", "le", "gt", "ge", "and", "sub", "xor", "iand", "isub", "ixor", "rand", "rsub", "rxor")),
    *(name for name in vars(set) if not name.startswith("_")),
)
_SAFE_METHODS = frozenset({*_KEY_METHODS, *_LISTING_METHODS, "__len__", "clear"})
"""The methods that neither copy a table nor compare two."""


def _call(attempt: Attempt, method: Any, table: Any, arguments: Sequence[Any], keywords: Mapping[str, Any]) -> object:
    """Call a method of a dict or a set, and report the comparisons that it leaves out."""
    keys, hashes = _get_keys(table), attempt.hashes
    if method.__name__ in _KEY_METHODS and arguments and (key := arguments[0]) not in keys:
        attempt.missed.append(key)
        if type(key) not in SCALARS:
            [*keys].count(key)  # a placeholder in the key notes each comparison
    try:
        return method(table, *arguments, **keywords)
    finally:
        if method.__name__ not in _SAFE_METHODS:
            hash(tuple(chain(keys, *(_get_keys(each) for each in arguments if isinstance(each, dict | set)))))  # this finds placeholders
            if attempt.hashes > hashes:
                attempt.note_unwatched()


def _get_keys(table: Any) -> Collection[Any]:
    return dict.keys(table) if isinstance(table, dict) else table


class _Keys(KeysView[Any]):
    """The keys of a watched dict.  A built-in view would search the dict unwatched."""

    _mapping: dict[Any, Any]

    def __iter__(self) -> Iterator[Any]:
        return iter(dict.keys(self._mapping))

    def __reversed__(self) -> Iterator[Any]:
        return reversed(dict.keys(self._mapping))


class _Items(ItemsView[Any, Any]):
    """The items of a watched dict."""

    _mapping: dict[Any, Any]

    def __iter__(self) -> Iterator[Any]:
        return iter(dict.items(self._mapping))

    def __reversed__(self) -> Iterator[Any]:
        return reversed(dict.items(self._mapping))

    def __contains__(self, item: object) -> bool:
        return item in [*self]


_VIEWS: Mapping[str, type] = {"keys": _Keys, "items": _Items}


def _watch_dict(kind: Any) -> type:
    """Return a subclass of a dict type that reports its use to the current attempt."""

    def wrap(name: str) -> Callable[..., object]:
        method, shows_order = getattr(kind, name), name in _LISTING_METHODS or name in _COPYING_METHODS

        def call(self: Any, /, *arguments: Any, **keywords: Any) -> object:
            if (attempt := CURRENT.get()) is None:
                return method(self, *arguments, **keywords)
            attempt.has_seen_order |= shows_order and len(self) > 1
            return _VIEWS[name](self) if name in _VIEWS else _call(attempt, method, self, arguments, keywords)

        return call

    names = (*_KEY_METHODS, *_LISTING_METHODS, *_COPYING_METHODS, *_MERGING_METHODS)
    return type(kind.__name__, (kind,), {name: wrap(name) for name in names if hasattr(kind, name)})


class _WatchedSet:
    """A set that reports its use to the current attempt.  It is not a subclass, because `set(...)` would read the table of one directly."""

    def __init__(self, items: Iterable[Any] = ()) -> None:
        self.table = set(items)

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # `isinstance` asks for it
        return set

    def __reduce_ex__(self, _protocol: object) -> tuple[type, tuple[object]]:
        return _WatchedSet, ([*self.table],)


def _forward(name: str) -> Callable[..., object]:
    method = getattr(set, name)

    def call(self: _WatchedSet, /, *given: Any) -> object:
        arguments = [each.table if type(each) is _WatchedSet else each for each in given]
        attempt = CURRENT.get()
        if attempt is not None and name in ("__ror__", "__rand__", "__rsub__", "__rxor__"):
            attempt.note_unwatched()  # `other |= self` comes here too, and then does not change `other` in place
        result = method(self.table, *arguments) if attempt is None else _call(attempt, method, self.table, arguments, {})
        return self if result is self.table else result

    return call


for _name in (*_KEY_METHODS, *_LISTING_METHODS, *_COPYING_METHODS, *_MERGING_METHODS, *_SET_METHODS):
    if hasattr(set, _name):
        setattr(_WatchedSet, _name, _forward(_name))


class _ReversedSet(set[Any]):
    def __iter__(self) -> Iterator[Any]:
        items: list[Any] = [*set.__iter__(self)]
        return iter(items[::-1])

    def pop(self) -> Any:
        for item in self:
            self.remove(item)
            return item
        return super().pop()


WATCHED_DICTS: Mapping[type, type] = {kind: _watch_dict(kind) for kind in DICTS}
"""The replacements that show whether a method depends on the order of a dict, and which keys it misses there."""

WATCHED: Mapping[type, type] = {**WATCHED_DICTS, set: _WatchedSet}
"""The replacements that show the misses of sets too, for a run with placeholders."""

REVERSED: Mapping[type, type] = {set: _ReversedSet}
"""The replacement that shows whether a method depends on the order of a set."""

ORIGINALS = {replacement: kind for kind, replacement in (*WATCHED.items(), *REVERSED.items())}
