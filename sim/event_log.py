"""The chronicle: what happened in a world, as it happens.

Everything has a place in one **global index**; history, trace and digest are three views of that sequence.  The history keeps what
properties need and is fed to them at once, so that a run stops at the first violation; the trace, when asked for, holds everything with
its cause; the digest is a hash of everything.  The index rises alike in all modes, so it names the same event in a light run and in the
traced replay of it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

import msgspec

from ..properties._support.interruption import Interrupted
from ..properties.history import EVENTS, Event, Incident, Observe, Value
from ..properties.verdict import Monitor, Property, Verdict, kinds_of, observations_of
from .digest import Digest, canonical
from .monitoring import PropertyError, Undecided, checked, misjudged
from .payload import encode_observed
from .record import LogLine
from .trace import TraceEvent

if TYPE_CHECKING:
    from .machine import Machine

__all__ = ["Chronicle", "EventLog"]


class _World(Protocol):
    now: float
    running: Machine | None
    stopped: bool


class EventLog:
    """The history, trace and digest of one world, and the monitors that check the history."""

    __slots__ = (
        *("__dict__", "_observers_by_names", "_watchers", "_watching", "digest", "failed", "history", "index", "monitors", "note"),
        *("trace", "verdict", "world"),
    )
    """Attributes that every event reads are slots, for speed."""

    def __init__(self, world: _World, *, trace: bool) -> None:
        self.world = world
        self._escapes: set[tuple[str, int, str, str]] = set()
        self.index = 0
        self.trace: list[TraceEvent] | None = [] if trace else None
        self.history: list[Event] = []
        self.logs: list[LogLine] = []
        self.conditions: dict[str, bool] = {}
        """For each name given to `host.sometimes`, whether its condition has held."""
        self.properties: list[Property] = []
        self.monitors: list[Monitor] = []
        """Of these properties, in their order; a monitor alone, as a notebook may add one, is known by its class."""
        self._watching: list[Monitor] = []
        self._watchers: dict[type[Event], list[tuple[int, Monitor]]] = {kind: [] for kind in EVENTS}
        self._observers_by_names: dict[tuple[str, ...], list[tuple[int, Monitor]]] = {}
        """Of those, by the names of what a host observes, who looks at any of them."""
        self.verdict: Verdict | None = None
        self.violated: Monitor | None = None
        self.digest = Digest()
        self.note = self.digest.note
        self.failed: Exception | None = None
        self.looks: Counter[int] = Counter()
        """By the place of a monitor, how often somebody who looks now and then has found it at work."""

    def record(self, event: Event, left: Sequence[tuple[int, Monitor]] | None = None) -> None:
        """Append to the history, and let the properties look at it until one says that something is violated.

        `left` are the monitors that have not seen it yet, where it stands in the history already.
        """
        if left is None:
            self.history.append(event)
            if self.verdict is not None:
                return
            if self._watching != self.monitors:
                self._sort_monitors()
            left = self._watchers[type(event)] if type(event) is not Observe else self._observers(event)
        if not left:
            return
        # The time that properties take, and what they print, is not the program's in whose slice this happens.
        world = self.world
        running, world.running = world.running, None
        try:
            for place, monitor in left:
                verdict = monitor.feed(event)
                if verdict is not None:
                    prop = self._judged_by(place)
                    self.verdict, self.violated = checked(prop, monitor, verdict, event), monitor
                    world.stopped = True
                    return
        except PropertyError as error:
            world.running = running
            self.fail(error)
        except Interrupted as stop:
            stop.heard = True
            world.running = running
            self.monitors[place] = Undecided(self._judged_by(place), monitor, str(stop))
            self.record(event, [later for later in left if later[0] > place])
        except Exception as error:  # noqa: BLE001  # of a property, which is the scenario's
            world.running = running
            wrapped = misjudged(self._judged_by(place), monitor, error, event)
            wrapped.__cause__ = error
            self.fail(wrapped)
        finally:
            world.running = running

    def _sort_monitors(self) -> None:
        """Find out who looks at what."""
        self._watching = [*self.monitors]
        kinds = [kinds_of(monitor) for monitor in self._watching]
        self._watchers = {kind: [(place, self._watching[place]) for place, seen in enumerate(kinds) if kind in seen] for kind in EVENTS}
        self._observers_by_names = {}

    def _observers(self, event: Observe) -> list[tuple[int, Monitor]]:
        """Who looks at observations of these names."""
        names = tuple(event.values)
        found = self._observers_by_names.get(names)
        if found is None:
            looks_at = [(place, monitor, observations_of(monitor)) for place, monitor in self._watchers[Observe]]
            found = [(place, monitor) for place, monitor, wanted in looks_at if wanted is None or not wanted.isdisjoint(names)]
            self._observers_by_names[names] = found
        return found

    def _judged_by(self, place: int) -> Property | None:
        """Whose monitor it is, if it is a property's."""
        return self.properties[place] if place < len(self.properties) else None

    def fail(self, error: Exception) -> None:
        """A fault or a property failed, which ends the run.

        Within a slice the program that happens to run must neither see it nor be blamed for it: it is raised after the slice.
        """
        self.world.stopped = True
        if self.world.running is None:
            raise error
        self.failed = self.failed or error

    def next_index(self) -> int:
        """The next place in the global order."""
        self.index += 1
        return self.index

    def traced(self, index: int, kind: str, host: str | None, cause: int | None, detail: Mapping[str, Value]) -> None:
        """Append to the full trace, which must be on."""
        assert self.trace is not None
        self.trace.append(TraceEvent(index, self.world.now, kind, host, cause, detail))

    def amend(self, index: int, more: Mapping[str, Value]) -> None:
        """Add to what the full trace, which must be on, says of an event: a strike stands before what it did."""
        assert self.trace is not None
        for place in range(len(self.trace) - 1, -1, -1):
            event = self.trace[place]
            if event.index <= index:
                if event.index == index:
                    self.trace[place] = msgspec.structs.replace(event, detail={**event.detail, **more})
                return

    def emit(self, kind: str, host: str | None, cause: int | None, detail: Mapping[str, Value]) -> int:
        """Record an incident."""
        index = self.next_index()
        # Texts of a crash hold paths and addresses, which differ where runs do not.
        shown = {key: value for key, value in detail.items() if key not in ("message", "traceback", "where")}
        self.note((7, self.world.now, kind, host, canonical(shown)))
        if self.trace is not None:
            self.traced(index, kind, host, cause, detail)
        self.record(Incident(index, self.world.now, kind, host, detail))
        return index

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Value) -> int:
        """Record that something happened to a host or to the whole run; returns its index."""
        return self.emit(kind, host, cause, detail)

    def escaped(self, machine: Machine, what: str, where: str) -> None:
        """A program reached the real world, by this audit event and from this line; told of once per incarnation and place."""
        place = machine.name, machine.incarnation, what, where
        if place not in self._escapes:
            self._escapes.add(place)
            self.emit("escape", machine.name, None, {"what": what, "where": where})

    def observed(self, machine: Machine, values: Mapping[str, Value]) -> None:
        """A host told something of itself."""
        code = encode_observed(values, machine.name)
        index = self.next_index()
        self.note((8, self.world.now, machine.index, code))
        if self.trace is not None:
            self.traced(index, "observe", machine.name, None, values)
        self.record(Observe(index, self.world.now, machine.name, machine.incarnation, values))

    def disk_operation(self, machine: Machine, operation: str, path: str, size: int, offset: int, checksum: int, failed: str) -> None:
        """A disk operation takes effect, or fails with an error of that name."""
        self.index = index = self.index + 1
        self.note((6, self.world.now, machine.index, f"{operation} {failed}" if failed else operation, path, size, offset, checksum))
        if self.trace is not None:
            detail: dict[str, Value] = {"operation": operation, "path": path, "size": size, "boundary": machine.disk_operations}
            if failed:
                detail["failed"] = failed
            self.traced(index, "disk", machine.name, None, detail)

    def last_checksum(self) -> int:
        """Return the CRC-32 of the data of the disk operation that is being traced.  Only the digest records it."""
        kind, *_, checksum = self.digest.entries[-1]
        assert kind == 6
        assert isinstance(checksum, int)
        return checksum

    def passed_killpoint(self, machine: Machine, name: str) -> None:
        """A host stands at a kill point."""
        index = self.next_index()
        self.note((9, self.world.now, machine.index, name))
        if self.trace is not None:
            self.traced(index, "killpoint", machine.name, None, {"name": name, "ordinal": machine.crossings[name]})

    def log(self, level: str, text: str) -> None:
        """The running host printed or logged a line."""
        running = self.world.running
        if running is not None and running.alive:
            index = self.next_index()
            self.logs.append(LogLine(index, self.world.now, running.name, level, text))
            if self.trace is not None:
                self.traced(index, "log", running.name, None, {"level": level, "message": text})


class Chronicle(EventLog):
    """An event log that stands alone: it keeps `now`, `running` and `stopped` itself."""

    def __init__(self, *, trace: bool) -> None:
        self.now = 0.0
        self.running: Machine | None = None
        self.stopped = False
        super().__init__(self, trace=trace)
