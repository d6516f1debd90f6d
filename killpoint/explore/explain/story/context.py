"""Hold the failing run of a story, and the facts about it that several modules need."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from math import inf

from ....properties.history import Operation
from ....report.failures.story import SourceLine
from ....report.failures.story_connections import ConnectionRow, describe_connections
from ....report.messages import Arrow, arrows
from ....report.wire import label_server_traffic
from ....sim.base.frames import is_installed
from ....sim.record import Record
from ....sim.recording.trace import TraceEvent
from ..items import Items
from ..table.events import Change, Table

__all__ = ["Context"]


@dataclass
class Context:
    """A failing run.  `trace` ends at the violation, and `named` has the events of its evidence."""

    record: Record
    trace: Sequence[TraceEvent]
    named: frozenset[int]
    items: Items
    table: Table
    """The events of its traced replay.  It is empty if there was none."""
    forgotten: Change | None = None
    """The last write of a variable whose loss in a restart causes the failure."""

    @cached_property
    def flights(self) -> list[Arrow]:
        """The messages of the trace."""
        return arrows(label_server_traffic(self.trace))

    @cached_property
    def callers(self) -> dict[int, str | None]:
        """The host of each call, by the event that invoked it."""
        return {event.index: event.host for event in self.trace if event.kind == "invoke"}

    @cached_property
    def clients(self) -> frozenset[str | None]:
        """The hosts that make calls."""
        return frozenset(self.callers.values())

    @cached_property
    def calls(self) -> list[Operation]:
        """The calls that the evidence names, or that pass one of the violation's values."""
        calls = [call for call in self.record.history.operations if call.invoked in self.callers]
        return [call for call in calls if self.named & {call.invoked, call.completed} or self.items.has_value(call.argument)]

    @cached_property
    def wrong_call(self) -> Operation | None:
        """The decisive call of the evidence."""
        evidence = self.record.failure.evidence if self.record.failure else None
        return next((call for call in self.calls if evidence and call.id in evidence.operations[-1:]), None)

    @cached_property
    def connections(self) -> list[list[ConnectionRow]]:
        """The rows of each troubled connection."""
        return list(describe_connections(self.trace))

    @cached_property
    def first_action(self) -> int:
        """The index of the first fault or call, or 0."""
        return next((event.index for event in self.trace if event.kind in ("strike", "invoke")), 0)

    def is_during(self, call: Operation, host: str, index: int) -> bool:
        """Return True if `host` was making a call at the event `index`."""
        return self.callers[call.invoked] == host and call.invoked < index < (call.completed or inf)

    def find_stack(self, index: int) -> tuple[SourceLine, ...]:
        """Return the user's own frames that caused an event, if they were recorded."""
        event = self.table.outputs.get(index) or self.table.messages.get(index)
        return tuple(line for line in (event.stack if event else ()) if not is_installed(line.file))
