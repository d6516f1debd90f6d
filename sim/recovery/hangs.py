"""The check `NoHang`: a system has recovered when it answers one whole round of calls within the deadline.

The probes come after the record is made, so no property sees them, and they are in neither the history nor the digest.  `table.probe`
makes them, and `comparison.compare` holds their answers against those of a control run.  This module chooses the next pace:

1. The ordinary rounds.  If they work at once, the check ends there.
2. The control run.  Many correct systems leave some calls unanswered, and it shows that sooner than the deadline does.
3. If the control run has the stall too, the pace may have caused it there, so both runs are compared at another pace.
4. If it has not, the faulty run gets the rest of its time, and then fails.
5. If the system has recovered late, the probes may have caused that, so it has to recover at other paces too.

A revocation is meant to make hosts fail some calls.  So a run with a theft is compared twice.  A control run that repeats the theft shows
the harm of the other faults.  One without it shows the harm of the theft, where a failed call is never a violation.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from typing import NamedTuple

from ...properties.history import FAIL, Value
from ...properties.verdict import Verdict
from ..base.marks import HELD, Mark, skip
from ..workload.awaited import Awaited
from . import paces
from .caller import Caller, Probe, Result
from .case import OPTIONAL_WORK, OVERTIME, Case
from .comparison import Comparison, compare
from .control import MOST_SUSPECTS, list_changes, list_thefts, list_unknown
from .findings import (
    Outcome,
    Signs,
    Unproved,
    advise_deadline,
    advise_declaration,
    blame_clients,
    blame_crash,
    choose_worst,
    describe_errors,
    doubt_exhaustion,
    doubt_lasting_failure,
    doubt_mixed,
    fail,
    list_calls_like,
    mark_unanswered,
    withhold,
)
from .horizon import UNJUDGED, limit_probes
from .read_back import list_unreadable
from .repairs import check_burst, check_late, check_traffic
from .retries import check_retries
from .rounds import Round
from .selections import list_selections
from .slow_calls import check_slowly, list_revived
from .symptoms import Symptoms
from .table import NO_ANSWERS, Pace, Step, Table, probe
from .unreadable_keys import check_keys

__all__ = ["check_recovery", "check_silence"]

_MOST_EXTRA_ROUNDS = 600
"""The rounds that may fill the silences until the deadline.  By default, that is one a second."""

_NO_PROBES = skip("every operation has `may_block`, or is never called", code="")


class _Stall(NamedTuple):
    """The ordinary rounds of a faulty run.  The last three fields are filled if it still fails at the deadline.

    Attributes:
        table: The rounds, until the system has shown that it works.
        is_provisional: Whether they have stopped early, for the control run.
        signs: The hosts' own errors, and their stacks.
        overtime: The rounds after the deadline.
        restarted: A last round with restarted clients.
    """

    table: Table
    is_provisional: bool = False
    signs: Signs = Signs()
    overtime: Table = NO_ANSWERS
    restarted: Round = Round(is_complete=False)


def check_silence(case: Case) -> Outcome:
    """Judge a run without faults.  It fails if the system answered at first, and now replies to no probe."""
    caller = case.caller
    success = caller.clients.last_success

    def is_alive(latest: Round) -> bool:
        # There is no control run to compare with, so any sign of life has to count.
        return not latest.is_dead or any(result.outcome is FAIL and result.has_reply for result in latest.results)

    def is_over(table: Table) -> bool:
        if is_alive(table.last):
            return True
        caller.note_stall("with no fault active, no call succeeded")
        limit_probes(caller)
        return False

    with caller.detach() as events:
        if success is None:
            return skip("no call succeeded", code="")  # a search reports that as `nothing-ok`
        if not case.probes.names:
            return _NO_PROBES
        symptoms, awaited = Symptoms(caller.world, events), Awaited(caller.world)
        table = probe(caller, case.rounds, case.plan_rounds(), is_over)
        if table.rounds and is_alive(table.last):
            return _mark_living(case, table)
        if caller.options.horizon is not None:
            return UNJUDGED
        results, waits = compare(table).list_unexcused(table.last), awaited.describe_unanswered()
    # Error replies come from a live host, which may rightly have run out of something.
    if any(result.has_reply for result in table.last.results):
        return doubt_exhaustion(case, results)
    reason = f"the system stopped answering after {success.time:.3f} s, in a run without faults or lost messages"
    if not case.has_reached_deadline(table):
        return Unproved(f"{reason}, and the deadline was not reached", is_owed=True)
    advice = f"no call was answered in another {case.deadline:,.0f} virtual seconds; if that is by design, write @operation(may_block=True)"
    calls = [call for call in case.probes.calls if call.id == success.operation or not call.ok]
    return fail(case, "hang", reason, [advice, *describe_errors(case, results), *symptoms.describe(), *waits], calls)


def _mark_living(case: Case, table: Table) -> Mark:
    """Mark a run without faults whose system works.  A call that gets no answer even at a slow pace shows a broken operation."""
    if case.is_brief or case.caller.options.horizon is not None:
        return HELD
    calls = {result.probe.identity: result.probe for result in compare(table).list_never_answered()}
    failed = _find_unanswered(case, case.caller, list(calls.values()))
    return HELD if failed is None else mark_unanswered(case, [failed], has_held=True)


def _find_unanswered(case: Case, caller: Caller, calls: Sequence[Probe]) -> Result | None:
    """Return the last result of the first call that stays unanswered throughout a slow pace."""
    for call in calls:
        steps = [Step([call], rest=case.rest), *paces.slow(call, case.rest, None).steps]
        attempts = probe(caller, case.rounds, Pace(steps, work=OPTIONAL_WORK), lambda table: table.last.results[0].is_answered)
        if attempts.last.is_complete and not attempts.last.results[0].is_answered:
            return attempts.last.results[0]
    return None


def check_recovery(case: Case, tear_down: Callable[[], None]) -> Outcome:
    """Judge whether the system recovers from the faults of a run.  `tear_down` tears the run's hosts down."""
    caller, horizon = case.caller, case.caller.options.horizon
    retried: Outcome = HELD
    with caller.detach() as events:
        missing = list_unreadable(caller, case.terms.missing)  # first, because a probe may write such a key again
        if missing:
            caller.note_stall(f"after the faults, the acknowledged key {missing[0]!r} was unreadable")
        case.keep_late_stacks(caller)
        stall = _call_rounds(case, caller, Symptoms(caller.world, events), may_stop_early=not case.is_brief)
        if not case.is_brief and not stall.table.last.is_dead:  # a glance looks for no doubts, and the rounds judge a dead system
            retried = check_retries(caller, case.probes, case.record.strikes, case.deadline)
        tear_down()  # entering the drive once more would cost as much as the probes
    if horizon is not None:  # the other checks make runs of their own, which a question does not see
        return UNJUDGED if missing or horizon.ended or not case.compare(stall.table).is_settled else retried
    outcome = _check_run(case, stall, missing)
    if list_thefts(case.record) and not isinstance(outcome, Verdict):
        outcome = choose_worst(outcome, _check_run(replace(case, judges_theft=True), stall, missing))
    return choose_worst(outcome, retried)


