"""Add the details that only a traced run has to a record that will be displayed.  Tracing is too slow during exploration."""

from collections import defaultdict

from msgspec.structs import replace

from ...properties.history import Complete, Incident, Operation
from ...properties.verdict import Verdict
from ...sim.base.frame_lines import replace_lines
from ...sim.base.frames import is_installed, name_source
from ...sim.engines.stacks import TaskStack, running_stack, task_stacks
from ...sim.machine import ProcessHostEngine
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ...sim.rerun import Observer, look_before
from ...sim.scenario import Scenario
from ...sim.schedule import Call
from ...sim.workload.awaited import Awaited
from ...sim.workload.stuck import is_answered
from ...sim.world import World
from .recording import observe_run

__all__ = ["annotate_run", "find_end", "find_hung_call"]

_KILLS = ("kill", "power-loss")


def annotate_run(record: Record, scenario: type[Scenario]) -> Record:
    """Return a copy of `record` with its trace, the hosts that each call contacted, the lines of each kill and the stack of a hung call.

    `scenario` is the class without the mutant.  The record is returned unchanged if a report would show nothing more, or if the second
    run differs from the first.  Cost: at most one run.
    """
    if record.error_replies:
        record = replace(record, verdicts=tuple(_add_error_reply(verdict, record) for verdict in record.verdicts))
    schedule = record.schedule
    kind = scenario.mutant(schedule.mutant).fitted(schedule.settings)
    has_kills = any(isinstance(event, Incident) and event.kind in _KILLS for event in record.history)
    has_kills |= any(strike.struck and strike.fault == "kill-child" for strike in record.strikes)
    hung = find_hung_call(record)
    has_choice = len(kind.hosts) + len(kind.spares) > 1 and any(isinstance(action, Call) for action in schedule.actions)
    has_servers = any(hasattr(program, "wire_protocol") for _, program in kind._kp_list_programs())
    if not has_kills and hung is None and (record.trace is not None or not (has_choice or has_servers)):
        return record
    observer = _StackObserver(hung)
    again = observe_run(schedule, scenario, observer)
    if again is None or again.digest != record.digest:
        return record
    strikes = tuple(replace(strike, sites=observer.sites[strike.index]) for strike in record.strikes)
    if hung is not None:
        record = replace(record, verdicts=tuple(_add_call_stack(each, hung, observer.call_stack) for each in record.verdicts))
    return replace(record, trace=record.trace or again.trace, asked=again.asked, strikes=strikes)


def find_hung_call(record: Record) -> Operation | None:
    """Return the first call that a verdict blames for making no progress or getting no service, unless it ended at once."""
    calls = (call for verdict in record.verdicts for call in record.history.operations if _blames(verdict, call))
    return next((call for call in calls if call.completed_at != call.invoked_at), None)


def find_end(record: Record, call: Operation) -> int:
    """Return the event at which a call ended with any outcome, or the number of the run's events if it did not."""
    ends = (event.index for event in record.history if isinstance(event, Complete) and event.operation == call.id)
    return next(ends, record.statistics.events)


def _add_call_stack(verdict: Verdict, call: Operation, stack: list[str]) -> Verdict:
    """Put `stack` directly below the call in the evidence of a verdict that blames it.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or not _blames(verdict, call):
        return verdict
    return replace(verdict, evidence=replace_lines(evidence, (*evidence.lines[:1], *stack, *evidence.lines[1:])))


def _add_error_reply(verdict: Verdict, record: Record) -> Verdict:
    """Add the last HTTP error among the calls that a verdict names."""
    evidence = verdict.evidence
    if evidence is None:
        return verdict
    for call in reversed(record.history.operations):
        reply = record.error_replies.get(call.id)
        if call.id in evidence.operations and reply is not None and reply.body:
            line = reply.describe(call.function)
            return verdict if line in evidence.lines else replace(verdict, evidence=replace_lines(evidence, (*evidence.lines, line)))
    return verdict


def _blames(verdict: Verdict, call: Operation) -> bool:
    evidence = verdict.evidence
    if evidence is None or call.id not in evidence.operations[:1]:
        return False
    is_unserved = evidence.category == "stall" and verdict.name != "NoHang"  # a hang already has the stacks of its probes
    return is_unserved or evidence.category in ("no-progress", "in-flight")


class _StackObserver(Observer):
    """Collects the lines of each killed host, by the index of the event that caused the kill, and the stack of the call `hung`."""

    def __init__(self, hung: Operation | None) -> None:
        self.sites: defaultdict[int | None, dict[str, tuple[str, ...]]] = defaultdict(dict)
        self.call_stack: list[str] = []
        self._hung = hung
        self._client = ""
        self._awaited: Awaited | None = None
        self._engines: dict[ProcessHostEngine, str] = {}

    def event(self, world: World, event: TraceEvent) -> None:
        hung = self._hung
        if hung is not None and event.index == hung.invoked:
            self._client, self._awaited = str(event.host), Awaited(world)
            if hung.completed_at is not None:
                look_before(world, hung.completed_at, self._keep_call_stack)  # the timeout unwinds the stack
        elif hung is not None and event.kind == "complete" and event.cause == hung.invoked:
            if is_answered(world.machines[self._client], hung.invoked_at):
                self.call_stack = []
        elif event.kind == "strike":
            self._engines |= {machine.processes: name for name, machine in world.machines.items() if machine.processes is not None}
        elif event.kind in _KILLS:
            self._keep_sites(world, event)

    def end(self, world: World) -> None:
        if self._hung is not None and self._hung.completed_at is None:
            self._keep_call_stack(world)
        for engine, host in self._engines.items():
            for strike, lines in engine.kill_sites.items():
                self.sites[strike][host] = lines

    def _keep_call_stack(self, world: World) -> None:
        if self._hung is not None and self._awaited is not None:
            self.call_stack = self._awaited.describe_call(world.machines[self._client], self._hung)

    def _keep_sites(self, world: World, event: TraceEvent) -> None:
        machine = world.machines[str(event.host)]
        if machine.processes is not None:  # their frames are in other processes, and the running stack is the simulator's
            return
        running = running_stack() if world.running is machine else None
        # The newest task comes first, because a request's handler is younger than the loops that run all the time.
        lines = _locate([running] if running else task_stacks(machine)[::-1])
        if lines:
            self.sites[event.cause][machine.name] = lines


def _locate(stacks: list[TaskStack]) -> tuple[str, ...]:
    """Return the innermost line of the user's own code in each stack.  If no stack has one, return lines of installed packages."""
    own = [[entry for entry in stack.entries if not is_installed(entry.frame.f_code.co_filename)] for stack in stacks]
    innermost = [entries[-1] for entries in own if entries] or [stack.entries[-1] for stack in stacks]
    places = ((entry.frame.f_code, entry.line) for entry in innermost)
    return tuple(dict.fromkeys(f"{name_source(code.co_filename)}:{line} in {code.co_name}" for code, line in places))
