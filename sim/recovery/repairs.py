"""Check a recovery that the probes themselves may have caused.

Calls can repair a system, as when each one lets a lagging Paxos proposer raise its ballot.  They can also mask a stall, as when their
errors make a balancer eject a broken host.  Both look the same at first, but a mask expires.  So the system is called again after ever
longer silences.  Those do not depend on `recovery_time`, or a strict deadline would accept the masks that outlast it.

The silence between two rounds can mask a stall too.  A circuit breaker whose timer restarts at each call closes then, but never in
production.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby, pairwise, repeat, takewhile
from statistics import median_low
from typing import NamedTuple

from ...properties.history import OK
from ...properties.verdict import Status
from ..base.marks import BY_CHANCE, HELD, Finding, skip
from ..record import Doubt, Severity
from . import paces
from .caller import Caller, Result
from .case import Case
from .comparison import Comparison
from .findings import CATCH_UP, Outcome, describe_errors, doubt_mask, fail, list_calls_like, withhold
from .promise import DEFAULT_DEADLINE
from .rounds import Round, Subject
from .table import Pace, Step, Table, probe

__all__ = ["check_burst", "check_late", "check_traffic"]

_IN_A_ROW = 3
"""The failed visits that prove a relapse.  A mask fails after every long silence, but a correct system may fail once by chance."""

_SILENCE_WORK = 25_000
"""The events and wake-ups of one silence.  All together then take about a real second, and cover an hour of one heartbeat a second."""

_BURST_WORK = 50_000
"""The events and wake-ups of a burst.  That allows a small protocol about 2,000 calls."""

_WHOLE_ROUNDS = 5
"""The whole rounds in a row that end a burst.  One could be whole by chance, if the clients choose among hosts at random."""

_LEAST_GAP, _MOST_CALLS = 1.0, 1_000
"""The virtual seconds between two calls of steady traffic, and its calls until the deadline.  Both limit the cost."""

_LONG_GAPS = 3
"""The gaps from which a pause is longer than the run's own traffic would leave."""

_Test = Callable[[Round], bool]
_Visit = tuple[Round, Round]


class _Visits(NamedTuple):
    """The result of the visits that follow a recovery.

    Attributes:
        is_lasting: Whether the system has worked after every silence.
        relapse: The first visit of the latest relapse that is proved, or None.
        is_final: Whether that relapse has lasted to the last visit.
    """

    is_lasting: bool = False
    relapse: _Visit | None = None
    is_final: bool = False


def check_late(case: Case, comparison: Comparison) -> Outcome:
    """Judge a recovery that follows many failed probes.  Their errors may have masked the stall, the more so at a short deadline."""
    is_whole, starts = comparison.is_whole, comparison.faulty.starts
    failed = list(takewhile(lambda each: not is_whole(each), comparison.faulty.rounds))
    if _has_few_errors(case, comparison, failed) or _recovers_by_time(case, comparison):
        return HELD
    with case.rerun() as (again, symptoms):
        probe(again, case.rounds, case.plan_repeat(starts)._replace(deadline=case.deadline))
        table = _visit(again, case, is_whole)
        lines = symptoms.describe()
    visits = _judge_visits(case, table, is_whole, case.plan_repeat(starts))
    if visits.is_lasting:
        return HELD
    # The visits' own calls may end a relapse, and a lost host has to be ejected again and again.
    if visits.relapse is not None and visits.is_final and not case.has_lost_host:
        first, second = visits.relapse
        results = comparison.list_unexcused(first) or comparison.list_unexcused(second)
        return _judge_relapse(case, results, first.silence, lines)
    if case.deadline < DEFAULT_DEADLINE and not _passes_by_default(case, is_whole):
        error = describe_errors(case, comparison.list_unexcused(failed[-1]) or failed[-1].results)[0]
        return withhold(case, f"only frequent calls ended a stall ({error})", is_certain=True) or doubt_mask(error)
    return skip("calls ended a stall, and it could not be shown that the recovery lasts", CATCH_UP, warn_after=BY_CHANCE)


def _has_few_errors(case: Case, comparison: Comparison, rounds: Iterable[Round]) -> bool:
    """Return True if stale connections can explain the unexcused calls.  Each client may have one to each host that was struck."""
    errors = sum(len(comparison.list_unexcused(each)) for each in rounds)
    struck = {host for strike in case.record.strikes for host in strike.hosts}
    return errors <= len(case.client_hosts) * max(len(struck), 1)


def _recovers_by_time(case: Case, comparison: Comparison) -> bool:
    """Return True if the same number of rounds has few errors when they all come after the time of the recovery."""
    faulty = comparison.faulty
    ended = max((result.end.time for result in faulty.list_results() if result.end is not None), default=0.0)
    with case.rerun() as (again, _):
        again.wait(ended - again.world.now)
        return _has_few_errors(case, comparison, probe(again, case.rounds, paces.ordinary([0.0] * len(faulty.rounds))).rounds)


