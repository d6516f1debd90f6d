"""The check `NoHang`: the system must not stop working for good.

After the other verdicts, `probes.py` calls the system's operations.  A run without faults or lost messages fails if the system answered at
first, and now answers nothing.  After faults, a run fails only if all of these hold:

1. The scenario owes recovery from those faults.
2. No call succeeds for ten minutes, or an acknowledged key stays unreadable that long.  A long run also gets its time to catch up.
3. Restarted clients fare no better, so the test's own connections are not to blame.
4. The system works in a **control run**, which has the same calls and no faults.  A shop that is sold out refuses calls in both runs.

Anything less is a doubt.  A stricter rule for single operations would fail locks, long leases and reads of keys that do not exist.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from ...properties.history import INFO, History, Incident, Operation
from ...properties.verdict import Evidence, Status, Verdict
from ..budget import impaired
from ..faults import CompromiseKey
from ..record import Doubt, Handling, Record, Severity
from ..recording.last_output import list_last_output
from ..scenario import Scenario
from ..schedule import QUORUM_SAFE, Action, Call, Load, Noise, Schedule
from .probes import Prober, Unreadable
from .stuck import CycleWatch, describe_waits, report_busy, report_stuck

if TYPE_CHECKING:
    from ..world import World

__all__ = ["CycleWatch", "Recovery", "Stall", "add_waits", "check_silence", "classify_recovery", "find_silence", "find_stall"]
__all__ += ["has_brief_stall", "has_lasting_stall", "judge_stall", "limit_loads", "make_control", "probe_control", "report_busy"]
__all__ += ["report_stuck"]

_PATIENCE = 600.0
"""The virtual seconds that a system gets to recover.  Few leases, back-offs and failure detectors take longer."""

_MOST_WORK = 500_000
"""The events and slices that this patience may cost.  That is several real seconds, and covers five hosts with heartbeats of 50 ms."""

_BRIEF_SECONDS, _BRIEF_WORK = 30.0, 20_000
"""Other probing ends once it has taken both this many virtual seconds and this many events and slices."""

_MOST_SYMPTOMS = 3
"""The handled exceptions that a report shows.  One cause often has a few."""

_TURNS_PER_CALL = 3
"""The turns that a load keeps without faults for each call that it made with them.  Busy clients lose some turns in any run."""

_OPT_OUT = "if that is by design, set `check_hangs = False`"


class Recovery(Enum):
    """What a scenario promises after the faults of one run."""

    OWED = auto()
    POSSIBLE = auto()
    """More hosts may have been impaired at once than it tolerates, but they are back."""
    IMPOSSIBLE = auto()
    """Too many hosts are removed or have damaged disks."""


def classify_recovery(world: World, scenario: type[Scenario], budget: str) -> Recovery:
    """Decide whether the system must recover, once all faults have ended."""
    damaged = impaired(world)
    tolerated = scenario.survives()
    if len(damaged) > tolerated or (damaged and len(damaged) == len(world.system)):
        return Recovery.IMPOSSIBLE
    if budget == QUORUM_SAFE or scenario.survives_outages:
        return Recovery.OWED
    # Such a system has no quorum to lose.  With 0, as for a single server, only unlimited runs have crashes.
    if tolerated == 0 or tolerated >= len(world.system):
        return Recovery.OWED
    return Recovery.POSSIBLE


# -- without faults -------------------------------------------------------------------------------


class Silence(NamedTuple):
    """The last call that the system answered, and the calls that ended after it, none of which got an answer."""

    answered: Operation
    unanswered: Sequence[Operation]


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


def check_silence(world: World, prober: Prober, silence: Silence) -> Verdict | None:
    """Return an invalid verdict if no probe is ever answered."""
    # Describe the stacks now, because probes add waiting threads of their own.
    waits = describe_waits(world.machines.values())
    symptoms = _Symptoms(world, prober)
    with prober.detach():
        prober.call_pending()
        prober.call_in_rounds(lambda: prober.is_answered or _is_brief_over(prober))
        seconds = prober.seconds
    if prober.is_answered or world.stopped:
        return None
    answered, first = silence.answered, silence.unanswered[0]
    reason = f"the system stopped answering after {answered.completed_at:.3f} s, in a run without faults or lost messages"
    probed = f"no operation was answered in another {seconds:.0f} virtual seconds; {_OPT_OUT}"
    lines = (probed, *_describe_errors(prober.errors), *symptoms.describe(), *waits)
    return Verdict(
        "NoHang", Status.INVALID, reason, Evidence("hang", lines, (answered.id, first.id), (first.invoked,), tuple(world.system))
    )


def _is_brief_over(prober: Prober) -> bool:
    return prober.seconds >= _BRIEF_SECONDS and prober.work >= _BRIEF_WORK


# -- after faults ---------------------------------------------------------------------------------


@dataclass(frozen=True)
class Stall:
    """The result of probing a system that did not fully recover.

    Attributes:
        seconds: The virtual time that it was given.
        is_cut_short: Whether a limit on work left it less time than a failure needs.
        is_owed: Whether it had to recover.
        is_total: Whether no call succeeded.
        is_answered: Whether any call was accepted or refused.
        blames_clients: Whether restarted clients fared better.
        errors: The latest error of each operation that did not work.
        unsteady: The operations of which only some calls were answered.
        unreadable: An acknowledged key that could not be read.
        symptoms: The hosts' own errors, or else their stacks.
        hosts: The system hosts.
    """

    seconds: float
    is_cut_short: bool
    is_owed: bool
    is_total: bool
    is_answered: bool
    blames_clients: bool
    errors: Mapping[str, str]
    unsteady: Sequence[str]
    unreadable: Unreadable | None
    symptoms: Sequence[str]
    hosts: tuple[str, ...]


def find_stall(
    world: World, prober: Prober, recovery: Recovery, catch_up: Callable[[float], None], tear_down: Callable[[], None]
) -> Stall | None:
    """Probe a system after its faults.  If it works, call `tear_down` and return None.

    `catch_up` takes the seconds that the probes have waited, and waits for any further time that the system is owed.
    """

    def may_fail() -> bool:
        return recovery is Recovery.OWED and (bool(prober.missing) or not prober.succeeded)

    def is_done() -> bool:
        if prober.works():
            return True
        if may_fail() and prober.seconds < _PATIENCE:
            return prober.work >= _MOST_WORK
        return _is_brief_over(prober)

    symptoms = _Symptoms(world, prober)
    with prober.detach():
        prober.call_pending()
        prober.call_in_rounds(is_done)
        waited = prober.seconds
        is_cut_short = waited < _PATIENCE
        if may_fail() and not is_cut_short and not world.stopped:
            catch_up(waited)
            is_cut_short = world.event_log.inconclusive is not None
            if prober.seconds > waited:
                prober.call_round(prober.works)
        if prober.works():
            tear_down()  # entering the drive once more would cost as much as the probes
            return None
        seconds = prober.seconds
        is_total = not prober.succeeded
        errors = {name: error for name, error in prober.errors.items() if is_total or name in prober.pending}
        lines = symptoms.describe()
        if is_total and not lines:
            lines = describe_waits([each for each in world.machines.values() if each.role != "client"], fold_idle=True)
        if not world.stopped:
            prober.restart_clients()
            prober.call_round(prober.works)
            prober.check_steady()
    return Stall(
        seconds=seconds,
        is_cut_short=is_cut_short,
        is_owed=recovery is Recovery.OWED,
        is_total=not prober.succeeded,
        is_answered=prober.is_answered,
        blames_clients=prober.works() or (is_total and bool(prober.succeeded)),
        errors=errors,
        unsteady=prober.unsteady,
        unreadable=prober.unreadable,
        symptoms=lines,
        hosts=tuple(world.system),
    )


def has_lasting_stall(record: Record) -> bool:
    """Return True if probes have failed for all the time that the system is owed, or for all the work that they may cost."""
    failure = record.failure
    if failure is None:
        return any(doubt.code == "recovery-unconfirmed" for doubt in record.doubts)
    return failure.name == "NoHang" and failure.evidence is not None and failure.evidence.kind in ("no-recovery", "unreadable-key")


def has_brief_stall(record: Record) -> bool:
    """Return True if probes have given a warning, for which they wait only briefly."""
    return any(doubt.code in ("no-recovery", "stuck-clients", "stuck-operation") for doubt in record.doubts)


def limit_loads(record: Record) -> list[Action]:
    """Return a run's actions for a repetition without faults, in which the many turns that a load lost to an outage would be calls."""
    actions = list((record.pinned or record.schedule).actions)
    for number, started in record.loads.items():
        load = record.schedule.actions[number]
        if isinstance(load, Load) and load in actions:
            actions[actions.index(load)] = replace(load, count=min(load.count, _TURNS_PER_CALL * (len(started) + 1)))
    return actions