def _check_run(case: Case, stall: _Stall, missing: Sequence[Value]) -> Outcome:
    """Judge the rounds and the unreadable keys."""
    checks = [partial(_check_rounds, case, stall)]
    if missing:
        # A dead system explains its unreadable keys.  In a live one, a lost key explains the unanswered calls.
        is_alive = stall.is_provisional or case.compare(stall.table).is_settled
        checks.insert(0 if is_alive else 1, partial(check_keys, case, missing))
    return _run_checks(*checks)


def _run_checks(*checks: Callable[[], Outcome]) -> Outcome:
    """Return the worst outcome of the checks.  Stop at a violation, because each check may cost several runs."""
    outcome: Outcome = HELD
    for check in checks:
        outcome = choose_worst(outcome, check())
        if isinstance(outcome, Verdict):
            break
    return outcome


# -- the ordinary rounds ----------------------------------------------------------------------------


def _call_rounds(case: Case, caller: Caller, symptoms: Symptoms, control: Table = NO_ANSWERS, *, may_stop_early: bool) -> _Stall:
    """Call rounds until the deadline, or until the system works as well as in the table `control`."""
    world, began = caller.world, caller.world.now
    awaited = None

    def works_partly(table: Table) -> bool:
        return may_stop_early and table.last.has_success and len(table.rounds) > 1

    def is_over(table: Table) -> bool:
        nonlocal awaited
        if case.compare(table, control).is_settled:
            return True
        caller.note_stall("after the faults, calls that used to succeed failed")  # an unanswered call has been noted before
        if works_partly(table):
            return True
        limit_probes(caller)
        if len(table.rounds) == 2:  # not earlier, because most runs end before it
            awaited = Awaited(world)
        return False

    table = probe(caller, case.rounds, case.plan_rounds(), is_over)
    comparison = case.compare(table, control)
    if comparison.is_settled:
        return _Stall(table)
    if works_partly(table):
        return _Stall(table, is_provisional=True)
    # The rest gathers evidence for a violation, which needs both a promise and the whole deadline.
    if not case.terms.is_owed or not case.has_reached_deadline(table):
        return _Stall(table)
    lines, awaited = symptoms.describe(), awaited or Awaited(world)
    if lines or any(result.has_reply for result in comparison.list_unexcused(table.last)):
        lines = awaited.describe_background() + lines  # the errors come last, because a short report leaves out the middle
    else:
        lines = awaited.describe_unanswered()
    signs, overtime = Signs(lines, symptoms.find_client_crashes()), []
    for start in [] if case.is_brief else [factor * case.deadline for factor in OVERTIME]:
        late = probe(caller, case.rounds, paces.at_times([began + start - world.now], OPTIONAL_WORK))
        overtime += [each._replace(start=start) for each in late.rounds]
    # This round comes last, because the restart destroys the state of the clients.
    caller.restart_clients()
    restarted = probe(caller, case.rounds, paces.at_times([0.0])).last
    return _Stall(table, signs=signs, overtime=Table(tuple(overtime)), restarted=restarted)


