"""Test the excuses of a control run at a slow pace, which is the same with and without faults.

Rounds are bursts, so they can trip a rate limit or a circuit breaker in the control run.  Such an excuse says nothing about the faults.  It
ends after a rest, whereas a missing key or a used idempotency key stays as it is.
"""

from collections.abc import Sequence

from ...properties.history import FAIL, OK
from ...properties.verdict import Verdict
from ..base.marks import HELD
from . import paces
from .caller import Caller, Probe, Result
from .case import Case
from .comparison import compare
from .control import list_changes, list_unknown
from .findings import (
    Outcome,
    Signs,
    advise_declaration,
    blame_clients,
    choose_worst,
    describe_errors,
    doubt_lasting_failure,
    doubt_mixed,
    fail,
    list_calls_like,
    mark_unanswered,
    withhold,
)
from .table import Pace, Step, Table, probe

__all__ = ["check_slowly", "list_revived"]


def list_revived(case: Case, control: Caller, calls: Sequence[Probe]) -> list[Probe]:
    """Return the excused calls that succeed in the control run after a rest.  If there are none, this costs one rest."""
    if not calls:
        return []
    control.rest(case.rest)
    first = probe(control, case.rounds, Pace([Step(calls, rest=0.0)]))
    if not first.succeeded:
        return []
    # The first successes may have tripped the limit again, so each other call gets its own rest.
    others = [call for call in calls if call.identity not in first.succeeded]
    succeeded = first.join(probe(control, case.rounds, Pace([Step(others, rest=case.rest)]))).succeeded
    return [call for call in calls if call.identity in succeeded]


def check_slowly(case: Case, faulty: Table, revived: Sequence[Probe]) -> Outcome:
    """Return a violation if a call fails throughout a slow pace, and succeeds throughout the same pace without faults."""
    outcome: Outcome = HELD
    while revived and not isinstance(outcome, Verdict):
        with case.rerun() as (again, symptoms):
            probe(again, case.rounds, case.plan_repeat(faulty.starts, case.work))
            stalled = _find_stalled(case, again, revived)
            if stalled is None:
                break
            position, attempts = stalled
            signs = Signs(symptoms.describe(), symptoms.find_client_crashes())
            again.restart_clients()
            blames_clients = again.call(revived[position])[0].outcome is OK
        # The attempts have changed this replay, so the remaining calls get a new one.
        earlier, revived = revived[:position], revived[position + 1 :]
        latest = _judge_attempts(case, faulty, earlier, attempts, signs, blames_clients=blames_clients)
        outcome = choose_worst(outcome, latest)
    return outcome


def _find_stalled(case: Case, caller: Caller, calls: Sequence[Probe]) -> tuple[int, Table] | None:
    """Return the position of the first call that never succeeds, and its attempts."""
    for position, call in enumerate(calls):
        attempts = probe(caller, case.rounds, Pace([Step([call], rest=case.rest)]))
        if not attempts.succeeded:
            slow = probe(caller, case.rounds, paces.slow(call, case.rest, case.work), lambda table: bool(table.last.succeeded))
            attempts = attempts.join(slow)
        if attempts.rounds and not attempts.succeeded:
            return position, attempts
    return None


def _judge_attempts(case: Case, faulty: Table, earlier: Sequence[Probe], attempts: Table, signs: Signs, *, blames_clients: bool) -> Outcome:
    """Judge a call that has failed in all its attempts, after the `earlier` calls have succeeded."""
    [failed] = attempts.last.results
    has_failed = any(result.is_answered for result in attempts.list_results())
    if has_failed and case.judges_theft:  # a revocation is meant to make calls fail
        return HELD
    is_explained = _explain_without_faults(case, faulty, earlier, failed)
    if is_explained:
        return HELD if has_failed else mark_unanswered(case, [failed], has_held=True)
    if is_explained is None:
        return doubt_mixed(case, failed)
    if blames_clients:
        return blame_clients(case, [failed], signs, is_certain=attempts.is_complete)
    if has_failed and (earlier or not faulty.last.is_dead):  # a working system may rightly fail one call for ever
        return doubt_lasting_failure(case, failed, case.deadline)
    [error] = describe_errors(case, [failed])
    problem = f"{case.caller.describe(failed.probe)} kept failing for {case.deadline:,.0f} virtual seconds after the faults"
    lines = [error, *failed.describe_reply(), advise_declaration(failed), *signs.lines]
    unproved = withhold(case, f"{problem} ({error})", is_certain=attempts.is_complete)
    return unproved or fail(case, "no-recovery", problem, lines, list_calls_like(case, failed.probe))


def _explain_without_faults(case: Case, faulty: Table, earlier: Sequence[Probe], failed: Result) -> bool | None:
    """Return True if other calls explain a stalled call, False if only the faults do, and None for mixed evidence."""
    call, rest = failed.probe, case.rest
    # Calls with an unknown outcome may have taken effect only in the faulty run.  So may the probes, unless they failed.
    probed = [result.probe for result in faulty.list_results() if result.outcome is not FAIL]
    changes = [call, *list_changes(case.probes, list(call.arguments.values()), probed)]
    steps = [paces.unseen(list_unknown(case.probes, without={call.identity}), rest), *paces.after_each(changes, [call], rest)]
    with case.run_control() as control:
        changed = probe(control, case.rounds, Pace(steps), lambda table: not table.last.succeeded)
    causes = [result for result in changed.last.results if result.outcome is not OK]
    if any(result.error == failed.error for result in causes):  # the same error needs no further run
        return True
    with case.run_control() as control:
        probe(control, case.rounds, case.plan_repeat(faulty.starts, case.work))
        probe(control, case.rounds, Pace([paces.unseen([*earlier, call], rest)]))
        same = probe(control, case.rounds, paces.slow(call, rest, case.work))
    failures = sum(not each.succeeded for each in same.rounds)
    if not causes and same.is_complete and not failures:
        return False
    if not causes and 2 * failures < len(same.rounds):  # rare errors do not explain a call that always fails
        return None
    return compare(faulty, same.join(changed)).has_error(failed) or None