def make_control(record: Record, calm_at: float) -> Schedule:
    """Return the schedule of the control run.  Keys are still stolen, because a revoked key is meant to stop working."""
    actions = [action for action in limit_loads(record) if isinstance(action, Call) or isinstance(action.fault, CompromiseKey)]
    return record.schedule.replace(actions=tuple(actions), noise=Noise(), overrides=(), calm_at=calm_at)


def probe_control(prober: Prober, stall: Stall) -> None:
    """Probe the control run."""
    with prober.detach():
        if stall.is_answered:
            # Retries under faults use up a limited stock a little sooner, so the control must outlast some more calls.
            prober.call_round()
            prober.forget()
        prober.call_pending()
        if not prober.works():
            prober.call_round(prober.works)
        prober.call_in_rounds(lambda: bool(prober.succeeded) or _is_brief_over(prober))
        prober.check_steady(stall.unsteady)


def judge_stall(stall: Stall, control: Prober, record: Record) -> Verdict | Doubt | None:
    """Compare a stall with the probes of its control run.  Return an invalid verdict, a doubt, or None if both runs behave alike."""
    if not control.succeeded:
        return _doubt_exhaustion(stall, record.history)
    working = control.succeeded.difference(control.unsteady)
    stuck = {name: error for name, error in stall.errors.items() if name in working}
    if stall.is_total:
        problem = f"no call succeeded in {stall.seconds:,.0f} virtual seconds after the faults had ended"
        return _judge_failure(stall, record, "no-recovery", problem, _describe_errors(stall.errors))
    if stall.unreadable is not None and not control.missing:
        problem = (
            f"the acknowledged key {stall.unreadable.key!r} was still unreadable {stall.seconds:,.0f} virtual seconds after the faults"
        )
        return _judge_failure(stall, record, "unreadable-key", problem, [stall.unreadable.problem])
    if not stuck:
        return None
    example = _describe_errors(stuck)[0]
    if stall.blames_clients:
        message = f"After faults, calls worked again only when the clients were restarted ({example})."
        return Doubt("stuck-clients", Severity.WARNING, message, "Let the operation reconnect after an error.")
    subject = "Some calls of an operation" if next(iter(stuck)) in stall.unsteady else "An operation"
    message = f"{subject} did not work again within {stall.seconds:,.0f} virtual seconds after the faults ({example})."
    return Doubt("stuck-operation", Severity.WARNING, message, "To fail such a run, call it in a `final` operation and add Progress().")