def _passes_by_default(case: Case, is_whole: _Test) -> bool:
    """Return True if a round is whole at the pace of the default deadline."""
    pace = paces.ordinary(paces.list_starts(DEFAULT_DEADLINE, is_brief=False), DEFAULT_DEADLINE)
    with case.rerun() as (again, _):
        return is_whole(probe(again, case.rounds, pace, lambda table: is_whole(table.last)).last)


def _judge_relapse(case: Case, results: Sequence[Result], silence: float, symptoms: Sequence[str]) -> Outcome:
    """Judge a stall that the probes have only masked."""
    errors, call = describe_errors(case, results), results[0].probe
    problem = f"{case.caller.describe(call)} kept failing after the faults, except for a while after many calls"
    cause = f"the calls only hid the failure: it returned after {silence:,.0f} idle seconds, and does not without faults"
    unproved = withhold(case, f"{problem} ({errors[0]})", is_certain=True)
    return unproved or fail(case, "no-recovery", problem, [*errors, cause, *symptoms], list_calls_like(case, call))


# -- visits -----------------------------------------------------------------------------------------


def _visit(caller: Caller, case: Case, works: _Test) -> Table:
    """Visit the system after each silence, as far as the limit on work allows."""
    table, streak = Table(), 0
    for silence in paces.SILENCES:
        # A relapse is worth its confirmation, in which each further silence doubles the cost.
        work = _SILENCE_WORK * (2**_IN_A_ROW if 0 < streak < _IN_A_ROW else 1)
        visit = probe(caller, case.rounds, paces.after_silences([silence], work))
        if not visit.is_complete or caller.world.stopped:
            return table._replace(is_complete=False)
        table = table.join(visit)
        streak = 0 if all(map(works, visit.rounds)) else streak + 1
    return table


