"""Signs: how a degraded mode, or its end, is seen in the record of a run.

A drill says what it expects in words, and by which sign that shows.  `observes` looks at what hosts say of themselves, `ends` at how
clients' calls end.  If a sign is not there, the drill fails, and the sign says what was there instead.  A sign of your own is a class
with `find` and `instead`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Protocol, runtime_checkable

import msgspec

from ...properties.history import Complete, Event, Incident, Observe, Operation, Outcome, Value, render
from ...sim.record import Record

__all__ = ["Ends", "Observes", "Scene", "Sighting", "Sign", "ends", "observes"]

WHO = ("others", "struck", "any")


class Sighting(msgspec.Struct, frozen=True):
    """A sign was seen: the event's place in the order of the run, its time (seconds), and a sentence."""

    index: int
    time: float
    text: str


class Scene(msgspec.Struct, frozen=True):
    """What a sign looks at: the run from the event `since` on.  `struck` are the hosts that the failure struck, `system` all of them."""

    record: Record
    since: int
    struck: tuple[str, ...]
    system: tuple[str, ...]
    ends: Mapping[int, int]
    """With which event each call ended for its client; a call that timed out has one, too."""

    @classmethod
    def of(cls, record: Record, since: int, struck: tuple[str, ...], system: tuple[str, ...]) -> Scene:
        """The scene of a run from an event on."""
        return cls(record, since, struck, system, {event.operation: event.index for event in record.history if isinstance(event, Complete)})

    @property
    def events(self) -> Iterator[Event]:
        """What happened since, in order."""
        return (event for event in self.record.history if event.index > self.since)

    @property
    def operations(self) -> Iterator[Operation]:
        """Calls of clients that were open then, or began later, and have ended, by their ends."""
        later = [operation for operation in self.record.history.operations if self.ends.get(operation.id, 0) > self.since]
        return iter(sorted(later, key=lambda operation: self.ends[operation.id]))

    def later(self, since: int) -> Scene:
        """The same from a later event on."""
        return msgspec.structs.replace(self, since=since)


@runtime_checkable
class Sign(Protocol):
    """How something is seen in a run."""

    def find(self, scene: Scene) -> Sighting | None:
        """Where it is first seen, None if nowhere."""
        ...

    def instead(self, scene: Scene) -> str:
        """What was seen instead, as a phrase: `n2 said role='follower'`."""
        ...


class Observes(msgspec.Struct, frozen=True):
    """Some host says this of itself; see `observes`."""

    values: Mapping[str, Value]
    by: str = "any"

    def find(self, scene: Scene) -> Sighting | None:
        """The first host that says all of it."""
        said: dict[str, dict[str, Value]] = {}
        for event in scene.record.history:
            if isinstance(event, Incident) and event.kind in ("start", "restart") and event.host is not None:
                said[event.host] = {}
            if not isinstance(event, Observe):
                continue
            known = said.setdefault(event.host, {})
            known.update(event.values)
            news = self.values.keys() & event.values.keys()
            if event.index > scene.since and news and self._means(event.host, scene) and self.values.items() <= known.items():
                return Sighting(event.index, event.time, f"{event.host} says {_pairs(self.values)}")
        return None

    def _means(self, host: str, scene: Scene) -> bool:
        return host in scene.system and (self.by == "any" or (host in scene.struck) is (self.by == "struck"))

    def instead(self, scene: Scene) -> str:
        """The last words of each host that was meant."""
        last: dict[str, dict[str, Value]] = {host: {} for host in scene.system if self._means(host, scene)}
        for event in scene.events:
            if isinstance(event, Observe) and event.host in last:
                last[event.host] |= {key: event.values[key] for key in self.values if key in event.values}
        said = [f"{host} said {_pairs(values)}" for host, values in last.items() if values]
        silent = [host for host, values in last.items() if not values]
        said += [f"{' '.join(silent)} said nothing of {', '.join(self.values)}"] if silent else []
        return "; ".join(said) or "there was no other host"


class Ends(msgspec.Struct, frozen=True):
    """Some call ends like this; see `ends`."""

    function: str
    outcome: Outcome
    error: str = ""

    def find(self, scene: Scene) -> Sighting | None:
        """The first such call, by its end."""
        for operation in scene.operations:
            fits = operation.function == self.function and operation.outcome is self.outcome
            if fits and self.error in (operation.error or ""):
                assert operation.completed_at is not None
                return Sighting(scene.ends[operation.id], operation.completed_at, operation.describe())
        return None

    def instead(self, scene: Scene) -> str:
        """How the calls of this operation ended."""
        ends = Counter(
            f"{operation.outcome.value}{f' ({operation.error})' if operation.error else ''}"
            for operation in scene.operations
            if operation.function == self.function
        )
        told = ", ".join(f"{count} {how}" for how, count in ends.most_common(4))
        return f"{self.function} ended: {told}" if told else f"{self.function} was not called"


def observes(by: str = "any", **values: Value) -> Observes:
    """A host says this of itself: `observes(role="leader")`.

    `by` is who: `others` than those that the failure struck, the `struck` ones, or `any` host of the system.

    Raises:
        ValueError: `by` is something else, or there is nothing to say.
    """
    if by not in WHO:
        raise ValueError(f"by is {by!r}: it is one of {', '.join(WHO)}")
    if not values:
        raise ValueError("observes needs what a host says, for example role='leader'")
    return Observes(values, by)


def ends(function: str, outcome: str = "fail", error: str = "") -> Ends:
    """A call of an operation ends so: `ends("write", "fail", "read-only")`, where the error contains the text.

    Raises:
        ValueError: the outcome is not `ok`, `fail` or `info`.
    """
    return Ends(function, Outcome(outcome), error)


def _pairs(values: Mapping[str, Value]) -> str:
    return " ".join(f"{key}={render(value)}" for key, value in values.items())