def _doubt_exhaustion(stall: Stall, history: History) -> Doubt | None:
    """Return a warning if a system that worked at first stops working in the control run too."""
    has_worked = any(operation.ok and not _is_local(operation) for operation in history.operations)
    if not (has_worked and stall.is_total and stall.errors):
        return None
    message = f"Calls stop succeeding for good even without faults ({_describe_errors(stall.errors)[0]}), so recovery was not checked."
    return Doubt("no-recovery", Severity.WARNING, message, "Add an operation that always works, such as a read.")


def _judge_failure(stall: Stall, record: Record, kind: str, problem: str, errors: Sequence[str]) -> Verdict | Doubt:
    """Return the verdict on a problem that the control run does not have, or the reason why it is no violation."""
    message = f"{problem[0].upper()}{problem[1:]} ({'; '.join(errors[:1]) or 'no call ended'})."
    if not stall.is_owed:
        return Doubt(
            "no-recovery", Severity.WARNING, message, "The run was not limited by `tolerates`.  To fail it, set `survives_outages`."
        )
    if stall.is_cut_short:
        needed = f"{_PATIENCE:.0f} s" if stall.seconds < _PATIENCE else "its time to catch up"
        remedy = f"The system could not be simulated for {needed}.  Add a `final` operation and Progress(), or raise `calm`."
        return Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, remedy)
    lines = (*errors, *stall.symptoms, f"the system works after the same calls without faults; {_OPT_OUT}")
    calls: Sequence[Operation] = record.history.operations
    if stall.unreadable is not None and not stall.is_total:
        calls = [call for call in calls if _has_argument(call, stall.unreadable.key)]
    return Verdict("NoHang", Status.INVALID, problem, _make_evidence(kind, lines, calls, record, stall.hosts))


