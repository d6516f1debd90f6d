"""The event log of a real run, which is sorted when the run ends.

Reports from processes arrive out of order, so each entry carries the time of its event.  The final order is by time and then by arrival.
Until then, entries are identified by arrival number.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from ..properties.history import Event, Incident, Observe, Value
from ..sim.recording.payload import UnfitValueError
from ..sim.recording.trace import TraceEvent
from .control_channel import UNFIT_VALUE, HostEvent, Key

__all__ = ["RealEventLog"]

_TRACED_ONLY = ("send", "deliver", "drop")


class _Entry(msgspec.Struct, frozen=True):
    time: float
    number: int
    kind: str
    host: str | None
    detail: Mapping[str, Value]
    cause: int | Key | None
    event: Event | None


class RealEventLog:
    """The event log of one run.  Times count from `began`, a reading of the monotonic clock."""

    def __init__(self) -> None:
        self.began = 0.0
        self._earliest = 0.0
        self._entries: list[_Entry] = []
        self._keys: dict[Key, int] = {}

    def write(
        self,
        time: float,
        kind: str,
        host: str | None,
        detail: Mapping[str, Value],
        cause: int | Key | None = None,
        event: Event | None = None,
    ) -> int:
        """Append an entry and return its arrival number.  `time` is in seconds since the run began.

        Without an `event`, the entry becomes an `Incident`.  Sends, deliveries and drops appear only in the trace.
        """
        number = len(self._entries) + 1
        if event is None and kind not in _TRACED_ONLY:
            event = Incident(0, 0.0, kind, host, detail)
        self._entries.append(_Entry(max(time, self._earliest), number, kind, host, detail, cause, event))
        return number

    def move_origin(self, seconds: float) -> None:
        """Move time 0 forward, so that the entries so far have negative times."""
        self.began += seconds
        self._earliest -= seconds
        for place, entry in enumerate(self._entries):
            detail: dict[str, Any] = dict(entry.detail)
            if entry.kind == "deliver":
                detail["sent"] -= seconds
            self._entries[place] = msgspec.structs.replace(entry, time=entry.time - seconds, detail=detail)

    def amend(self, number: int, more: Mapping[str, Value]) -> None:
        """Add details to the trace entry with this arrival number.  The event that properties see is unchanged."""
        entry = self._entries[number - 1]
        self._entries[number - 1] = msgspec.structs.replace(entry, detail={**entry.detail, **more})

    def append_host_event(self, host: str, incarnation: int, happening: HostEvent) -> None:
        """Append an event that a host reported.  Raise `UnfitValueError` if the host had an object that is not a value."""
        if happening.kind == UNFIT_VALUE:
            raise UnfitValueError(happening.detail["message"])
        time = happening.time - self.began
        detail = happening.detail
        event = Observe(0, 0.0, host, incarnation, detail) if happening.kind == "observe" else None
        if happening.kind == "deliver":
            sent: Any = detail["sent"]
            detail = {**detail, "sent": max(sent - self.began, self._earliest)}
        number = self.write(time, happening.kind, host, detail, happening.cause, event)
        if happening.key is not None:
            self._keys[happening.key] = number

    def count_by_kind(self) -> dict[str, int]:
        """Return the number of entries of each kind."""
        found: dict[str, int] = {}
        for entry in self._entries:
            found[entry.kind] = found.get(entry.kind, 0) + 1
        return found

    def sort_events(self) -> tuple[tuple[Event, ...], tuple[TraceEvent, ...], dict[int, int]]:
        """Return the sorted events for properties, the full trace, and a map from arrival number to final index."""
        entries = sorted(self._entries, key=lambda entry: (entry.time, entry.number))
        indices = {entry.number: index for index, entry in enumerate(entries, 1)}
        events, trace = [], []
        for index, entry in enumerate(entries, 1):
            if entry.event is not None:
                events.append(msgspec.structs.replace(entry.event, index=index, time=entry.time))
            cause = self._keys.get(entry.cause) if isinstance(entry.cause, tuple) else entry.cause
            trace.append(TraceEvent(index, entry.time, entry.kind, entry.host, indices.get(cause or 0), entry.detail))
        return tuple(events), tuple(trace), indices