def _call_rounds_again(case: Case, control: Table = NO_ANSWERS, *, may_stop_early: bool) -> _Stall:
    """Call the ordinary rounds in a replay of the faulty run."""
    with case.rerun() as (again, symptoms):
        return _call_rounds(case, again, symptoms, control, may_stop_early=may_stop_early)


def _check_rounds(case: Case, stall: _Stall, control: Table = NO_ANSWERS) -> Outcome:
    """Judge the ordinary rounds.  `control` has the answers of earlier control runs."""
    comparison = case.compare(stall.table, control)
    if case.compare(stall.table).is_settled or (comparison.is_settled and not case.list_contested(comparison)):
        return _check_recovered(case, comparison)
    comparison, revived, is_compared = _seek_excuses(case, comparison)
    if comparison.is_settled:
        return _check_excuses(case, stall, comparison, revived)
    if stall.is_provisional:  # the control run has closed the faulty run, so only a replay can get the rest of its time
        return _check_rounds(case, _call_rounds_again(case, comparison.control, may_stop_early=False), comparison.control)
    if comparison.has_whole_round:  # failed calls are answers, so a round can be whole although an operation never succeeds
        return _judge_stuck(case, stall, comparison)
    return _judge_stall(case, stall, comparison, is_compared=is_compared)


# -- the control run --------------------------------------------------------------------------------


def _seek_excuses(case: Case, comparison: Comparison) -> tuple[Comparison, list[Probe], bool]:
    """Make control runs until they excuse the stall, if they do.

    Returns:
        The new comparison, the calls whose excuse ends after a rest, and whether the first control run reached its end.
    """
    # The rounds keep their times, so that keys and leases expire as in the faulty run.
    starts = [0.0 if case.is_brief else start for start in comparison.faulty.starts]
    # Together, the calls with an unknown outcome may have used up a stock, or evicted a key.
    steps = [*case.plan_repeat(starts).steps, paces.unseen(list_unknown(case.probes)), Step()]
    comparison, revived, is_compared = _run_control(case, comparison, steps)
    suspects = _list_suspects(case, comparison)
    if suspects:
        # Those calls may have taken effect in another order.  If the first of two wins for good, the suspect must not come first.
        unknown = list_unknown(case.probes, without={call.identity for call in suspects})
        changes = list_changes(case.probes, [value for call in suspects for value in call.arguments.values()])
        steps = [paces.unseen(unknown), Step(suspects * paces.CONFIRMATIONS), *paces.after_each(changes, suspects)]
        comparison, revived, _ = _run_control(case, comparison, steps)
    return comparison, revived, is_compared


def _run_control(case: Case, earlier: Comparison, steps: Sequence[Step]) -> tuple[Comparison, list[Probe], bool]:
    """Take steps in a new control run until it has the errors of the faulty run.  `_seek_excuses` describes the result."""

    def extend(table: Table) -> Comparison:
        return case.compare(earlier.faulty, earlier.control.join(table))

    def is_over(table: Table) -> bool:
        comparison = extend(table)
        return comparison.is_settled and comparison.find_mixed() is None

    with case.run_control() as control:
        comparison = extend(probe(control, case.rounds, Pace(steps), is_over))
        revived = list_revived(case, control, case.list_contested(comparison)) if comparison.is_settled else []
        return comparison, revived, not control.world.stopped