def _has_argument(call: Operation, value: object) -> bool:
    return call.argument == value or (isinstance(call.argument, tuple) and value in call.argument)


def _make_evidence(kind: str, lines: tuple[str, ...], calls: Iterable[Operation], record: Record, hosts: tuple[str, ...]) -> Evidence:
    """Point at the last call that succeeded, at the next call, and at the beginning of the recovery phase."""
    shown: list[Operation] = []
    for call in calls:
        if call.ok:
            shown = [call]
        elif not shown or shown[-1].ok:
            shown.append(call)
    events = [event.index for event in record.history if isinstance(event, Incident) and event.kind in ("calm", "restart")]
    return Evidence(kind, lines, tuple(call.id for call in shown), tuple(events[-1:]), hosts)


def _describe_errors(errors: Mapping[str, str]) -> list[str]:
    return [f"{name} keeps ending with: {error}" for name, error in errors.items()]


class _Symptoms:
    """Collects the errors that hosts have while they are probed."""

    def __init__(self, world: World, prober: Prober) -> None:
        self._world = world
        self._prober = prober
        self._counts = world.errors.counts.copy()

    def describe(self) -> list[str]:
        """Return a line for each crash, for the most frequent handled exceptions, and for each host whose program has ended."""
        world = self._world
        lines = []
        for event in self._prober.events:
            if isinstance(event, Incident) and event.kind == "crash":
                crash = event.detail
                lines.append(f"{event.host} crashed with {crash['error']}: {crash['message']} at {crash['where']}")
        for (handling, error, where), times in (world.errors.counts - self._counts).most_common(_MOST_SYMPTOMS):
            if handling in (Handling.LOGGED, Handling.TOLERATED, Handling.UNRETRIEVED, Handling.RESTARTED):
                lines.append(f"{handling} {times} times: {error} at {where}")
        for name in world.system:
            if not world.machines[name].alive:
                output = list_last_output(name, (), world.event_log.logs)
                lines.append("; its last output: ".join([f"{name} is not running", *output[-1:]]))
        return list(dict.fromkeys(lines))


def add_waits(verdict: Verdict, waits: Sequence[str]) -> Verdict:
    """Add the stacks of the hosts to the evidence of a call that made no progress.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or not ("no-progress:" in evidence.kind or evidence.kind.endswith("in-flight")):
        return verdict
    return replace(verdict, evidence=replace(evidence, lines=(*evidence.lines, *waits)))
