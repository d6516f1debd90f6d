"""Judge the recovery of a run that has passed its properties.  Read this module from top to bottom:

1. **Suspect.**  `_waive_probes` decides whether the run is probed at all.  The first probe that goes unanswered is reported to the search.
2. **Confirm.**  `hangs.py` gives the system its deadline, and compares it with a control run.  `experiment.py` and `damage.py` judge the
   runs whose faults exceed the scenario's promise.
3. **Mark.**  Every path ends in one finding, which `_add_finding` turns into the record's mark, verdict or doubt.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from ...properties.judged import Judged
from ...properties.verdict import Verdict
from ..base.marks import HELD, RECOVERY, Finding, Mark, excuse, make_mark, skip
from ..base.run_options import FULL
from ..record import Doubt, Record
from ..scenario import Scenario
from ..schedule import Schedule
from ..workload.storms import StormError, limit_storms
from .allowance import Suspicion, charge_work, confirm_suspicions
from .caller import MOST_WORK, Caller
from .case import Case, Terms, open_case
from .damage import excuse_storm, probe_damaged
from .dead_threads import check_threads
from .experiment import UNFINISHED, Experiment
from .findings import Outcome, Unproved, judge_overdue
from .hangs import check_recovery, check_silence
from .promise import Recovery, find_crash_limit
from .read_back import Unread
from .spacing import Plan, Spacer

__all__ = ["EndedRun", "judge_recovery", "may_hang"]


class _Phase(Protocol):
    began: float
    promise: Recovery
    is_worth_probing: bool
    unread: Unread

    def state_terms(self) -> Terms: ...


class EndedRun(Protocol):
    """A run after its recovery phase.  A replay closes it, because two runs cannot share the state of modules."""

    caller: Caller
    scenario: Scenario
    has_properties: bool

    @property
    def phase(self) -> _Phase:
        """The facts of the recovery phase."""

    def is_cut_short(self) -> bool:
        """Return True if the run was stopped before its end."""

    def is_disturbed(self) -> bool:
        """Return True if a fault was injected or a message was lost."""

    def make_record(self) -> Record:
        """Return the record of the run so far."""

    def tear_down(self) -> None:
        """End the hosts."""

    def replay(self, schedule: Schedule, *, is_control: bool = False) -> AbstractContextManager[EndedRun]:
        """Execute a schedule and its recovery phase without properties."""

    def replay_plan(self, plan: Plan) -> AbstractContextManager[tuple[EndedRun, Spacer]]:
        """Like `replay`, for the plan of an experiment."""


def judge_recovery(run: EndedRun, record: Record) -> Record:
    """Return the record with the results of the checks that follow the verdicts.  Cost: a round of probes, and reruns after a stall."""
    if record.failure is not None or run.is_cut_short():
        return _add_finding(record, skip("the run ended early", code=""))
    with confirm_suspicions():  # a storm ends the confirmation too, with a doubt of its own
        try:
            with charge_work(), limit_storms(lambda: MOST_WORK / run.caller.options.limit_wait(run.phase.state_terms().deadline)):
                record = _check_hang(run, record)
        except StormError as storm:
            if run.phase.promise is Recovery.IMPOSSIBLE:  # a damaged host may stay down, which explains the storm
                return _add_finding(record, excuse_storm(record))
            return _add_finding(record, storm.doubt)
    if not _owes_threads(run, record):
        return record
    with charge_work():
        doubt = check_threads(run.caller, record, run.phase.state_terms, partial(_replay_for_calls, run))
    return record if doubt is None else replace(record, doubts=(*record.doubts, doubt))


# -- suspect ----------------------------------------------------------------------------------------


def may_hang(run: EndedRun) -> bool:
    """Return True if the run has to continue after the verdicts, for the check `NoHang`."""
    if run.caller.world.stopped or not run.has_properties:
        return False
    return _waive_probes(run) is None or any(spec.must_end for spec in run.caller.operations.values())


def _waive_probes(run: EndedRun) -> Mark | None:
    """Return the mark of a run that is not probed, or None if the probes must judge it."""
    operations, clients, phase = run.caller.operations, run.caller.clients, run.phase
    if not run.scenario.check_hangs:
        return skip("`check_hangs` is off", code="")
    if not operations or not run.caller.world.clients:
        return skip("no client can call the system", code="")
    if not run.is_disturbed():
        has_unanswered = clients.last_unanswered >= 0.0 or clients.has_open_call()
        return None if has_unanswered else HELD
    if all(spec.may_block for spec in operations.values()) and not phase.unread.keys:
        return skip("every operation has `may_block`", code="")
    if phase.promise is Recovery.IMPOSSIBLE and not phase.is_worth_probing:
        return skip("more hosts than `tolerates` were removed or had damaged disks", warn_after=None)
    return None


def _owes_threads(run: EndedRun, record: Record) -> bool:
    """Return True if the run has passed, and should have all its workers again after its faults."""
    if run.caller.options.derive() != FULL:  # such a record is never reported
        return False
    if not run.scenario.check_hangs or not run.has_properties:
        return False
    if record.failure is not None:
        return False
    return run.is_disturbed() and run.phase.promise is not Recovery.IMPOSSIBLE


def _check_hang(run: EndedRun, record: Record) -> Record:
    """Mark the recovery in a record, and add a verdict or a doubt if the system or a client has stopped working for good."""
    caller = run.caller
    finding: Finding | None = _waive_probes(run)
    if not may_hang(run):
        return _add_finding(record, finding)
    if not caller.options.probes:
        return record
    if caller.clients.overdue is None and finding is None:
        if run.phase.promise is Recovery.IMPOSSIBLE and run.is_disturbed():
            finding = probe_damaged(caller, record, run.phase.began, partial(_probe_as_owed, run, record))
            is_judged = finding == HELD  # such a run owes no recovery, so only a success shows anything
        else:
            with caller.watch_stall(partial(Suspicion, "NoHang", schedule=record.schedule, logs=record.logs)):
                finding = _probe(run, record)
            is_judged = True
        if is_judged:
            record = replace(record, judged={**record.judged, "NoHang": Judged(1, "probed run")})
    elif caller.clients.has_open_call():
        with caller.detach():
            pass  # the open calls end here, or become overdue
    # Both branches above let time pass, so a call may have become overdue since the first test.
    if caller.clients.overdue is not None:
        finding = judge_overdue(caller.clients.overdue, record)
    if isinstance(finding, Doubt) and (limit := caller.world.event_log.inconclusive) is not None:
        finding = replace(finding, message=f"{finding.message}  A limit has ended its probes: {limit.reason}")
    if isinstance(finding, Verdict):
        finding = caller.world.errors.doubt(finding)  # a call that the simulator refused may have caused the hang
    return _add_finding(record, finding)


# -- confirm ----------------------------------------------------------------------------------------


def _probe(run: EndedRun, record: Record) -> Finding:
    """Call the system after its run, and return whether it still works."""
    terms, needs_experiment = run.phase.state_terms(), run.phase.promise in (Recovery.LIKELY, Recovery.POSSIBLE)
    if needs_experiment and run.caller.options.brief:  # a glance only looks for the stall, and leaves its excuses to the proof
        terms, needs_experiment = terms._replace(is_owed=True), False
    case = _open_case(run, record, terms)
    outcome = check_recovery(case, run.tear_down) if run.is_disturbed() else check_silence(case)
    if not needs_experiment:
        return _conclude(outcome)
    if isinstance(outcome, Verdict | Unproved):
        outcome = _judge_outage(run, record, outcome)
    if isinstance(outcome, Doubt) and outcome.code in ("no-recovery", "stuck-operation") and run.scenario.survives_outages is False:
        return excuse("the system stalled after more crashes than `tolerates`, and `survives_outages` is False", warn_after=None)
    return outcome


def _conclude(outcome: Outcome) -> Finding:
    return outcome.doubt if isinstance(outcome, Unproved) else outcome


def _probe_as_owed(run: EndedRun, record: Record) -> Finding:
    """Repeat the run, and probe it as if it owed recovery."""
    with run.replay(record.schedule) as other:
        other.phase.promise = Recovery.OWED
        return _probe(other, record)


def _judge_outage(run: EndedRun, record: Record, stall: Verdict | Unproved) -> Finding:
    """Return the result of a run that has stalled after more crashes than the scenario tolerates."""
    terms = run.phase.state_terms()

    def confirm() -> Finding:
        if terms.is_owed:
            return _conclude(stall)
        with run.replay(record.schedule) as other:
            return _conclude(check_recovery(_open_case(other, record, terms._replace(is_owed=True)), other.tear_down))

    limit = find_crash_limit(run.caller.world, type(run.scenario))
    experiment = Experiment(run.caller, record, limit, run.scenario.calm, terms.deadline)
    problem = stall.problem if isinstance(stall, Unproved) else stall.reason
    return experiment.judge(problem, partial(_find_stall, run), confirm)


def _find_stall(run: EndedRun, plan: Plan, is_owed: bool) -> Finding:
    """Play a plan, and return the stall of that run, or else its mark."""
    with run.replay_plan(plan) as (other, spacer):
        if not spacer.is_tolerated or other.phase.promise is Recovery.IMPOSSIBLE:
            return skip("the rerun owes no recovery either")
        if spacer.is_hurried or other.caller.world.stopped:
            return UNFINISHED
        terms = other.phase.state_terms()._replace(is_owed=is_owed)
        outcome = check_recovery(_open_case(other, other.make_record(), terms), other.tear_down)
        return _conclude(outcome) if isinstance(outcome, Verdict | Unproved) else make_mark(outcome)


def _open_case(run: EndedRun, record: Record, terms: Terms) -> Case:
    return open_case(run.caller, record, terms, partial(_replay_for_calls, run), is_disturbed=run.is_disturbed())


@contextmanager
def _replay_for_calls(run: EndedRun, schedule: Schedule, is_control: bool) -> Iterator[Caller]:
    with run.replay(schedule, is_control=is_control) as other:
        yield other.caller


# -- mark -------------------------------------------------------------------------------------------


def _add_finding(record: Record, finding: Finding | None) -> Record:
    """Return the record with the result of its check of recovery.  Without one the check stays unmarked, which a search reports."""
    if finding is None:
        return record
    record = replace(record, marks={**record.marks, RECOVERY: make_mark(finding)})
    if isinstance(finding, Verdict):
        return replace(record, verdicts=(*record.verdicts, finding))
    if isinstance(finding, Doubt):
        return replace(record, doubts=(*record.doubts, finding))
    return record
