"""Find the source lines of trace events.  One more run collects them on demand, so that no other run pays for walking stacks."""

import warnings
from functools import cached_property

from msgspec.structs import astuple

from ..sim.base.run_options import UNPROBED
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.engines.stacks import running_stack
from ..sim.record import Record
from ..sim.recording.trace import TraceEvent
from ..sim.rerun import Observer, describe_mismatch, rerun
from ..sim.scenario import Scenario
from ..sim.world import World
lazy from ..report.failures.story import SourceLine

__all__ = ["NOT_REPEATED", "RunEvent", "attach_sources"]

NOT_REPEATED = "did not repeat: the scenario's code has changed, or it is not deterministic (see `killpoint determinism`)"


class RunEvent(TraceEvent, frozen=True, dict=True):
    """An event of `Run.trace`.  It equals the `TraceEvent` with the same fields."""

    @property
    def stack(self) -> tuple[SourceLine, ...]:
        """The frames of the program that caused the event, innermost first.  The first access in a trace reruns the schedule."""
        finder: _StackFinder | None = self.__dict__.get("finder")
        return () if finder is None else finder.stacks.get(self.index, ())

    @property
    def source(self) -> SourceLine | None:
        """The innermost frame of `stack`.  None for the simulator's own events, such as deliveries, and for process hosts."""
        return next(iter(self.stack), None)

    def __eq__(self, other: object) -> bool:
        return astuple(self) == astuple(other) if isinstance(other, TraceEvent) else NotImplemented

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = TraceEvent.__hash__


class _StackFinder(Observer):
    def __init__(self, record: Record, scenario: type[Scenario]) -> None:
        self._record = record
        self._scenario = scenario
        self._found: dict[int, tuple[SourceLine, ...]] = {}

    @cached_property
    def stacks(self) -> dict[int, tuple[SourceLine, ...]]:
        with ignoring_breakpoints():
            repeated = rerun(self._record.schedule, self._scenario, self, UNPROBED)
        if repeated.digest != self._record.digest:
            warnings.warn(
                f"events have no source lines, because the run {describe_mismatch(repeated, NOT_REPEATED)}", RuntimeWarning, stacklevel=1
            )
            return {}
        return self._found

    def event(self, world: World, event: TraceEvent) -> None:
        if world.running is None or world.running.name != event.host:
            return
        if stack := running_stack():
            places = [(entry.frame.f_code, entry.line) for entry in reversed(stack.entries)]
            self._found[event.index] = tuple(SourceLine(code.co_filename, line, code.co_name) for code, line in places)


def attach_sources(record: Record, scenario: type[Scenario]) -> list[RunEvent]:
    """Return the events of a traced run, able to look up their source lines."""
    finder = _StackFinder(record, scenario)
    events = [RunEvent(*astuple(event)) for event in record.trace or ()]
    for event in events:
        event.__dict__["finder"] = finder  # a field would be printed and serialized
    return events
