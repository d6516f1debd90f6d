"""Signs: conditions that detect a degraded mode, or its end, in the record of a run.

`observes` matches values that hosts report with `host.observe`.  `ends` matches the outcomes of client calls.  If a sign does not match,
the drill fails and reports what happened instead.  A custom sign is a class with the methods `find` and `instead`.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Protocol, runtime_checkable

import msgspec

from ...properties.history import Complete, Event, Incident, Observe, Operation, Outcome, Value, render
from ...sim.record import Record

__all__ = ["Ends", "Observes", "Scene", "Sighting", "Sign", "ends", "observes"]

HOST_SELECTORS = ("others", "struck", "any")


class Sighting(msgspec.Struct, frozen=True):
    """A match of a sign: the index of the event, its time in seconds, and a description."""

    index: int
    time: float
    text: str


class Scene(msgspec.Struct, frozen=True):
    """The part of a run that a sign examines.

    Attributes:
        record: The whole run.
        since: Only events with a greater index belong to the scene.
        struck: The hosts that the fault hit.
        system: All hosts of the system.
    """

    record: Record
    since: int
    struck: tuple[str, ...]
    system: tuple[str, ...]
    ends: Mapping[int, int]
    """The index of each call's completion event, by operation id.  A call that timed out has one too."""

    @classmethod
    def of(cls, record: Record, since: int, struck: tuple[str, ...], system: tuple[str, ...]) -> Scene:
        """Return the scene that begins after the event with index `since`."""
        return cls(record, since, struck, system, {event.operation: event.index for event in record.history if isinstance(event, Complete)})

    @property
    def events(self) -> Iterator[Event]:
        """The events after `since`, in order."""
        return (event for event in self.record.history if event.index > self.since)

    @property
    def operations(self) -> Iterator[Operation]:
        """The client calls that completed after `since`, in order of completion."""
        later = [operation for operation in self.record.history.client_calls if self.ends.get(operation.id, 0) > self.since]
        return iter(sorted(later, key=lambda operation: self.ends[operation.id]))

    def later(self, since: int) -> Scene:
        """Return a copy of this scene that begins after the event with index `since`."""
        return msgspec.structs.replace(self, since=since)


@runtime_checkable
class Sign(Protocol):
    """A condition that a drill looks for in a run."""

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first match in the scene, or None."""
        ...

    def instead(self, scene: Scene) -> str:
        """Describe what happened when there was no match, as a phrase such as `n2 said role='follower'`."""
        ...


class Observes(msgspec.Struct, frozen=True):
    """A sign that matches when a host reports certain values.  See `observes`."""

    values: Mapping[str, Value]
    by: str = "any"

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first observation after which a selected host has all of `values`, or None."""
        said: dict[str, dict[str, Value]] = {}
        for event in scene.record.history:
            if isinstance(event, Incident) and event.kind in ("start", "restart") and event.host is not None:
                said[event.host] = {}
            if not isinstance(event, Observe):
                continue
            known = said.setdefault(event.host, {})
            known.update(event.values)
            news = self.values.keys() & event.values.keys()
            if event.index > scene.since and news and self._selects(event.host, scene) and self.values.items() <= known.items():
                return Sighting(event.index, event.time, f"{event.host} says {_format_values(self.values)}")
        return None

    def _selects(self, host: str, scene: Scene) -> bool:
        return host in scene.system and (self.by == "any" or (host in scene.struck) is (self.by == "struck"))

    def instead(self, scene: Scene) -> str:
        """Describe the last values that each selected host reported."""
        last: dict[str, dict[str, Value]] = {host: {} for host in scene.system if self._selects(host, scene)}
        if not last:
            return "there was no other host"
        for event in scene.events:
            if isinstance(event, Observe) and event.host in last:
                last[event.host] |= {key: event.values[key] for key in self.values if key in event.values}
        said, silent = [], []
        for host, values in last.items():
            if values:
                said.append(f"{host} said {_format_values(values)}")
            else:
                silent.append(host)
        if silent:
            said.append(f"{' '.join(silent)} said nothing of {', '.join(self.values)}")
        return "; ".join(said)


class Ends(msgspec.Struct, frozen=True):
    """A sign that matches when a client call has a certain outcome.  See `ends`."""

    function: str
    outcome: Outcome
    error: str = ""

    def find(self, scene: Scene) -> Sighting | None:
        """Return the first matching call in order of completion, or None."""
        for operation in scene.operations:
            fits = operation.function == self.function and operation.outcome is self.outcome
            if fits and self.error in (operation.error or ""):
                assert operation.completed_at is not None
                return Sighting(scene.ends[operation.id], operation.completed_at, operation.describe())
        return None

    def instead(self, scene: Scene) -> str:
        """Describe the most common outcomes of the operation's calls."""
        ends = Counter(
            f"{operation.outcome.value}{f' ({operation.error})' if operation.error else ''}"
            for operation in scene.operations
            if operation.function == self.function
        )
        summary = ", ".join(f"{count} {how}" for how, count in ends.most_common(4))
        return f"{self.function} ended: {summary}" if summary else f"{self.function} was not called"


def observes(by: str = "any", **values: Value) -> Observes:
    """Return a sign that matches when a host reports these values with `host.observe`.

    Args:
        by: The hosts to consider: `"struck"` for those that the fault hit, `"others"` for the rest, or `"any"`.
        **values: The values that one host must have reported.

    Returns:
        A sign for the `sign` or `recovery` of a `Drill`.

    Raises:
        ValueError: `by` is invalid, or no values are given.

    Example:
        >>> observes("others", role="leader")
        Observes(values={'role': 'leader'}, by='others')
    """
    if by not in HOST_SELECTORS:
        raise ValueError(f"by must be one of {', '.join(HOST_SELECTORS)}, not {by!r}")
    if not values:
        raise ValueError("observes() needs at least one value to match, such as role='leader'")
    return Observes(values, by)


def ends(function: str, outcome: str = "fail", error: str = "") -> Ends:
    """Return a sign that matches when a client call completes with this outcome.

    Args:
        function: The name of the operation.
        outcome: `"ok"`, `"fail"` or `"info"`.
        error: A string that the call's error message must contain.

    Returns:
        A sign for the `sign` or `recovery` of a `Drill`.

    Raises:
        ValueError: `outcome` is invalid.

    Example:
        >>> sign = ends("write", "fail", "read-only")
    """
    return Ends(function, Outcome(outcome), error)


def _format_values(values: Mapping[str, Value]) -> str:
    return " ".join(f"{key}={render(value)}" for key, value in values.items())
