"""The event log of a world: its history, trace and digest.

Every event has a position in one sequence, its **global index**.  There are three views of that sequence:

- The history holds the events that properties need.  Monitors see each one at once, so a run stops at the first violation.
- The trace is optional and holds every event with its cause.
- The digest is a hash of the events.

Indices do not depend on tracing, so an index from an untraced run names the same event in a traced replay.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Protocol
from zlib import crc32

import msgspec

from ...properties._support.interruption import Interrupted
from ...properties.history import EVENTS, Event, Incident, Observe, Value
from ...properties.values import CopyError
from ...properties.verdict import Monitor, Property, Verdict, kinds_of, observations_of
from ..base.doubts import Doubt, Severity
from .aliases import Aliases
from .certificates import CertificateDates
from .digest import Digest, Tag, encode_detail
from .key_watch import KeyWatch
from .monitoring import InterruptedMonitor, PropertyError, start_monitor, validate_feed_result, wrap_monitor_error
from .outcomes import LogLine
from .payload import capture_observed, describe_unfit
from .plaintext import Plaintext
from .trace import TraceEvent

__all__ = ["Chronicle", "EventLog"]


_NOT_HASHED = ("message", "traceback", "frames", "where", "output", "printed_errors", "advice", "loss")
"""The details of incidents that the digest omits.  Crash texts contain paths and addresses that vary, and `loss` repeats `kept`."""

_BYTES_PER_WORK = 200
"""The bytes that cost about as much to build, check and encode as one event costs to simulate."""


class _Host(Protocol):
    name: str
    index: int
    incarnation: int
    disk_operations: int
    hits: dict[str, int]


class _World(Protocol):
    now: float
    running: Any
    stopped: bool


class EventLog:
    """The history, trace and digest of one world, and the monitors that check the history."""

    __slots__ = (
        *("__dict__", "_observers_by_names", "_watchers", "_watching", "digest", "failed", "history", "index", "monitors", "note"),
        *("trace", "verdict", "world", "written"),
    )
    """Attributes that every event reads are slots, for speed."""

    def __init__(self, world: _World, *, trace: bool, repeatable: bool = True) -> None:
        self.world = world
        self._escapes: set[tuple[str, int, str]] = set()
        self.index = 0
        self.trace: list[TraceEvent] | None = [] if trace else None
        self.probe_trace: list[TraceEvent] | None = None
        self.history: list[Event] = []
        self.rejections: dict[int, Exception] | None = None
        """Copies of the exceptions that rejected calls have raised, by the calls' ids, if a `Cluster` needs them."""
        self.logs: list[LogLine] = []
        self.written = b""
        """The data of the latest operation on a simulated disk, for observers."""
        self.disk_bytes = 0
        self.repeatable = repeatable
        """See `Schedule.repeatable`."""
        self.plaintext = Plaintext()
        self.unhashed: list[int] = []
        """The indices of the log lines.  The digest names a send by its index without them, because some are logged once per process."""
        self._unhashed_folders: tuple[str, ...] = ()
        self._aliases: Aliases | None = None
        self.conditions: dict[str, bool] = {}
        """For each name given to `host.sometimes`, whether its condition has held."""
        self.properties: list[Property] = []
        self.monitors: list[Monitor] = []
        """The monitors of `properties`, in the same order.  An extra monitor without a property is reported by its class name."""
        self._watching: list[Monitor] = []
        self._watchers: dict[type[Event], list[tuple[int, Monitor]]] = {kind: [] for kind in EVENTS}
        self._observers_by_names: dict[tuple[str, ...], list[tuple[int, Monitor]]] = {}
        """A cache of the monitors that are interested in an observation, by the observed names."""
        self.verdict: Verdict | None = None
        self.violated: Monitor | None = None
        self.inconclusive: Verdict | None = None
        """The `unknown` verdict of a run that could not continue."""
        self.doubts: dict[str, Doubt] = {}
        self.seeded_keys = KeyWatch()
        self.certificates = CertificateDates()
        self.digest = Digest()
        self.note = self.digest.note
        self.failed: Exception | None = None
        self.looks: Counter[int] = Counter()
        """For each monitor's position, how many samples of the check timeout found that monitor running."""

    def keep_rejections(self) -> None:
        """Fill `rejections` from now on."""
        if self.rejections is None:
            self.rejections = {}

    @property
    def work(self) -> int:
        """A repeatable measure of the run's cost so far: its events and wake-ups, and the size of its payloads and disk operations."""
        return self.digest.length + (self.digest.size + self.disk_bytes) // _BYTES_PER_WORK

    def start_monitors(self, properties: list[Property]) -> None:
        """Check all further events against `properties`."""
        self.properties = properties
        self.monitors = [start_monitor(prop) for prop in properties]

    def add_doubt(self, doubt: Doubt) -> None:
        """Keep the first doubt of each code for the record, unless it is only advice.  Doubts do not enter the digest."""
        if self.doubts.setdefault(doubt.code, doubt).severity is Severity.ADVICE:
            self.doubts[doubt.code] = doubt

    def trace_to(self, trace: list[TraceEvent]) -> None:
        """Copy the trace so far to `trace`, and call its `append` with each further event."""
        trace.extend(self.trace or ())
        self.trace = trace

    def trace_probes_to(self, trace: list[TraceEvent]) -> None:
        """Append the events of the recovery probes to `trace`.  They come after the record, whose trace lacks them."""
        self.probe_trace = trace

    def record(self, event: Event, left: Sequence[tuple[int, Monitor]] | None = None) -> None:
        """Append an event to the history and feed it to the monitors until one reports a violation.

        If `left` is given, the event is already in the history, and only those monitors are fed.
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
        # Clear `running`, so that a monitor's CPU time and output are not attributed to the running host.
        world = self.world
        running, world.running = world.running, None
        try:
            for place, monitor in left:
                verdict = monitor.feed(event)
                if verdict is not None:
                    prop = self._property_at(place)
                    self.verdict, self.violated = validate_feed_result(prop, monitor, verdict, event), monitor
                    world.stopped = True
                    return
        except PropertyError as error:
            world.running = running
            self.fail(error)
        except Interrupted as stop:
            stop.heard = True
            world.running = running
            self.monitors[place] = InterruptedMonitor(self._property_at(place), monitor, str(stop))
            self.record(event, [later for later in left if later[0] > place])
        except Exception as error:  # noqa: BLE001  # a property is user code
            world.running = running
            wrapped = wrap_monitor_error(self._property_at(place), monitor, error, event)
            wrapped.__cause__ = error
            self.fail(wrapped)
        finally:
            world.running = running

    def _sort_monitors(self) -> None:
        """Index the monitors by the event types that they handle."""
        self._watching = [*self.monitors]
        kinds = [kinds_of(monitor) for monitor in self._watching]
        self._watchers = {kind: [(place, self._watching[place]) for place, seen in enumerate(kinds) if kind in seen] for kind in EVENTS}
        self._observers_by_names = {}

    def _observers(self, event: Observe) -> list[tuple[int, Monitor]]:
        """Return the monitors that are interested in any name in this observation."""
        names = tuple(event.values)
        found = self._observers_by_names.get(names)
        if found is None:
            looks_at = [(place, monitor, observations_of(monitor)) for place, monitor in self._watchers[Observe]]
            found = [(place, monitor) for place, monitor, wanted in looks_at if wanted is None or not wanted.isdisjoint(names)]
            self._observers_by_names[names] = found
        return found

    def _property_at(self, place: int) -> Property | None:
        """Return the property of the monitor at `place`, or None if it has none."""
        return self.properties[place] if place < len(self.properties) else None

    def fail(self, error: Exception) -> None:
        """End the run because a fault or a property raised `error`.

        Outside a slice, raise the error at once.  Inside a slice, store it for the world to raise afterwards, so that the running program
        neither sees it nor is blamed for it.
        """
        self.world.stopped = True
        if self.world.running is None:
            raise error
        self.failed = self.failed or error

    def give_up(self, verdict: Verdict) -> None:
        """End the run with an `unknown` verdict, because the simulation cannot continue."""
        self.world.stopped = True
        self.inconclusive = self.inconclusive or verdict

    def next_index(self) -> int:
        """Allocate and return the next global index."""
        self.index += 1
        return self.index

    def traced(self, index: int, kind: str, host: str | None, cause: int | None, detail: Mapping[str, Value]) -> None:
        """Append an event to the trace.  Tracing must be on."""
        assert self.trace is not None
        self.trace.append(TraceEvent(index, self.world.now, kind, host, cause, detail))

    def amend(self, index: int, more: Mapping[str, Value]) -> None:
        """Add details to an earlier trace event, such as the outcome of a fault."""
        if self.trace is None:  # the recovery probes are not traced, but connections from the run continue in them
            return
        for place in range(len(self.trace) - 1, -1, -1):
            event = self.trace[place]
            if event.index <= index:
                if event.index == index:
                    self.trace[place] = msgspec.structs.replace(event, detail={**event.detail, **more})
                return

    def emit(self, kind: str, host: str | None, cause: int | None, detail: Mapping[str, Value]) -> int:
        """Record an incident and return its index."""
        index = self.next_index()
        shown = {key: value for key, value in detail.items() if key not in _NOT_HASHED}
        self.note((Tag.INCIDENT, self.world.now, kind, host, encode_detail(shown)))
        if self.trace is not None:
            self.traced(index, kind, host, cause, detail)
        self.record(Incident(index, self.world.now, kind, host, detail))
        return index

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Value) -> int:
        """Record an incident of one host, or of the whole run if `host` is None.  Return its index."""
        return self.emit(kind, host, cause, detail)

    def escaped(self, machine: _Host, what: str, where: str) -> None:
        """Record that a program reached the real system through the call `what`, once per incarnation and source line."""
        place = machine.name, machine.incarnation, where
        if place not in self._escapes:
            self._escapes.add(place)
            self.emit("escape", machine.name, None, {"what": what, "where": where})

    def observed(self, machine: _Host, values: dict[str, Value]) -> Mapping[str, Value]:
        """Record the values that a host passed to `host.observe`, and return their snapshots."""
        try:
            values, code = capture_observed(values)
        except CopyError as error:
            self.fail(describe_unfit(f"{machine.name} observes", values, error))
            return {}
        index = self.next_index()
        self.note((Tag.OBSERVE, self.world.now, machine.index, code))
        if self.trace is not None:
            self.traced(index, "observe", machine.name, None, values)
        self.record(Observe(index, self.world.now, machine.name, machine.incarnation, values))
        return values

    def ignore_contents(self, folder: str) -> None:
        """Keep the data that is written below `folder` out of the digest.  The operations themselves stay in it."""
        self._unhashed_folders += (f"{folder.strip('/')}/",)

    def use_aliases(self, aliases: Aliases) -> None:
        """Record the further disk operations with fixed names."""
        self._aliases = aliases

    def disk_operation(self, machine: _Host, operation: str, path: str, size: int, offset: int, checksum: int, failed: str) -> None:
        """Record a disk operation.  `failed` is its errno name, or "" if it succeeded."""
        self.index = index = self.index + 1
        self.disk_bytes += size
        if self._aliases is not None:
            path = self._aliases.convert_path(path)
            if (data := self._aliases.convert_data(self.written)) != self.written:
                size, checksum = len(data), crc32(data)
        if path.startswith(self._unhashed_folders):
            checksum = 0
        self.note((Tag.DISK, self.world.now, machine.index, f"{operation} {failed}" if failed else operation, path, size, offset, checksum))
        if self.trace is not None:
            detail: dict[str, Value] = {"operation": operation, "path": path, "size": size, "boundary": machine.disk_operations}
            if failed:
                detail["failed"] = failed
            self.traced(index, "disk", machine.name, None, detail)

    def last_checksum(self) -> int:
        """Return the CRC-32 of the data of the disk operation that is being traced.  Only the digest records it."""
        kind, *_, checksum = self.digest.entries[-1]
        assert kind == Tag.DISK
        assert isinstance(checksum, int)
        return checksum

    def passed_killpoint(self, machine: _Host, name: str) -> None:
        """Record that a host reached a kill point."""
        index = self.next_index()
        self.note((Tag.KILLPOINT, self.world.now, machine.index, name))
        if self.trace is not None:
            self.traced(index, "killpoint", machine.name, None, {"name": name, "ordinal": machine.hits[name]})

    def log(self, level: str, text: str) -> None:
        """Record a line that the running host printed or logged."""
        running = self.world.running
        if running is not None and running.alive:
            index = self.next_index()
            self.logs.append(LogLine(index, self.world.now, running.name, level, text))
            if self.repeatable:
                self.unhashed.append(index)
            if self.trace is not None:
                self.traced(index, "log", running.name, None, {"level": level, "message": text})


class Chronicle(EventLog):
    """An event log that stands alone: it keeps `now`, `running` and `stopped` itself."""

    def __init__(self, *, trace: bool) -> None:
        self.now = 0.0
        self.running: _Host | None = None
        self.stopped = False
        super().__init__(self, trace=trace)