def _judge_visits(case: Case, faulty: Table, works: _Test, before: Pace) -> _Visits:
    """Judge the visits.  A silence can do harm of its own, so a control run repeats them after the pace `before`, if one has failed."""
    if all(map(works, faulty.rounds)):
        return _Visits(is_lasting=faulty.is_complete)
    pace = paces.after_silences(paces.SILENCES[: len(faulty.rounds) // 2])
    with case.run_control() as other:
        probe(other, case.rounds, before)
        control = probe(other, case.rounds, pace, lambda table: len(table.rounds) % 2 == 0 and not works(table.last))
    if not control.is_complete or not works(control.last):
        return _Visits()  # nothing is proved if the control run stalls too
    judged = [(_judge_visit(visit, normal, works), visit) for visit, normal in zip(_pair(faulty), _pair(control), strict=True)]
    visits = _Visits(is_lasting=faulty.is_complete and all(status is Status.VALID for status, _ in judged))
    for status, group in groupby(judged, key=lambda pair: pair[0]):
        in_a_row = [visit for _, visit in group]
        visits = visits._replace(is_final=status is Status.INVALID and len(in_a_row) >= _IN_A_ROW)
        if visits.is_final:
            visits = visits._replace(relapse=in_a_row[0])
    return visits


def _pair(table: Table) -> list[_Visit]:
    return list(zip(table.rounds[::2], table.rounds[1::2], strict=True))


def _judge_visit(visit: _Visit, normal: _Visit, works: _Test) -> Status:
    """Return `invalid` if a visit has failed because of the faults.  `normal` is the same visit of the control run, and ends well."""
    if all(map(works, visit)):
        return Status.VALID
    if works(normal[0]) or not works(visit[1]):
        return Status.INVALID
    # Both runs have met closed connections.  Further errors may have set up the mask again.
    errors, usual = (sum(not result.is_answered for result in first.results) for first, _ in (visit, normal))
    return Status.VALID if errors <= usual else Status.UNKNOWN


# -- bursts -----------------------------------------------------------------------------------------


def check_burst(case: Case, comparison: Comparison, stalled: Sequence[Result]) -> Doubt | None:
    """Return a doubt if more calls than the rounds have made end a stall within the deadline, or None if they only mask it.

    The recovery must hold at the ordinary pace until the deadline, throughout a second burst, and after the silences.
    """
    subjects: set[Subject] = {result.probe.identity for result in stalled}

    def works(latest: Round) -> bool:
        # A failed call counts as an answer, but it is not a recovery.
        return comparison.is_whole(latest) and all(result.is_success for result in latest.select(subjects))

    with case.rerun() as (again, _):
        began = again.world.now
        burst = _call_burst(again, case, works)
        if burst is None:
            return None
        spent = again.world.now - began
        later = [start - spent for start in case.starts[:-1] if start > spent] + [case.deadline - spent]
        ordinary = probe(again, case.rounds, paces.at_times(later), lambda table: not works(table.last))
        if not ordinary.is_complete or not works(ordinary.last):
            return None
        second, is_steady = _call_second_burst(again, case, works)
        table = _visit(again, case, works)
    # The control run gets as many rounds, because they may use up a stock.
    visits = _judge_visits(case, table, works, paces.at_times(repeat(0.0, len(burst.join(ordinary).join(second).rounds))))
    if visits.relapse is not None:
        return None
    error = describe_errors(case, stalled)[0]
    if not is_steady or not visits.is_lasting:
        return doubt_mask(error)
    calls = sum(len(each.results) for each in burst.rounds[:-_WHOLE_ROUNDS])
    message = f"After faults, calls kept failing at the pace of the probes ({error}), but a burst of {calls:,} calls repaired that."
    return Doubt("stuck-operation", Severity.WARNING, message, CATCH_UP)


def _call_burst(caller: Caller, case: Case, works: _Test) -> Table | None:
    """Call rounds without a pause until several work in a row.  Return None if the deadline or the limit on work comes first."""
    deadline, last_work = caller.world.now + case.deadline, caller.work + _BURST_WORK

    def has_recovered(table: Table) -> bool:
        return len(table.rounds) >= _WHOLE_ROUNDS and all(map(works, table.rounds[-_WHOLE_ROUNDS:]))

    def is_over(table: Table) -> bool:
        return has_recovered(table) or caller.world.now >= deadline or caller.work >= last_work

    burst = probe(caller, case.rounds, paces.at_times(repeat(0.0))._replace(deadline=case.deadline), is_over)
    return burst if has_recovered(burst) else None


def _call_second_burst(caller: Caller, case: Case, works: _Test) -> tuple[Table, bool]:
    """Call rounds until a whole burst has had no failure, and return whether that happened."""
    last_work, failed_work = caller.work + _BURST_WORK, caller.work

    def is_over(table: Table) -> bool:
        nonlocal failed_work
        if not works(table.last):  # a proposer may meet a further slot with a high ballot, so this only restarts the count
            failed_work = caller.work
        return failed_work >= last_work or caller.work >= failed_work + _BURST_WORK

    table = probe(caller, case.rounds, paces.at_times(repeat(0.0)), is_over)
    return table, failed_work < last_work


# -- steady traffic ---------------------------------------------------------------------------------


def check_traffic(case: Case, comparison: Comparison) -> Finding:
    """Return a doubt if the system has recovered only because the rounds left it alone."""
    faulty, expected = comparison.faulty, comparison.expected
    gaps = [later.invoked_at - call.invoked_at for call, later in pairwise(case.probes.calls)]
    gap = max(median_low(gaps or [0.0]), _LEAST_GAP, case.deadline / _MOST_CALLS)

    def list_working(results: Iterable[Result]) -> dict[Subject, Result]:
        working: dict[Subject, Result] = {}
        for result in results:
            if result.outcome is OK:
                working[result.probe.operation] = working[result.probe.identity] = result
            elif result.is_answered and result.probe.identity not in expected:
                working[result.probe.identity] = result
        return working

    prompt = list_working(result for each in faulty.rounds if each.start <= _LONG_GAPS * gap for result in each.results)
    late = {subject: result.probe for subject, result in list_working(faulty.last.results).items() if subject not in prompt}
    if not late:
        return HELD
    calls = list({call.identity: call for call in late.values()}.values())

    def is_over(table: Table) -> bool:
        for subject in list_working(table.last.results):
            late.pop(subject, None)
        return not late

    with case.rerun() as (again, _):
        others = [result.probe for result in faulty.last.results]
        traffic = probe(again, case.rounds, paces.steady(calls, others, gap, case.deadline), is_over)
        if not late:
            return HELD
        if not traffic.is_complete:
            reason = "the system recovered after a silence, and steady traffic took too many events to simulate"
            return skip(reason, "Lower `recovery_time` in the scenario.", warn_after=BY_CHANCE)
        # Only a success after a silence shows that the traffic was the cause.  The silence may have closed a connection.
        subject, call = next(iter(late.items()))
        rested = probe(again, case.rounds, Pace([Step([call, call], silence=faulty.last.start)]))
    if subject not in list_working(rested.list_results()):
        return HELD
    [error] = describe_errors(case, traffic.last.select({call.identity})[:1])
    message = f"After faults, the system recovered only when left alone, and not with a call every {gap:.3g} s ({error})."
    return Doubt("stuck-operation", Severity.UNKNOWN, message, "Do not let a failed call restart the timer of a breaker or a lease.")
