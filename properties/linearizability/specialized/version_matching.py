"""Match the unexplained versions of a register to pending changes, so that each change creates at most one version.

A pending change can create a version if it was called before that version's deadline and its values fit.  A write must have the version's
value.  A cas must also expect the previous version's value.  The deadlines increase with the versions, so a greedy pass matches nearly all
versions.  The rest need an augmenting path (Berge 1957).  If there is none, the versions visited outnumber the changes that fit them.

Cost: O(n log n), plus a scan of the fitting changes for each version on an augmenting path.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...history import Operation, Value

__all__ = ["UNKNOWN", "Missing", "find_unmatched_versions"]

UNKNOWN = sentinel("UNKNOWN")
"""A placeholder for a version's value that no operation observed."""


class Missing(NamedTuple):
    """A version that no completed change created: its number, the event by which it existed, its value, and the previous value."""

    version: int
    until: int
    value: object
    before: object


def find_unmatched_versions(versions: Sequence[Missing], changes: Sequence[Operation], *, generous: bool) -> list[Missing]:
    """Return a sorted group of versions that outnumber the pending changes that fit them, or [] if every version is matched.

    `generous` decides whether a cas fits a version whose previous value is unknown.
    """
    matching = _BipartiteMatching(changes, generous=generous)
    with_value = [one for one in versions if one.value is not UNKNOWN]
    left = [one for one in with_value if not matching.take_latest(one)]
    left += matching.take_first([one for one in versions if one.value is UNKNOWN])
    for one in left:
        if crowded := matching.augment(one):
            return sorted(crowded)
    return []


class _BipartiteMatching:
    """A bipartite matching of versions to pending changes.  The changes are indexed in call order."""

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
        """Match a version of known value to the latest fitting write, leaving earlier writes for earlier versions.  Return True on success."""
        places = self.writes.get(one.value, [])
        at = bisect_left(places, bisect_left(self.calls, one.until))
        if at:
            self._assign(places.pop(at - 1), one)
        return at > 0

    def take_first(self, versions: Sequence[Missing]) -> list[Missing]:
        """Match each version of unknown value to the earliest unused write.  Return the versions that stay unmatched."""
        left = iter(sorted(place for places in self.writes.values() for place in places))
        place = next(left, None)
        without = []
        for one in versions:
            if place is None or self.calls[place] >= one.until:
                without.append(one)
            else:
                self._assign(place, one)
                place = next(left, None)
        return without

    def augment(self, one: Missing) -> list[Missing]:
        """Match a version along an augmenting path and return [].  If there is no such path, return all versions visited."""
        reached_from: dict[int, Missing] = {}
        waiting = [one]
        for each in waiting:
            for place in self._find_possible_creators(each):
                if place in reached_from:
                    continue
                reached_from[place] = each
                if place in self.owners:
                    waiting.append(self.owners[place])
                    continue
                self._flip_path(place, reached_from)
                return []
        return waiting

    def _flip_path(self, place: int | None, reached_from: dict[int, Missing]) -> None:
        """Flip the augmenting path that ends at the free change `place`."""
        while place is not None:
            taker = reached_from[place]
            before = self.chosen.get(taker.version)
            self._assign(place, taker)
            place = before

    def _assign(self, place: int, one: Missing) -> None:
        self.owners[place] = one
        self.chosen[one.version] = place

    def _find_possible_creators(self, one: Missing) -> Iterator[int]:
        """Yield the indices of the changes that can have created a version."""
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
