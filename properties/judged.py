"""What a property judged in a run, and what it needs in order to judge anything.

A `valid` verdict alone does not show that a property was tested.  So a monitor can have a method `count_judged()` that returns a `Judged`.
A search adds these up.  It names each property that judged nothing, and it is not valid if a need was met in none of its runs.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from functools import cached_property, lru_cache

import msgspec

from .history import Event, Observe
from .verdict import Monitor, kinds_of, observations_of

__all__ = ["EventCounts", "Judged", "Need", "collect_judged", "list_attempted_need"]

_SIMILAR = 0.75
"""The difflib ratio from which two names count as a typo of each other."""

FAILURE_LIMIT = 10
"""The number of calls after which a function that never succeeded is untested.  Faults alone can explain fewer failures."""


class Need(msgspec.Struct, frozen=True):
    """Something that must happen in at least one run of a search, or the property cannot fail.

    Attributes:
        what: A noun phrase for messages, such as `a successful read`.  It identifies the need across runs.
        met: Whether it happened in this run.
        operations: The names of the operations that it refers to.  A summary suggests similar names.
        observations: The names of the observations that it refers to.
        failures: The number of calls that could have met it, if none did.  The need counts as met until a search has 10 of them.
        parts: The things that it tests in combination, such as a host and a key.  If met needs have tested each of them, the combination
            may not exist in the system, and a search only warns.
    """

    what: str
    met: bool
    operations: tuple[str, ...] = ()
    observations: tuple[str, ...] = ()
    failures: int = 0
    parts: tuple[str, ...] = ()

    @classmethod
    def for_operation(cls, *names: str, met: bool) -> Need:
        """Return the need that an operation with one of these names succeeds."""
        return cls(f"a successful {' or '.join(names)}", met, operations=names)

    @classmethod
    def for_observation(cls, *names: str, met: bool) -> Need:
        """Return the need that a host observes one of these names."""
        return cls(f"an observation of {' or '.join(names)}", met, observations=names)

    @classmethod
    def for_failures(cls, name: str, failures: int) -> Need:
        """Return the need that a function succeeds, after `failures` calls without success.  It counts as met below 10 calls."""
        return cls(f"a successful {name}", failures < FAILURE_LIMIT, operations=(name,), failures=failures)

    def add(self, other: Need) -> Need:
        """Combine this need with the same need of another run."""
        if self.failures and other.failures:
            failures = self.failures + other.failures
            return msgspec.structs.replace(self, met=failures < FAILURE_LIMIT, failures=failures)
        return other if other.met and not other.failures else self


def list_attempted_need(what: str, *, met: bool, failures: int) -> list[Need]:
    """Return a need that is unmet only after `FAILURE_LIMIT` failed attempts, so that a short script does not lack it by chance.

    A run that has neither met nor attempted the need says nothing about it, and gets an empty list.
    """
    if met:
        return [Need(what, met=True)]
    if not failures:
        return []
    return [Need(what, failures < FAILURE_LIMIT, failures=failures)]


class Judged(msgspec.Struct, frozen=True):
    """The number of things that a property judged, and its needs.

    Attributes:
        count: How many things it judged.
        unit: The thing counted, as a noun whose plural ends in s, such as `read`.
        needs: The events that must happen in some run.
        writes: For a property that compares reads with writes, how many calls may have written.  Otherwise None.
        is_preset: Whether the object may hold data from the start, so that reads check something even without writes.

    Example:
        >>> first = Judged(0, "read", (Need.for_operation("get", met=False),))
        >>> both = first.add(Judged(3, "read", (Need.for_operation("get", met=True),)))
        >>> both.count, both.needs[0].met
        (3, True)
    """

    count: int
    unit: str
    needs: tuple[Need, ...] = ()
    writes: int | None = None
    is_preset: bool = False

    def list_unmet_combinations(self) -> list[Need]:
        """Return the unmet needs whose `parts` were each tested by another need."""
        tested = {part for need in self.needs if need.met for part in need.parts}
        return [need for need in self.needs if not need.met and need.parts and tested.issuperset(need.parts)]

    def add(self, other: Judged) -> Judged:
        """Return the sum of two counts.  A need is met if it is met in either."""
        needs = {need.what: need for need in self.needs}
        for need in other.needs:
            known = needs.get(need.what)
            needs[need.what] = need if known is None else known.add(need)
        writes = None
        if self.writes is not None and other.writes is not None:  # older results files lack the count
            writes = self.writes + other.writes
        return Judged(self.count + other.count, self.unit, tuple(needs[what] for what in sorted(needs)), writes, self.is_preset)


class EventCounts:
    """The events of a run, counted by type and by the names that they observe.  Cost: one pass over the events, if any monitor needs it."""

    def __init__(self, events: Iterable[Event]) -> None:
        self._events = events

    @cached_property
    def _counts(self) -> Counter[tuple[str, ...] | type[Event]]:
        return Counter(tuple(event.values) if type(event) is Observe else type(event) for event in self._events)

    def count_received(self, monitor: Monitor) -> Judged:
        """Count the events that a monitor received.

        A monitor may watch for an observation that only a failing host makes.  So it needs one of the names that it declares only if a
        similar name is observed instead, which suggests a typo.
        """
        kinds, names = kinds_of(monitor), observations_of(monitor)
        others = observed = 0
        for key, count in self._counts.items():
            if not isinstance(key, tuple):
                others += count * (key in kinds)
            elif Observe in kinds and (names is None or not names.isdisjoint(key)):
                observed += count
        if names is None:
            return Judged(others + observed, "event")
        need = Need.for_observation(*sorted(names), met=observed > 0)
        known = frozenset(name for key in self._counts if isinstance(key, tuple) for name in key)
        if need.met or _has_similar(names, known):
            return Judged(observed, "observation", (need,))
        return Judged(0, "observation")


@lru_cache(maxsize=256)
def _has_similar(wanted: frozenset[str], known: frozenset[str]) -> bool:
    return any(get_close_matches(name, known, 1, _SIMILAR) for name in wanted)


def collect_judged(name: str, monitor: Monitor, events: EventCounts) -> Iterator[tuple[str, Judged]]:
    """Yield the name and the count of a property, or of each of its parts.

    Raises:
        TypeError: The monitor's `count_judged` did not return a `Judged`.
    """
    if hasattr(monitor, "list_parts"):
        for part_name, part in monitor.list_parts():
            yield from collect_judged(part_name, part, events)
    elif hasattr(monitor, "count_judged"):
        judged = monitor.count_judged()
        if not isinstance(judged, Judged):
            raise TypeError(f'count_judged() must return a Judged, such as Judged(3, "read"), and not {judged!r}')
        yield name, judged
    else:
        yield name, events.count_received(monitor)
