"""Recognize a system that answers at first and then stops for good, although nothing went wrong around it.

Unanswered calls alone prove nothing.  The system may be slow, or a call may wait for another one, as `acquire` waits for `release`.  So
after a run without faults or lost messages whose last calls got no answer, the session **probes** the system: all clients call each
operation, in rounds with growing waits between them.  Only if no probe is ever answered does the run fail.

Probes come after the verdicts.  They are not part of the history, the trace or the digest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from ...properties.history import INFO, Complete, Event, History, Invoke, Operation, Value
from ...properties.verdict import Evidence, Status, Verdict
from ..scenario import OperationSpec, Unique
from ..schedule import Action, Call
from .stuck import CycleWatch, describe_waits, report_busy, report_stuck
from .unique_values import count_unused, find_unique

if TYPE_CHECKING:
    from ..world import World

__all__ = ["CycleWatch", "Prober", "add_waits", "describe_waits", "find_silence", "report_busy", "report_stuck"]

_WAITS = (0.0, 2.0, 8.0, 20.0, 90.0, 480.0)
"""The virtual seconds before each round of probes."""

_ENOUGH_SECONDS, _ENOUGH_EVENTS = 30.0, 20_000
"""Probing ends early once it has taken both this many virtual seconds and this many events.  Waiting for an idle system costs nothing."""


class Silence(NamedTuple):
    """The last call that the system answered, and the calls that ended after it, none of which got an answer."""

    answered: Operation
    unanswered: Sequence[Operation]

    def report(self, seconds: float, hosts: Sequence[str], waits: Sequence[str]) -> Verdict:
        """Return the verdict after `seconds` of virtual time in which no probe was answered."""
        first = self.unanswered[0]
        reason = f"the system stopped answering after {self.answered.completed_at:.3f} s, in a run without faults or lost messages"
        probed = f"no operation was answered in another {seconds:.0f} virtual seconds; if that is by design, set `check_hangs = False`"
        evidence = Evidence("hang", (probed, *waits), (self.answered.id, first.id), (first.invoked,), tuple(hosts))
        return Verdict("NoHang", Status.INVALID, reason, evidence)


def _is_local(operation: Operation) -> bool:
    """Return True if an operation took no time, so that it cannot have heard from another host."""
    return operation.completed_at == operation.invoked_at


def find_silence(history: History) -> Silence | None:
    """Return the unanswered calls at the end of a history in which an earlier call succeeded, or None."""
    remote = [operation for operation in history.operations if not _is_local(operation)]
    if not any(operation.ok for operation in remote):
        return None
    definite = [operation for operation in remote if operation.outcome is not INFO]
    answered = max(definite, key=lambda operation: operation.completed or 0)
    assert answered.completed is not None
    later = [operation for operation in remote if operation.completed is None or operation.completed > answered.completed]
    if not later:
        return None
    return Silence(answered, later)


def _has_answer(events: Iterable[Event]) -> bool:
    """Return True if the events hold a call that another host has answered."""
    invoked: dict[int, float] = {}
    for event in events:
        if isinstance(event, Invoke):
            invoked[event.operation] = event.time
        elif isinstance(event, Complete) and event.outcome is not INFO and invoked.get(event.operation) != event.time:
            return True
    return False


def _list_probes(
    operations: Mapping[str, OperationSpec], actions: Sequence[Action], silence: Silence
) -> list[tuple[str, Mapping[str, Value]]] | None:
    """Return the name and arguments of each probe, or None if the arguments of some operation are unknown.

    An operation is called as in its last call.  The last answered call is repeated too.  The caller replaces `unique` arguments.
    """
    calls = [action for action in actions if isinstance(action, Call)]
    latest = {call.operation: call.arguments for call in calls}
    probes: list[tuple[str, Mapping[str, Value]]] = []
    for name, spec in operations.items():
        if spec.weight <= 0 and not spec.final and name not in latest:
            continue
        arguments = latest.get(name) or _choose_arguments(spec)
        if arguments is None:
            return None
        probes.append((name, arguments))
    answered = silence.answered.function, silence.answered.invoked_at
    repeated = [(call.operation, call.arguments) for call in calls if (call.operation, call.at) == answered]
    return [*repeated, *probes]


def _choose_arguments(spec: OperationSpec) -> dict[str, Value] | None:
    """Return the first choice for each argument, or None if one comes from a Hypothesis strategy."""
    arguments: dict[str, Value] = {}
    for name, choices in spec.arguments.items():
        if isinstance(choices, Unique):
            arguments[name] = 0
        elif isinstance(choices, Sequence):
            arguments[name] = choices[0]
        else:
            return None
    return arguments


class Prober:
    """Calls every operation after a run, to see whether the system still answers.

    Args:
        world: The world of a run that has its verdicts.
        operations: The scenario's operations.
        actions: The actions of the run.
        call: Starts an operation.  It returns False if the client is not idle.
        is_busy: Returns True while any client waits for an operation.
    """

    def __init__(
        self,
        world: World,
        operations: Mapping[str, OperationSpec],
        actions: Sequence[Action],
        call: Callable[[Call], bool],
        is_busy: Callable[[], bool],
    ) -> None:
        self._world = world
        self._operations = operations
        self._actions = actions
        self._call = call
        self._is_busy = is_busy
        self._unused = count_unused(operations, actions)

    def check(self, silence: Silence) -> Verdict | None:
        """Return an invalid verdict if no probe is ever answered.  The world cannot be stepped as part of its run afterwards."""
        probes = _list_probes(self._operations, self._actions, silence)
        if probes is None:
            return None
        world, log = self._world, self._world.event_log
        # Describe the stacks now, because probes add waiting threads of their own.
        waits = describe_waits(world.machines.values())
        ended, history = world.now, log.history
        log.history, log.monitors, log.trace = [], [], None
        try:
            with world.drive:
                is_silent = self._stays_silent(probes)
            seconds = world.now - ended
        finally:
            world.now, log.history = ended, history
        return silence.report(seconds, world.system, waits) if is_silent else None

    def _stays_silent(self, probes: Sequence[tuple[str, Mapping[str, Value]]]) -> bool:
        world, log = self._world, self._world.event_log
        began, first_event = world.now, log.index
        for wait in _WAITS:
            if world.now - began >= _ENOUGH_SECONDS and log.index - first_event >= _ENOUGH_EVENTS:
                break
            world.advance(wait)
            for name, arguments in probes:
                is_called = self._probe(self._operations[name], arguments)
                if not is_called or world.stopped or _has_answer(log.history):
                    return False
        return True

    def _probe(self, spec: OperationSpec, arguments: Mapping[str, Value]) -> bool:
        """Call an operation on all clients at once, as a barrier needs, and wait for the outcomes.  Return False if none was idle."""
        world = self._world
        started = 0
        for client in (machine for machine in world.machines.values() if machine.role == "client"):
            fresh = {name: description.make_value(next(self._unused)) for name, description in find_unique(spec).items()}
            started += self._call(Call(world.now, client.name, spec.name, {**arguments, **fresh}))
        world.run_until(lambda: not self._is_busy(), within=spec.timeout + 1.0)
        return started > 0


def add_waits(verdict: Verdict, waits: Sequence[str]) -> Verdict:
    """Add the stacks of the hosts to the evidence of a call that made no progress.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or not ("no-progress:" in evidence.kind or evidence.kind.endswith("in-flight")):
        return verdict
    return replace(verdict, evidence=replace(evidence, lines=(*evidence.lines, *waits)))
