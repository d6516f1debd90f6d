"""Notice the changes of a fixed set of holders, and carry a change over from one content of a holder to another."""

import gc
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections import Counter
from collections.abc import Collection, Iterable
from itertools import chain
from typing import Any, NamedTuple

from ..cpython.objects import read_item_addresses
from .holders import SCALARS, Attribute, Content, Holder, Value

__all__ = ["Edit", "Tracker", "is_same"]


def _is_same_value(one: object, other: object) -> bool:
    return one is other or (type(one) is type(other) and type(one) in SCALARS and one == other)


def is_same(one: Content, other: Content) -> bool:
    """Return True if two contents have the same objects, or equal numbers and strings."""
    if one is other:
        return True
    if len(one) != len(other):
        return False
    for (key, value), (other_key, other_value) in zip(one, other, strict=True):
        if key is not other_key and not _is_same_value(key, other_key):
            return False
        if value is not other_value and not _is_same_value(value, other_value):
            return False
    return True


def _identify(key: object) -> object:
    """Return a stand-in for a key, whose hash runs none of the program's code."""
    return key if type(key) in SCALARS else (id(key),)


def _index(content: Content) -> dict[object, tuple[Any, Any]]:
    return {_identify(key): (key, value) for key, value in content}


class Edit(NamedTuple):
    """A holder with its content before and after a change."""

    holder: Holder
    old: Content
    new: Content

    def apply(self, content: Content) -> Content:
        """Return another content of the holder with the same entries added, replaced and removed."""
        if is_same(content, self.old):
            return self.new
        if self.holder.has_elements:
            return self._apply_to_elements(content)
        entries = _index(content)
        for identity, entry in self._compare().items():
            if entry is None:
                entries.pop(identity, None)
            else:
                entries[identity] = entry
        return list(entries.values())

    def list_names(self) -> list[str]:
        """Return the paths of the attributes or of the container that have changed."""
        entries = _index(self.old) | _index(self.new)
        return list(dict.fromkeys(self.holder.name(entries[identity][0]) for identity in self._compare())) or [self.holder.path]

    def _compare(self) -> dict[object, tuple[Any, Any] | None]:
        """Return the new entry of each key that has changed, or None if it was removed."""
        old, new = _index(self.old), _index(self.new)
        changed: dict[object, tuple[Any, Any] | None] = {identity: None for identity in old if identity not in new}
        return changed | {each: entry for each, entry in new.items() if each not in old or not _is_same_value(old[each][1], entry[1])}

    def _apply_to_elements(self, content: Content) -> Content:
        return [*_subtract(content, _subtract(self.old, self.new)), *_subtract(self.new, self.old)]


def _subtract(content: Content, removed: Content) -> Content:
    """Return the elements of `content`, without one for each in `removed`."""
    counts = Counter(_identify(element) for element, _ in removed)
    kept = []
    for entry in content:
        identity = _identify(entry[0])
        if counts[identity]:
            counts[identity] -= 1
        else:
            kept.append(entry)
    return kept


class Tracker:
    """The latest content of some holders.

    Most holders never change.  One comparison at the speed of C covers them all, and takes about 10 ns per entry.  A holder that has changed
    once is read on its own from then on.
    """

    def __init__(self) -> None:
        self._still: dict[Holder, Content] = {}
        self._active: dict[Holder, Content] = {}
        self._is_indexed = False
        self._views: list[Collection[object]] = []
        self._namespaces: list[dict[str, object]] = []
        self._names: list[str] = []
        self._others: list[object] = []
        self._objects: tuple[object, ...] = ()
        self._addresses = b""

    def __len__(self) -> int:
        """Return the number of entries that a comparison reads, roughly."""
        return len(self._objects) + 10 * len(self._active)

    def add(self, holders: Iterable[Holder]) -> None:
        """Follow more holders, from their current content on."""
        for holder in holders:
            if isinstance(holder, Value):  # its content has no identity
                self._active[holder] = holder.read()
            else:
                self._still[holder] = holder.read()
                self._is_indexed = False

    def take_edits(self) -> list[Edit]:
        """Return the changes since the last call, except the changes that `write` has made."""
        if not self._is_indexed or read_item_addresses(self._read_still()) != self._addresses:
            for holder, content in list(self._still.items()):
                if not is_same(holder.read(), content):
                    self._active[holder] = self._still.pop(holder)
            self._index()
        edits = []
        for holder, old in self._active.items():
            new = holder.read()
            if not is_same(old, new):
                edits.append(Edit(holder, old, new))
                self._active[holder] = new
        return edits

    def write(self, holder: Holder, content: Content) -> None:
        """Give a holder a content.  It is not touched if it has that content, so that its iterators stay valid."""
        if self._still.pop(holder, None) is not None:
            self._is_indexed = False
        current = holder.read()
        if not is_same(current, content):
            holder.write(content)
            current = holder.read()  # a set chooses its own order
        self._active[holder] = current

    def _index(self) -> None:
        self._views, self._namespaces, self._names, self._others = [], [], [], []
        for holder in self._still:
            if isinstance(holder, Attribute):
                self._namespaces.append(holder.owner.namespace)
                self._names.append(holder.attribute)
            elif views := holder.views():
                self._views += (*views, _SEPARATOR)
            else:
                self._others += (holder.owner, _SEPARATOR)
        self._objects = self._read_still()  # this keeps the addresses from being reused
        self._addresses = read_item_addresses(self._objects)
        self._is_indexed = True

    def _read_still(self) -> tuple[object, ...]:
        return (
            *chain.from_iterable(self._views),
            *map(dict.get, self._namespaces, self._names, strict=True),
            *gc.get_referents(*self._others),
        )


_SEPARATOR = [object()]
"""Follows each holder in a comparison, which would otherwise miss an element that moves from one list to the next."""
