"""Which pending change can have made which version of a register: a matching, each change making one version at most.

A change of unknown outcome can have happened at any moment after it was called, so all that counts is that it was called in time, and that
it fits: a write by its value, a compare-and-set by that of the version before as well.  Versions come in order, and so do their deadlines.
Hence among changes alike the choice is free, and nearly all versions find theirs at once; where one does not, others may make room for it
(an augmenting path, Berge 1957).  Versions for which there is none, with those that would have to make room, have fewer changes than
they are.

Cost: O(n log n), and for each version that needs a path as much as there are changes that fit.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...history import Operation, Value

__all__ = ["UNKNOWN", "Missing", "without_maker"]

UNKNOWN = object()
"""Stands for a value that nobody told."""


class Missing(NamedTuple):
    """A version that nobody returned with: its number, when it was there at the latest, its value, and that of the version before."""

    version: int
    until: int
    value: object
    before: object


def without_maker(versions: Sequence[Missing], changes: Sequence[Operation], *, generous: bool) -> list[Missing]:
    """Versions, in order, that have too few of these pending changes between them; empty if each has one.

    Where the version before is of unknown value too, nobody knows whether a compare-and-set fits: it does if `generous`.
    """
    matching = _Matching(changes, generous=generous)
    told = [one for one in versions if one.value is not UNKNOWN]
    left = [one for one in told if not matching.take_latest(one)]
    left += matching.take_first([one for one in versions if one.value is UNKNOWN])
    for one in left:
        if crowded := matching.make_room(one):
            return sorted(crowded)
    return []


class _Matching:
    """Changes in the order of their calls, and who has which."""

    def __init__(self, changes: Sequence[Operation], *, generous: bool) -> None:
        self.changes = sorted(changes, key=lambda one: one.invoked)
        self.calls = [one.invoked for one in self.changes]
        self.generous = generous
        self.owners: dict[int, Missing] = {}
        self.chosen: dict[int, int] = {}
        self.writes: dict[Value, list[int]] = {}
        for place, one in enumerate(self.changes):
            if one.function == "write":
                self.writes.setdefault(one.argument, []).append(place)

    def take_latest(self, one: Missing) -> bool:
        """Give a version of known value the last write of it that was called in time, as earlier ones fit earlier versions too."""
        places = self.writes.get(one.value, [])
        at = bisect_left(places, bisect_left(self.calls, one.until))
        if at:
            self._give(places.pop(at - 1), one)
        return at > 0

    def take_first(self, versions: Sequence[Missing]) -> list[Missing]:
        """Give each version of unknown value the first write that is left; those for which there is none."""
        left = iter(sorted(place for places in self.writes.values() for place in places))
        place = next(left, None)
        without = []
        for one in versions:
            if place is None or self.calls[place] >= one.until:
                without.append(one)
            else:
                self._give(place, one)
                place = next(left, None)
        return without

    def make_room(self, one: Missing) -> list[Missing]:
        """Find a change for a version by letting others take other ones; if that cannot be, all who have too few between them."""
        came: dict[int, Missing] = {}
        waiting = [one]
        for each in waiting:
            for place in self._fitting(each):
                if place in came:
                    continue
                came[place] = each
                if place in self.owners:
                    waiting.append(self.owners[place])
                    continue
                self._pass_on(place, came)
                return []
        return waiting

    def _pass_on(self, place: int | None, came: dict[int, Missing]) -> None:
        """Give a change to whoever it was found for, his to whoever that was found for, and so on."""
        while place is not None:
            taker = came[place]
            before = self.chosen.get(taker.version)
            self._give(place, taker)
            place = before

    def _give(self, place: int, one: Missing) -> None:
        self.owners[place] = one
        self.chosen[one.version] = place

    def _fitting(self, one: Missing) -> Iterator[int]:
        """The changes that can have made a version."""
        for place in range(bisect_left(self.calls, one.until)):
            change = self.changes[place]
            value = change.argument
            if change.function == "cas":
                assert isinstance(value, tuple)
                expected, value = value
                if expected != one.before if one.before is not UNKNOWN else not self.generous:
                    continue
            if one.value is UNKNOWN or value == one.value:
                yield place