def _list_suspects(case: Case, comparison: Comparison) -> list[Probe]:
    """Return the failing calls that no control run has examined one by one."""
    last = comparison.faulty.last
    # The search is expensive, and a single call is unlikely to explain a system that serves nothing.
    if comparison.is_settled or case.is_brief or (last.is_dead and not comparison.is_dead):
        return []
    examined = {result.probe.identity for each in comparison.control.rounds if each.size is None for result in each.results}
    failing = {result.probe.identity: result.probe for result in (*comparison.list_unexcused(last), *comparison.list_stuck())}
    return [call for identity, call in failing.items() if identity not in examined][:MOST_SUSPECTS]


def _check_excuses(case: Case, stall: _Stall, comparison: Comparison, revived: Sequence[Probe]) -> Outcome:
    """Judge a stall that the control run has too.  The probes may have caused it there, by their bursts or by their silences."""
    table = stall.table
    outcome = _run_checks(partial(check_slowly, case, table, revived), partial(_check_without_silences, case, stall, comparison))
    if not isinstance(outcome, Mark):
        return outcome
    if not revived and case.probes.latest_ok and all(each.is_dead for each in table.rounds):
        # Every call is excused, so even a system that never recovers would pass.
        return doubt_exhaustion(case, compare(table).list_unexcused(table.last), has_theft=bool(list_thefts(case.record)))
    # The slow pace has judged the revived calls.
    comparison = replace(comparison, recovered=comparison.recovered.union(call.identity for call in revived))
    if (mixed := comparison.find_mixed()) is not None:
        return doubt_mixed(case, mixed)
    return choose_worst(_check_recovered(case, comparison), outcome)


def _check_without_silences(case: Case, stall: _Stall, comparison: Comparison) -> Outcome:
    """Compare both runs again without long silences, if a call worked in the control run until one of them.

    An idle timeout breaks a connection just as a fault does, so a program that never reconnects would be its own excuse.  A key that
    expires, or a stock that runs out, does so under traffic too.
    """
    silence = comparison.find_harmless_silence()
    if silence is None or case.longest_silence < inf:
        return HELD
    # The faulty run gets the same traffic, because a silence may have caused its stall too.
    busy = replace(case, longest_silence=max(silence, case.deadline / _MOST_EXTRA_ROUNDS))
    return _check_rounds(busy, _call_rounds_again(busy, may_stop_early=stall.is_provisional))


# -- a system that works ----------------------------------------------------------------------------


def _check_recovered(case: Case, comparison: Comparison) -> Outcome:
    """Judge rounds that lack only excused answers."""
    if not case.probes.names:
        return _NO_PROBES
    if not case.probes.latest_ok and all(each.is_dead for each in comparison.faulty.rounds):
        return skip("no call succeeded, with or without faults", code="")  # a search reports that as `nothing-ok`
    checks = [partial(_check_unanswered, case, comparison), partial(_check_alone, case, comparison)]
    if not case.is_brief:
        checks += [partial(check, case, comparison) for check in (check_traffic, check_late)]
    return _run_checks(*checks)


def _check_unanswered(case: Case, comparison: Comparison) -> Outcome:
    """Judge the calls that got no answer with or without faults.  They may only have met a rate limit."""
    results = comparison.list_never_answered()
    if not results:
        return HELD
    if case.is_brief:
        return mark_unanswered(case, results, has_held=bool(comparison.recovered))
    calls = {result.probe.identity: result.probe for result in results}
    with case.rerun() as (again, symptoms):
        probe(again, case.rounds, case.plan_repeat(comparison.faulty.starts))
        failed = _find_unanswered(case, again, list(calls.values()))
        if failed is None:
            return HELD
        # A client under test must not need a restart, whatever has broken it.  A reply shows that it still reaches a host.
        if case.tests_clients and not case.judges_theft and not failed.has_reply:
            signs = Signs(symptoms.describe(), symptoms.find_client_crashes())
            again.restart_clients()
            restarted = probe(again, case.rounds, Pace([Step([failed.probe] * paces.CONFIRMATIONS)]))
            if all(result.is_success for result in restarted.last.results) and restarted.last.is_complete:
                return blame_clients(case, [failed], signs)
    return mark_unanswered(case, [failed], has_held=bool(comparison.recovered))


def _check_alone(case: Case, comparison: Comparison) -> Outcome:
    """Probe operations without the writes whose probes may have ended their stall.  Production may never make those writes."""
    for names, cause in list_selections(case, comparison.faulty):
        alone = replace(case, rounds=case.rounds.select(names))
        stall = _call_rounds_again(alone, may_stop_early=False)
        comparison = alone.compare(stall.table)
        # A failed call is not a stall here, because `release` may be the only way to let `acquire` succeed.
        if not comparison.list_never_answered():
            continue
        comparison, _, is_compared = _seek_excuses(alone, comparison)
        if any(not result.is_answered for result in comparison.list_unexcused(stall.table.last)) and not comparison.has_whole_round:
            signs = stall.signs._replace(lines=[cause, *stall.signs.lines])
            return _judge_stall(alone, stall._replace(signs=signs), comparison, is_compared=is_compared)
    return HELD


# -- a system that does not work --------------------------------------------------------------------


def _judge_stuck(case: Case, stall: _Stall, comparison: Comparison) -> Outcome:
    """Judge a system with a whole round, in which some call never succeeds again.  That is a doubt unless an excuse is wrong."""
    table = stall.table
    unanswered = {result.probe.identity for result in table.last.results if not result.is_answered}
    contested = [call for call in case.list_contested(comparison) if call.identity in unanswered]
    if contested:
        with case.run_control() as control:
            revived = list_revived(case, control, contested)
        outcome = check_slowly(case, table, revived)
        if not isinstance(outcome, Mark):
            return outcome
    # A restarted client may fetch a new key, so after a theft its success shows no bug.
    if not case.judges_theft:
        cured = stall.restarted.succeeded & comparison.expected
        if results := table.last.select(cured - comparison.unsuccessful - table.join(stall.overtime).succeeded):
            return blame_clients(case, results, stall.signs)
    return doubt_lasting_failure(case, comparison.list_stuck()[0], table.last.start)


def _judge_stall(case: Case, stall: _Stall, comparison: Comparison, *, is_compared: bool) -> Outcome:
    """Judge a stall that the control run does not excuse."""
    table, last = stall.table, stall.table.last
    # The report names the call that was unanswered in the most rounds.  Among equals, the run's own calls come first.
    counts: Counter[tuple[str, str]] = Counter()
    for each in table.rounds:
        counts.update({result.probe.identity for result in comparison.list_unexcused(each)})
    results = sorted(comparison.list_unexcused(last), key=lambda result: -counts[result.probe.identity])
    if not results:  # only an incomplete round is not whole without an unanswered call
        return Unproved("the run stopped while its recovery was checked", is_owed=True)
    errors, first = describe_errors(case, results), results[0]
    ending = "got only errors" if first.has_reply else "was not answered"
    is_dead = last.is_dead and case.rounds.is_unrestricted
    subject = "no call succeeded" if is_dead else f"{case.caller.describe(first.probe)} {ending}"
    problem = f"{subject} within {last.start:,.0f} virtual seconds after the faults had ended"
    if unproved := withhold(case, f"{problem} ({errors[0]})", is_certain=is_compared and case.has_reached_deadline(table)):
        return unproved
    if not case.is_brief and _is_intermittent(results, table.join(stall.overtime)):
        repaired = check_burst(case, comparison, results)
        if repaired is not None:
            return repaired
    # The stall is proved.  The remaining cases find its cause, and the least drastic cure comes first.
    if enough := next(filter(comparison.is_whole, stall.overtime.rounds), None):
        advice = advise_deadline(enough.start)
    elif comparison.is_whole(stall.restarted):
        return blame_clients(case, results, stall.signs)
    elif (crashed := blame_crash(case, results, stall.signs)) is not None:
        return crashed
    else:
        advice = advise_declaration(first, stall.overtime.last.start if stall.overtime.rounds else None)
    calls = case.probes.calls if is_dead else list_calls_like(case, first.probe)
    return fail(case, "no-recovery", problem, [errors[0], *first.describe_reply(), *errors[1:], advice, *stall.signs.lines], calls)


def _is_intermittent(stalled: Sequence[Result], table: Table) -> bool:
    """Return True if each of the stalled calls has succeeded in some round, and so has its operation on its client."""
    succeeded = table.succeeded
    return all(succeeded.issuperset(result.probe.subjects) for result in stalled)
