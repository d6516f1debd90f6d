"""The check `NoHang`: a system has recovered when it answers one whole round of calls within the deadline.

The probes come after the record is made, so no property sees them, and they are in neither the history nor the digest.

Many correct systems leave some calls unanswered, as with a 404 or a long poll.  Waiting for the deadline in each of their runs would be
slow.  So if a system partly works, the control run comes first.  Only if it excuses too little is the run replayed, and given its time.  One
process cannot keep both runs, because they share the state of modules.

A revocation is meant to make hosts refuse some calls.  So a run with a theft is compared twice.  A control run that repeats the theft shows
the harm of the other faults.  One without it shows the harm of the theft, where a refusal is never a violation.

Each `check` method returns a `Finding` on its own question, and the run gets the worst one.  Only `_mark_rounds` says that the rounds were
answered, so every path that accepts them goes through it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from math import inf
from typing import NamedTuple

from ...properties.history import FAIL, OK, Event, Incident, Operation, Value
from ...properties.verdict import Evidence, Status, Verdict
from ..base.frame_lines import replace_lines
from ..base.marks import BY_CHANCE, HELD, Finding, Mark, excuse, skip
from ..record import Doubt, Record, Severity
from ..schedule import Schedule
from ..workload.awaited import Awaited
from ..workload.clients import Overdue
from .backlog import call_burst, is_intermittent
from .caller import Caller, Probe, Result
from .control import CONFIRMATIONS, Excuses, call_control_rounds, call_suspects, list_due_keys, list_thefts, make_control
from .horizon import UNJUDGED, limit_probes
from .probes import Probes
from .promise import DEFAULT_DEADLINE, doubt_outage, find_damaged
from .read_back import await_keys, list_unreadable, read_key
from .relapse import RelapseWatch
from .retries import check_retries
from .rounds import Round, Rounds, Subject, list_starts
from .slow_round import SlowRound
from .symptoms import Symptoms
from .traffic import Traffic

__all__ = ["HangCheck", "Terms", "judge_overdue"]

_OPTIONAL_WORK = 20_000
"""The events and wake-ups that a wait may cost if it can only lead to a warning or to advice."""

_OVERTIME = (2, 10)
"""The multiples of the deadline at which a failed system is called again, to see whether a longer deadline would pass."""

_MOST_EXTRA_ROUNDS = 600
"""The rounds that may fill the silences until the deadline.  By default, that is one a second."""

_SHOWN = 3
"""The unanswered calls that a report lists."""

_NO_PROBES = skip("every operation has `may_block`, or is never called", code="")
_RAISE_FAILED = "Let the operation return or raise `Failed` for the errors that are right."
_CATCH_UP = "Let the operation retry, or let the system catch up by itself."

_Replay = Callable[[Schedule, bool], AbstractContextManager[Caller]]


class Terms(NamedTuple):
    """The facts of a run's recovery phase.

    Attributes:
        is_owed: Whether to assume that the system has to recover.  If not, waits are short and a stall is a doubt.
        deadline: The virtual seconds that it gets.
        began: The virtual time at which the phase began.
        caught_up: The seconds that the phase was prolonged for.
        missing: The acknowledged keys that the read-back could not read.
    """

    is_owed: bool
    deadline: float
    began: float
    caught_up: float
    missing: Sequence[Value]


@dataclass
class _Stall:
    """The rounds of a system, until it has shown that it works.

    Attributes:
        is_provisional: Whether the rounds have stopped early, for the control run.
        symptoms: The hosts' own errors, and their stacks.
        overtime: The rounds after the deadline.
        restarted: A last round with restarted clients.
        cut_off: A call whose excuse has ended with a restart of the control run's clients.
    """

    rounds: list[Round] = field(default_factory=list)
    is_provisional: bool = False
    symptoms: list[str] = field(default_factory=list)
    overtime: list[Round] = field(default_factory=list)
    restarted: Round | None = None
    cut_off: Probe | None = None


class HangCheck:
    """Checks one finished run.

    Args:
        caller: The caller of the run.
        record: Its record, which has no failure.
        terms: The facts of its recovery phase.
        replay: Closes the run, executes a schedule without properties, and gives the caller of that run.  Its flag marks a control run.
    """

    def __init__(self, caller: Caller, record: Record, terms: Terms, replay: _Replay) -> None:
        self._caller = caller
        self._record = record
        self._terms = terms._replace(deadline=caller.options.limit_wait(terms.deadline))
        self._full_deadline = terms.deadline
        self._starts = list_starts(self._terms.deadline, is_brief=caller.options.brief)
        self._replay = replay
        self._options = caller.options
        self._horizon = caller.options.horizon
        self._hosts = tuple(caller.world.system)
        self._client_hosts = {name: state.machine.name for name, state in caller.clients.states.items()}
        self._work = None if terms.is_owed else _OPTIONAL_WORK
        self._probes = Probes(caller.operations, record.history.operations)
        self._rounds = Rounds(self._probes, caller.world.clients, terms.began, caller.clients.refused)
        self._tests_clients = caller.clients.are_under_test
        self._has_lost_host = bool(find_damaged(caller.world))
        self._excuses = Excuses()
        self._thefts = list_thefts(record)
        self._is_judging_theft = False
        self._crashes: dict[str, Incident] = {}
        self.problem = ""
        """The first stall that the control run has not excused."""

    # -- without faults ---------------------------------------------------------------------------

    def check_silence(self) -> Finding:
        """Return an invalid verdict if a system that answered at first now replies to no probe."""
        caller, deadline = self._caller, self._terms.deadline
        success = caller.clients.last_success
        with caller.detach() as events:
            if success is None:
                return skip("no call succeeded", code="")  # a search reports that as `nothing-ok`
            if not self._probes.names:
                return _NO_PROBES
            symptoms, awaited = Symptoms(caller.world, events), Awaited(caller.world)
            last = Round(0.0, is_complete=False)
            for last in self._rounds.call_all(caller, self._starts, deadline):
                # There is no control run to compare with, so any sign of life has to count.
                if not last.is_dead or any(result.outcome is FAIL and result.has_reply for result in last.results):
                    return HELD
                caller.note_stall("with no fault active, no call succeeded")
                limit_probes(caller)
            if self._horizon is not None:
                return UNJUDGED
            errors = self._describe_errors(Excuses().list_unexcused(last))
            waits = awaited.describe_unanswered()
        # Error replies come from a live host, which may rightly have run out of something.
        if any(result.has_reply for result in last.results):
            return _doubt_exhaustion(errors[0])
        reason = f"the system stopped answering after {success.time:.3f} s, in a run without faults or lost messages"
        if not self._has_reached_deadline(last):
            return _doubt_confirmation(f"{reason}, and the deadline was not reached")
        advice = f"no call was answered in another {deadline:,.0f} virtual seconds; if that is by design, give the operation `may_block`"
        calls = [call for call in self._probes.calls if call.id == success.operation or not call.ok]
        return self._fail("hang", reason, [advice, *errors, *symptoms.describe(), *waits], calls)

    # -- after faults -----------------------------------------------------------------------------

    def check_recovery(self, tear_down: Callable[[], None]) -> Finding:
        """Judge whether the system recovers.  `tear_down` tears the run's hosts down."""
        if self._tests_clients:
            self._rounds.add_each_client(self._caller.clients.refused)
        with self._caller.detach() as events:
            missing = list_unreadable(self._caller, self._terms.missing)  # first, because a probe may write such a key again
            if missing:
                self._caller.note_stall(f"after the faults, the acknowledged key {missing[0]!r} was unreadable")
            stall = self._probe(self._caller, events, may_stop_early=not self._options.brief)
            retried = self._check_retries(stall)
            tear_down()  # entering the drive once more would cost as much as the probes
        if self._horizon is not None:  # the other checks make runs of their own, which a question does not see
            return UNJUDGED if missing or self._horizon.ended or not self._is_settled(stall) else retried
        checks: list[Callable[[], Finding]] = []
        if missing:
            checks.append(partial(self._check_keys, missing))
        if self._is_settled(stall):
            checks.append(partial(self._check_settled, stall))
        else:
            # A dead system explains its unreadable keys.  In a live one, a lost key explains the unanswered calls.
            checks.insert(len(checks) if stall.is_provisional else 0, partial(self._check_stall, stall))
        findings = [_run_checks(*checks)]
        if self._thefts and not isinstance(findings[0], Verdict):
            self._begin_judging_theft()
            findings.append(_run_checks(*checks))
        return min(*findings, retried, key=_rank)

    def _check_retries(self, stall: _Stall) -> Finding:
        """Return a warning if a system that serves new requests never answers an interrupted one."""
        if self._options.brief or stall.rounds[-1].is_dead:
            return HELD  # the rounds judge a dead system, and a glance looks for no warnings
        return check_retries(self._caller, self._probes, self._record.strikes, self._terms.deadline)

    def is_stall(self, result: Finding) -> bool:
        """Return True if the result of `check_recovery` is a violation, or may become one with a longer wait."""
        if isinstance(result, Doubt):
            # Without `problem`, the doubt rests on weak evidence, which no wait turns into a violation.
            return bool(self.problem) and (not self._terms.is_owed or result.severity is Severity.UNKNOWN)
        return isinstance(result, Verdict)

    def _begin_judging_theft(self) -> None:
        """Leave the thefts out of later control runs, and excuse all refusals but those of a whole operation."""
        self._is_judging_theft = True
        self._withdraw_excuses()

    def _withdraw_excuses(self) -> None:
        """Forget the results of all control runs."""
        self._excuses = Excuses(recovered=self._excuses.recovered)
        if self._is_judging_theft:
            self._excuses.is_dead = True
            self._excuses.refused.update(each for each in self._rounds.expected if not isinstance(each, str))

    def _probe(self, caller: Caller, events: Sequence[Event], *, may_stop_early: bool) -> _Stall:
        """Call rounds until the deadline, or until the system works."""
        world, deadline = caller.world, self._terms.deadline
        began, symptoms, stall = world.now, Symptoms(world, events), _Stall()
        awaited = None
        self._keep_late_stacks(caller)
        for each in self._rounds.call_all(caller, self._starts, deadline, self._work):
            stall.rounds.append(each)
            self._excuses.recovered.update(result.probe.identity for result in each.results if result.is_answered)
            if self._is_settled(stall):
                return stall
            caller.note_stall("after the faults, calls that used to succeed were refused")  # an unanswered call has been noted before
            # A system that partly works is usually correct, and the control run shows that sooner than the deadline does.
            if may_stop_early and each.has_success and len(stall.rounds) > 1:
                stall.is_provisional = True
                return stall
            limit_probes(caller)
            if len(stall.rounds) == 2:  # not earlier, because most runs end before it
                awaited = Awaited(world)
        if not stall.rounds:
            stall.rounds.append(Round(0.0, is_complete=False))
        # The rest gathers evidence for a violation, which needs both a promise and the whole deadline.
        if not self._terms.is_owed or not self._has_reached_deadline(stall.rounds[-1]):
            return stall
        stall.symptoms = symptoms.describe()
        self._crashes = symptoms.find_client_crashes()
        awaited = awaited or Awaited(world)
        if not stall.symptoms and not any(result.has_reply for result in self._excuses.list_unexcused(stall.rounds[-1])):
            stall.symptoms = awaited.describe_unanswered()
        else:  # the errors come last, because a short report leaves out the middle
            stall.symptoms = awaited.describe_background() + stall.symptoms
        if not self._options.brief:
            stall.overtime = list(self._call_overtime(caller, began))
        caller.restart_clients()
        # This round comes last, because the restart has destroyed the state of the clients.
        stall.restarted = self._rounds.call_long(caller, Round(world.now - began))
        return stall

    def _call_overtime(self, caller: Caller, began: float) -> Iterator[Round]:
        """Yield the rounds after the deadline that the limit on work allows."""
        for factor in _OVERTIME:
            start = factor * self._terms.deadline
            if caller.wait(began + start - caller.world.now, _OPTIONAL_WORK):
                yield self._rounds.call_long(caller, Round(start))

    def _check_stall(self, stall: _Stall) -> Finding:
        """Compare a stall with the control run."""
        if self._is_settled(stall) and not self._list_contested(stall):
            return self._check_settled(stall)
        slow = SlowRound(self._probes, self._rounds, stall.rounds, self._full_deadline, self._work)
        with self._replay_without_faults() as control, control.detach():
            steps = call_control_rounds(control, self._probes, self._rounds, stall.rounds, self._excuses)
            revived = self._seek_excuses(stall, slow, control, steps)
            is_compared = not control.world.stopped
        # The uncertain calls may have taken effect in another order than that control run has tried.
        if revived is None and (suspects := self._list_suspects(stall)):
            with self._replay_without_faults() as control, control.detach():
                steps = call_suspects(control, self._probes, self._rounds, suspects, self._excuses)
                revived = self._seek_excuses(stall, slow, control, steps)
        if revived is not None:
            return self._check_excuses(stall, slow, revived)
        # Refusals are answers, so a round can be whole although an operation never succeeds.
        if not stall.is_provisional and any(map(self._excuses.is_whole, stall.rounds)):
            return self._check_stuck(stall, slow)
        if not stall.is_provisional:
            return self._judge(stall, is_compared=is_compared)
        with self._replay(self._record.schedule, False) as again, again.detach() as events:
            # The control run has closed the faulty run, so only a replay can get the rest of its time.
            patient = self._probe(again, events, may_stop_early=False)
        return self._check_stall(patient)

    def _check_excuses(self, stall: _Stall, slow: SlowRound, revived: Sequence[Probe]) -> Finding:
        """Judge a stall that the control run has too.  The probes may have caused it there, by their bursts or by their silences."""
        finding = _run_checks(
            partial(self._check_revived, stall, slow, revived),
            partial(self._check_cut_off, stall),
            partial(self._check_lapsed, stall),
        )
        if not isinstance(finding, Mark):
            return finding
        return self._doubt_excuse(stall, revived) or min(self._check_settled(stall), finding, key=_rank)

    def _check_settled(self, stall: _Stall) -> Finding:
        """Judge rounds that lack only excused answers."""
        return _run_checks(partial(self._mark_rounds, stall), partial(self._check_traffic, stall), partial(self._check_late, stall))

    def _check_late(self, stall: _Stall) -> Finding:
        """Judge a recovery that follows many failed probes.  Their errors may have masked the stall, the more so at a short deadline."""
        is_whole, deadline = self._excuses.is_whole, self._terms.deadline
        failed = list(takewhile(lambda each: not is_whole(each), stall.rounds))
        if self._options.brief or self._has_few_errors(failed) or self._recovers_by_time(stall):
            return HELD
        starts = [each.start for each in stall.rounds]
        watch = RelapseWatch(self._rounds, is_whole)
        with self._replay(self._record.schedule, False) as again, again.detach() as events:
            symptoms = Symptoms(again.world, events)
            list(self._rounds.call_all(again, starts, deadline))
            watch.call(again)
            lines = symptoms.describe()
        if watch.needs_control:
            with self._replay_without_faults() as control, control.detach():
                list(self._rounds.call_all(control, starts))
                watch.compare(control)
        if watch.is_lasting:
            return HELD
        # The visits' own calls may end a relapse, and a lost host has to be ejected again and again.
        if watch.relapse is not None and watch.is_final and not self._has_lost_host:
            return self._judge_relapse(watch.relapse, lines)
        if deadline < DEFAULT_DEADLINE and not self._passes_by_default():
            error = self._describe_errors(self._excuses.list_unexcused(failed[-1]) or failed[-1].results)[0]
            return self._doubt_failure(f"only frequent calls ended a stall ({error})", is_certain=True) or _doubt_mask(error)
        return skip("calls ended a stall, and it could not be shown that the recovery lasts", _CATCH_UP, warn_after=BY_CHANCE)

    def _has_few_errors(self, rounds: Iterable[Round]) -> bool:
        """Return True if stale connections can explain the unexcused calls.  Each client may have one to each host that was struck."""
        errors = sum(len(self._excuses.list_unexcused(each)) for each in rounds)
        struck = {host for strike in self._record.strikes for host in strike.hosts}
        return errors <= len(self._client_hosts) * max(len(struck), 1)

    def _recovers_by_time(self, stall: _Stall) -> bool:
        """Return True if the same number of rounds has few errors when they all come after the time of the recovery."""
        ended = max((result.end.time for each in stall.rounds for result in each.results if result.end is not None), default=0.0)
        with self._replay(self._record.schedule, False) as again, again.detach():
            again.wait(ended - again.world.now)
            return self._has_few_errors(self._rounds.call_all(again, [0.0] * len(stall.rounds)))

    def _passes_by_default(self) -> bool:
        """Return True if a round is whole at the pace of the default deadline."""
        starts = list_starts(DEFAULT_DEADLINE, is_brief=False)
        with self._replay(self._record.schedule, False) as again, again.detach():
            return any(map(self._excuses.is_whole, self._rounds.call_all(again, starts, DEFAULT_DEADLINE)))

    def _judge_relapse(self, relapse: Round, symptoms: Sequence[str]) -> Verdict | Doubt:
        """Judge a stall that the probes have only masked."""
        results = self._excuses.list_unexcused(relapse)
        errors, probe = self._describe_errors(results), results[0].probe
        problem = f"{self._caller.describe(probe)} kept failing after the faults, except for a while after many calls"
        cause = f"the calls only hid the failure: it returned after {relapse.start:,.0f} idle seconds, and does not without faults"
        calls = [call for call in self._probes.calls if self._probes.copy(call).identity == probe.identity]
        doubt = self._doubt_failure(f"{problem} ({errors[0]})", is_certain=True)
        return doubt or self._fail("no-recovery", problem, [*errors, cause, *symptoms], calls)

    def _mark_rounds(self, stall: _Stall) -> Mark:
        """Return `HELD` if some round needs no excuse, and otherwise name the excused operations."""
        if not self._probes.names:
            return _NO_PROBES
        strict = Excuses()
        if any(map(strict.is_whole, stall.rounds)):
            return HELD
        if not self._probes.latest_ok and all(each.is_dead for each in stall.rounds):
            return skip("no call succeeded, with or without faults", code="")  # a search reports that as `nothing-ok`
        excused = strict.list_unexcused(stall.rounds[-1])
        working = {name for name, _ in self._excuses.recovered}
        # A stock may have run out, or the faults may have broken the operation.  This run cannot distinguish the two.
        lost = [each for each in excused if each.probe.identity in self._excuses.answered and each.probe.operation not in working]
        if lost:
            reason = f"{_name_operations(lost)} got no answer after the faults, and stopped working later without faults too"
            return excuse(f"{reason} ({_quote_errors(lost)})", _RAISE_FAILED)
        return _excuse_calls(excused, has_held=bool(working))

    def _check_lapsed(self, stall: _Stall) -> Finding:
        """Compare both runs again without long silences, if a call worked in the control run until one of them.

        An idle timeout breaks a connection just as a fault does, so a program that never reconnects would be its own excuse.  A key that
        expires, or a stock that runs out, does so under traffic too.
        """
        excuses, rounds = self._excuses, self._rounds
        failed = [result.probe.identity for result in stall.rounds[-1].results if result.outcome is not OK]
        survived = [excuses.lapsed[identity] for identity in failed if identity in excuses.lapsed]
        if not survived or rounds.longest_silence < inf:
            return HELD  # no excuse comes from a silence, or this is the second comparison already
        rounds.longest_silence = max(min(survived), self._terms.deadline / _MOST_EXTRA_ROUNDS)
        self._withdraw_excuses()
        # The faulty run gets the same traffic, because a silence may have caused its stall too.
        with self._replay(self._record.schedule, False) as again, again.detach() as events:
            steady = self._probe(again, events, may_stop_early=stall.is_provisional)
        result = self._check_stall(steady)
        self._excuses, rounds.longest_silence = excuses, inf  # the remaining checks judge the original rounds
        return result

    def _find_cut_off(self, stall: _Stall, control: Caller, revived: Sequence[Probe]) -> Probe | None:
        """Return a call that gets no reply on a client under test, and that a restart of the clients repairs in the control run."""
        if not self._tests_clients or self._is_judging_theft:
            return None
        working = {subject for each in stall.rounds for subject in each.succeeded}
        suspects: dict[tuple[str, str], Probe] = {}
        for result in stall.rounds[-1].results:
            subject = result.probe.operation, result.probe.client
            # A reply shows that the client reaches a host, which may have a quota for each session.
            if not result.is_answered and not result.has_reply and subject not in working and result.probe not in revived:
                suspects.setdefault(subject, result.probe)
        if suspects:
            control.restart_clients()
        return next((probe for probe in suspects.values() if _keeps_succeeding(control, probe)), None)

    def _check_cut_off(self, stall: _Stall) -> Finding:
        """Judge a client under test that needs a restart even without faults, as when a server limits the age of its connections."""
        probe, deadline = stall.cut_off, self._terms.deadline
        if probe is None:
            return HELD
        with self._replay(self._record.schedule, False) as again, again.detach() as events:
            symptoms, last = Symptoms(again.world, events), Round(0.0, is_complete=False)
            self._keep_late_stacks(again)
            for last in self._rounds.call_all(again, self._starts, deadline, self._work):
                if (probe.operation, probe.client) in last.succeeded:
                    return HELD
            failed = again.call_after_silence(probe)
            lines = symptoms.describe()
            self._crashes = symptoms.find_client_crashes()
            again.restart_clients()
            if failed.is_answered:
                return HELD
            if not _keeps_succeeding(again, probe):
                return _doubt_mixed(self._describe_errors([failed])[0])  # a restart helps only without faults
        return self._judge_clients([failed], lines, is_certain=self._has_reached_deadline(last))

    def _check_stuck(self, stall: _Stall, slow: SlowRound) -> Verdict | Doubt:
        """Judge a system with a whole round, in which some call never succeeds again.  That is a warning unless an excuse is wrong."""
        unanswered = {result.probe.identity for result in stall.rounds[-1].results if not result.is_answered}
        contested = [probe for probe in self._list_contested(stall) if probe.identity in unanswered]
        if contested:
            with self._replay_without_faults() as control, control.detach():
                revived = slow.list_revived(control, contested)
            result = self._check_revived(stall, slow, revived)
            if not isinstance(result, Mark):
                return result
        # A restarted client may fetch a new key, so after a theft its success shows no bug.
        if stall.restarted is not None and not self._is_judging_theft:
            cured = stall.restarted.succeeded.intersection(self._rounds.expected)
            cured.difference_update(self._excuses.refused, *(each.succeeded for each in (*stall.rounds, *stall.overtime)))
            if results := stall.rounds[-1].select(cured):
                return self._judge_clients(results, stall.symptoms)
        return _doubt_refusal(self._describe_errors(self._list_stuck(stall))[0], stall.rounds[-1].start)

    def _judge_clients(self, results: Sequence[Result], symptoms: Sequence[str], *, is_certain: bool = True) -> Verdict | Doubt:
        """Judge calls that work again only after a restart of the clients."""
        errors = self._describe_errors(results)
        call = self._probes.find_first_stalled(result.probe for result in results)
        probe = results[0].probe if call is None else self._probes.copy_exactly(call)
        when = "after the recovery phase" if call is None else f"at {call.invoked_at:.3f} s"
        first = f"{self._caller.describe(probe)} by {probe.client} was the first to fail for good, {when}"
        problem = "calls were answered again only when the clients were restarted"
        # The operations are then only test code, and their mistakes must not fail the system.
        if not self._tests_clients:
            remedy = "To fail such a run, set `clients_under_test = True`.  Otherwise let the operation reconnect after an error."
            return Doubt("stuck-operation", Severity.WARNING, f"After faults, {problem} ({first}; {errors[0]}).", remedy)
        if doubt := self._doubt_failure(f"{problem} ({errors[0]})", is_certain=is_certain):
            return doubt
        if (crashed := self._judge_crash(results, symptoms)) is not None:
            return crashed
        advice = "if a client may need a restart, set `clients_under_test = False`"
        calls = [each for each in self._probes.calls if (probe.operation, probe.client) in self._probes.copy_exactly(each).subjects]
        lines = [*errors, *results[0].describe_reply(), first, advice, *results[0].stack, *symptoms]
        host = self._client_hosts[results[0].probe.client]
        return self._fail("no-recovery", problem, lines, calls, host)

    def _seek_excuses(self, stall: _Stall, slow: SlowRound, control: Caller, steps: Iterable[None]) -> list[Probe] | None:
        """Take the steps of a control run until it excuses the stall, or else return None.  Return the calls whose excuse does not last."""
        if not any(self._is_settled(stall) for _ in steps):
            return None
        last = stall.rounds[-1]
        if self._excuses.find_mixed(last):  # a later step may show the same error as the faulty run
            for _ in steps:
                if not self._excuses.find_mixed(last):
                    break
        contested = self._list_contested(stall)
        revived = slow.list_revived(control, contested) if contested else []
        stall.cut_off = self._find_cut_off(stall, control, revived)  # last, because it restarts the clients
        return revived

    def _list_contested(self, stall: _Stall) -> list[Probe]:
        last = stall.rounds[-1]
        stuck = set(self._rounds.expected).difference(*(each.succeeded for each in stall.rounds))
        return self._excuses.list_contested(last, self._probes, last.select(stuck))

    def _check_revived(self, stall: _Stall, slow: SlowRound, revived: Sequence[Probe]) -> Finding:
        """Return an invalid verdict if a call fails throughout a slow round, and succeeds throughout the same round without faults."""
        findings: list[Finding] = [HELD]
        while revived:
            with self._replay(self._record.schedule, False) as again, again.detach() as events:
                symptoms = Symptoms(again.world, events)
                self._keep_late_stacks(again)
                stalled = slow.find_stalled(again, revived)
                if stalled is None:
                    break
                probe, attempts = stalled
                lines = symptoms.describe()
                self._crashes = symptoms.find_client_crashes()
                again.restart_clients()
                blames_clients = again.call(probe)[0].outcome is OK
            position, failed = revived.index(probe), attempts.results[-1]
            # The attempts have changed this replay, so the remaining calls get a new one.
            earlier, revived = revived[:position], revived[position + 1 :]
            is_refused = any(result.is_answered for result in attempts.results)
            # A revocation is meant to cause refusals.
            if is_refused and self._is_judging_theft:
                continue
            [error] = self._describe_errors([failed])
            evidence = self._compare_slowly(slow, earlier, failed)
            if evidence is Status.VALID:
                findings.append(HELD if is_refused else _excuse_calls([failed], has_held=True))
            elif evidence is Status.UNKNOWN:
                findings.append(_doubt_mixed(error))
            elif blames_clients:
                result = self._judge_clients([failed], lines, is_certain=attempts.is_complete)
                if isinstance(result, Verdict):
                    return result
                findings.append(result)
            elif is_refused and (slow.has_success or not stall.rounds[-1].is_dead):
                # A working system may rightly refuse one call for ever.
                findings.append(_doubt_refusal(error, self._terms.deadline))
            else:
                problem = f"{self._caller.describe(probe)} kept failing for {self._terms.deadline:,.0f} virtual seconds after the faults"
                calls = [call for call in self._probes.calls if self._probes.copy(call).identity == probe.identity]
                lines = [error, *failed.describe_reply(), _advise_declaration(failed, None), *lines]
                doubt = self._doubt_failure(f"{problem} ({error})", is_certain=attempts.is_complete)
                return doubt or self._fail("no-recovery", problem, lines, calls)
        return min(findings, key=_rank)

    def _compare_slowly(self, slow: SlowRound, earlier: Sequence[Probe], failed: Result) -> Status:
        """Return `invalid` if only the faults explain a stalled call, `valid` if other calls do, and `unknown` for mixed evidence."""
        with self._replay_without_faults() as control, control.detach():
            other = slow.find_other_cause(control, failed.probe)
        # The same error without faults needs no further run.
        if other is not None and other.error == failed.error:
            return Status.VALID
        with self._replay_without_faults() as control, control.detach():
            same = slow.call_control(control, earlier, failed.probe)
        failures = sum(result.outcome is not OK for result in same.results)
        if other is not None:
            same.results.append(other)
        elif same.is_complete and not failures:
            return Status.INVALID
        elif 2 * failures < len(same.results):  # rare errors do not explain a call that always fails
            return Status.UNKNOWN
        excuses = Excuses()
        excuses.add(same, is_long=False)
        return Status.VALID if excuses.has_error(failed) else Status.UNKNOWN

    def _check_traffic(self, stall: _Stall) -> Finding:
        """Return a warning if the system has recovered only because the rounds left it alone."""
        traffic = Traffic(self._probes.calls, stall.rounds, self._rounds.expected, self._terms.deadline)
        if self._options.brief or not traffic.late:
            return HELD
        with self._replay(self._record.schedule, False) as again, again.detach():
            starved = traffic.find_starved(again)
        if traffic.is_cut_short:
            reason = "the system recovered after a silence, and steady traffic took too many events to simulate"
            return skip(reason, "Lower `recovery_time`.", warn_after=BY_CHANCE)
        if starved is None:
            return HELD
        [error] = self._describe_errors([starved])
        message = f"After faults, the system recovered only when left alone, and not with a call every {traffic.gap:.3g} s ({error})."
        return Doubt("stuck-operation", Severity.WARNING, message, "Do not let a refused call restart the timer of a breaker or a lease.")

    def _list_suspects(self, stall: _Stall) -> list[Result]:
        """Return the problems of single calls that no control run has examined."""
        last, excuses = stall.rounds[-1], self._excuses
        # The search is expensive, and a single call is unlikely to explain a system that serves nothing.
        if self._options.brief or (last.is_dead and not excuses.is_dead):
            return []
        return [each for each in (*excuses.list_unexcused(last), *self._list_stuck(stall)) if each.probe.identity not in excuses.examined]

    def _is_settled(self, stall: _Stall) -> bool:
        return any(map(self._excuses.is_whole, stall.rounds)) and not self._list_stuck(stall)

    def _list_stuck(self, stall: _Stall) -> list[Result]:
        """Return the latest results of the operations and calls that used to succeed, and do so in no round."""
        stuck = set(self._rounds.expected).difference(self._excuses.refused, *(each.succeeded for each in stall.rounds))
        return stall.rounds[-1].select(stuck)

    def _doubt_excuse(self, stall: _Stall, revived: Sequence[Probe]) -> Doubt | None:
        """Return a warning if the system stops working without faults too, or if a call is excused by a different error."""
        if revived or not self._probes.latest_ok or not all(each.is_dead for each in stall.rounds):
            self._excuses.recovered.update(probe.identity for probe in revived)  # the slow round has judged them
            mixed = self._excuses.find_mixed(stall.rounds[-1])
            return None if mixed is None else _doubt_mixed(self._describe_errors([mixed])[0])
        # Every call is excused, so even a system that never recovers would pass.
        error = self._describe_errors(Excuses().list_unexcused(stall.rounds[-1]))[0]
        return _doubt_revocation(error) if self._thefts else _doubt_exhaustion(error)

    def _judge(self, stall: _Stall, *, is_compared: bool) -> Verdict | Doubt:
        """Return the verdict or the doubt on a stall that the control run does not excuse."""
        excuses, last = self._excuses, stall.rounds[-1]
        # The report names the call that was unanswered in the most rounds.  Among equals, the run's own calls come first.
        counts: Counter[tuple[str, str]] = Counter()
        for each in stall.rounds:
            counts.update({result.probe.identity for result in excuses.list_unexcused(each)})
        results = sorted(excuses.list_unexcused(last), key=lambda result: -counts[result.probe.identity])
        # Only an incomplete round is not whole without an unanswered call.
        if not results:
            return _doubt_confirmation("the run stopped while its recovery was checked")
        errors = self._describe_errors(results)
        outcome = "got only errors" if results[0].has_reply else "was not answered"
        subject = "no call succeeded" if last.is_dead else f"{self._caller.describe(results[0].probe)} {outcome}"
        problem = f"{subject} within {last.start:,.0f} virtual seconds after the faults had ended"
        if doubt := self._doubt_failure(f"{problem} ({errors[0]})", is_certain=is_compared and self._has_reached_deadline(last)):
            return doubt
        if doubt := self._doubt_backlog(stall, results, errors[0]):
            return doubt
        # The stall is proved.  The remaining cases find its cause, and the least drastic cure comes first.
        if enough := next(filter(excuses.is_whole, stall.overtime), None):
            advice = _advise_deadline(enough.start)
        elif stall.restarted is not None and excuses.is_whole(stall.restarted):
            return self._judge_clients(results, stall.symptoms)
        elif (crashed := self._judge_crash(results, stall.symptoms)) is not None:
            return crashed
        else:
            advice = _advise_declaration(results[0], stall.overtime[-1].start if stall.overtime else None)
        calls = [call for call in self._probes.calls if last.is_dead or self._probes.copy(call).identity == results[0].probe.identity]
        return self._fail("no-recovery", problem, [errors[0], *results[0].describe_reply(), *errors[1:], advice, *stall.symptoms], calls)

    def _doubt_backlog(self, stall: _Stall, stalled: Sequence[Result], error: str) -> Doubt | None:
        """Return a doubt if more calls than the rounds have made end the stall within the deadline, unless they only mask it."""
        if self._options.brief or not is_intermittent(stalled, [*stall.rounds, *stall.overtime]):
            return None
        subjects: set[Subject] = {result.probe.identity for result in stalled}

        def shows_recovery(latest: Round) -> bool:
            # A refusal counts as an answer, but it is not a recovery.
            return self._excuses.is_whole(latest) and all(result.is_success for result in latest.select(subjects))

        watch = RelapseWatch(self._rounds, shows_recovery)
        with self._replay(self._record.schedule, False) as again, again.detach():
            burst = call_burst(again, self._rounds, shows_recovery, self._starts)
            if burst is None:
                return None
            watch.call(again)
        if watch.needs_control:
            with self._replay_without_faults() as control, control.detach():
                for _ in range(burst.rounds):  # they may use up a stock
                    self._rounds.call_long(control, Round(0.0))
                watch.compare(control)
        if watch.relapse is not None:
            return None
        if not burst.is_steady or not watch.is_lasting:
            return _doubt_mask(error)
        repair = f"a burst of {burst.calls:,} calls repaired that"
        message = f"After faults, calls kept failing at the pace of the probes ({error}), but {repair}."
        return Doubt("stuck-operation", Severity.WARNING, message, _CATCH_UP)

    def _check_keys(self, missing: Sequence[Value]) -> Finding:
        """Return an invalid verdict if a key stays unreadable, although it is readable after the same calls without faults."""
        due = self._list_due_keys(missing)
        if due is None:
            return skip("a key was unreadable, and the run without faults ended early", warn_after=BY_CHANCE)
        if not due:
            return HELD  # the run has deleted these keys, or they have expired
        deadline = self._terms.deadline
        with self._replay(self._record.schedule, False) as again, again.detach() as events:
            symptoms = Symptoms(again.world, events)
            waited, failed = await_keys(again, due, self._starts, self._work)
            if failed is None:
                return HELD
            if self._is_judging_theft and failed.is_answered:
                return HELD  # a revocation is meant to cause refusals
            # `await_keys` has removed the keys that became readable.
            key, lines = due[0], symptoms.describe()
            self._crashes = symptoms.find_client_crashes()
            longer, still_failed = await_keys(again, due, [(factor - 1) * deadline for factor in _OVERTIME], _OPTIONAL_WORK)
            again.restart_clients()
            blames_clients = still_failed is not None and await_keys(again, due, [0.0], None)[1] is None
        error = f"{failed.probe.operation} of {key!r}: {failed.error}"
        problem = f"the acknowledged key {key!r} was still unreadable {waited:,.0f} virtual seconds after the faults"
        if doubt := self._doubt_failure(f"{problem} ({error})", is_certain=waited >= deadline and failed.end is not None):
            return doubt
        if blames_clients:
            return self._judge_clients([failed], lines)
        advice = "the key is readable after the same calls without faults" if still_failed else _advise_deadline(deadline + longer)
        calls = [call for call in self._probes.calls if key in self._probes.copy(call).arguments.values()]
        return self._fail("unreadable-key", problem, [error, *failed.describe_reply(), advice, *lines], calls)

    def _list_due_keys(self, missing: Sequence[Value]) -> list[Value] | None:
        """Return the keys that are readable without faults, or None if the control run has stopped."""
        # The first attempt has no rests, because keys may expire in them.
        slow = SlowRound(self._probes, self._rounds, (), self._full_deadline, self._work)
        with self._replay_without_faults() as control, control.detach():
            due = list_due_keys(self._probes, missing, control.call, lambda key: read_key(control, key) is None)
            if control.world.stopped:  # all its reads fail, which excuses nothing
                return None
            if due or not slow.revives_key(control, missing):
                return due
        with self._replay_without_faults() as control, control.detach():
            return list_due_keys(self._probes, missing, partial(slow.call_rested, control), partial(slow.is_readable, control))

    # -- results ----------------------------------------------------------------------------------

    def _replay_without_faults(self) -> AbstractContextManager[Caller]:
        terms = self._terms
        kept = () if self._is_judging_theft else self._thefts
        return self._replay(make_control(self._record, self._caller.operations, terms.began, terms.began + terms.caught_up, kept), True)

    def _has_reached_deadline(self, last: Round) -> bool:
        return last.is_complete and last.start >= self._terms.deadline

    def _keep_late_stacks(self, caller: Caller) -> None:
        """Keep the stacks of late calls, if a report may blame a client.  An extra call for a stack could change the verdict."""
        if self._tests_clients and not self._options.brief:
            caller.keeps_stacks_from = caller.world.now + self._terms.deadline / 2

    def _judge_crash(self, results: Sequence[Result], symptoms: Sequence[str]) -> Verdict | None:
        """Return the verdict on a proved stall if one of its calls fails because a probe has crashed its client."""
        hosts = (self._client_hosts[result.probe.client] for result in results)
        host = next((each for each in hosts if each in self._crashes), None)
        if host is None:
            return None
        crash = self._crashes[host].detail
        problem = "failed an assertion" if crash["error"] == "AssertionError" else f"crashed with {crash['error']}"
        reason = f"the client {host} {problem} in a call after the faults, at {crash['where']}"
        origin = "Killpoint made that call to check the recovery, so it is not in the schedule"
        return self._fail("no-recovery", reason, [origin, *symptoms], (), host)

    def _describe_errors(self, results: Iterable[Result]) -> list[str]:
        errors: dict[str, str] = {}
        for result in results:
            errors.setdefault(result.probe.operation, f"{self._caller.describe(result.probe)} keeps ending with: {result.error}")
        return list(errors.values())[:_SHOWN]

    def _doubt_failure(self, problem: str, *, is_certain: bool) -> Doubt | None:
        """Return the reason why a problem that the control run does not have is not a violation, or None."""
        self.problem = self.problem or problem
        if not self._terms.is_owed:
            return doubt_outage(problem)
        # A limit on work never proves a stall, because the system might have recovered in the remaining time.
        return None if is_certain else _doubt_confirmation(problem)

    def _fail(self, kind: str, reason: str, lines: Sequence[str], calls: Iterable[Operation], *clients: str) -> Verdict:
        """Return a verdict that points at the last of the calls that succeeded, at the next one, and at the start of the recovery phase."""
        shown: list[Operation] = []
        for call in calls:
            if call.ok:
                shown = [call]
            elif not shown or shown[-1].ok:
                shown.append(call)
        events = [event.index for event in self._record.history if isinstance(event, Incident) and event.kind in ("calm", "restart")]
        # Without faults the recovery phase means nothing, so the story ends at a call.
        if kind == "hang":
            events = [shown[-1].invoked]
        evidence = Evidence(kind, (), tuple(call.id for call in shown), tuple(events[-1:]), clients + self._hosts, category="stall")
        return Verdict("NoHang", Status.INVALID, reason, replace_lines(evidence, lines))


def judge_overdue(overdue: Overdue, record: Record) -> Verdict:
    """Return the verdict on a call that had to end by itself.  A probe is not in the history, so the evidence cannot point at it."""
    invoke = overdue.invoke
    calls = [call for call in record.history.operations if call.id == invoke.operation]
    when = f"at {invoke.time:.3f} s" if calls else "after the recovery phase"
    reason = f"the call of {invoke.function} by {invoke.process} {when} did not end by itself within {overdue.timeout:g} s"
    lines = ("the operation has `must_end`, so its own code or the library that it calls must give up sooner", *overdue.stack)
    evidence = Evidence("overdue", (), tuple(call.id for call in calls), tuple(call.invoked for call in calls))
    return Verdict("NoHang", Status.INVALID, reason, replace_lines(evidence, lines))


def _run_checks(*checks: Callable[[], Finding]) -> Finding:
    """Return the worst finding of the checks.  Stop at a violation, because each check may cost several runs."""
    findings = []
    for check in checks:
        findings.append(check())
        if isinstance(findings[-1], Verdict):
            break
    return min(findings, key=_rank)


def _rank(finding: Finding) -> tuple[int, int]:
    """Return a key that sorts the worst finding first."""
    if isinstance(finding, Verdict):
        return 0, 0
    if isinstance(finding, Doubt):
        return 1, finding.severity.rank
    return (3 if finding.status is Status.VALID else 2), not finding.is_excuse


def _name_operations(results: Iterable[Result]) -> str:
    return ", ".join(sorted({result.probe.operation for result in results}))


def _quote_errors(results: Iterable[Result]) -> str:
    errors = list(dict.fromkeys(result.error for result in results))
    return f"ending with: {'; '.join(errors[:_SHOWN])}"


def _excuse_calls(results: Sequence[Result], *, has_held: bool) -> Mark:
    reason = f"calls of {_name_operations(results)} also go wrong without faults ({_quote_errors(results)})"
    return excuse(reason, _RAISE_FAILED, has_held=has_held)


def _keeps_succeeding(caller: Caller, probe: Probe) -> bool:
    """Return True if a call succeeds many times in a row.  One success proves little, because a client's restart also frees its locks."""
    return all(caller.call(probe)[0].is_success for _ in range(CONFIRMATIONS))


def _advise_deadline(seconds: float) -> str:
    return f"the system recovers later: the run passes with `recovery_time = {seconds:.0f}`"


def _advise_declaration(result: Result, tried: float | None) -> str:
    longer = "" if tried is None else f"a `recovery_time` of {tried:,.0f} s fails too; "
    if result.outcome is FAIL and result.is_answered:
        return f"{longer}the call works without faults; if this refusal can be right for ever, add an operation that still succeeds"
    if result.has_reply:
        return f"{longer}the call works without faults; if this reply can be right, let the operation return or raise `Failed`"
    return f"{longer}the call works without faults; if it may block for ever, declare `may_block`"


def _doubt_refusal(error: str, seconds: float) -> Doubt:
    message = f"A call did not succeed again within {seconds:,.0f} virtual seconds after the faults ({error})."
    return Doubt("stuck-operation", Severity.WARNING, message, "To fail such a run, make the operation `final` and add Progress().")


def _doubt_mixed(error: str) -> Doubt:
    message = f"A call was answered only without faults, but not always, so its recovery is not confirmed ({error})."
    return Doubt("stuck-operation", Severity.WARNING, message, _RAISE_FAILED)


def _doubt_exhaustion(error: str) -> Doubt:
    message = f"Calls stop succeeding for good even without faults ({error}), so recovery was not checked."
    return Doubt("no-recovery", Severity.WARNING, message, "Add an operation that always works, such as a read.")


def _doubt_revocation(error: str) -> Doubt:
    message = f"No call succeeded again in a run with a stolen key ({error})."
    return Doubt("no-recovery", Severity.WARNING, message, "Replace the key in `notice`, or add an operation that works without it.")


def _doubt_mask(error: str) -> Doubt:
    message = f"After faults, calls kept failing ({error}) until a burst of calls, which may have hidden the failure only for a while."
    return Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, _CATCH_UP)


def _doubt_confirmation(problem: str) -> Doubt:
    message = f"The system could not be simulated until its deadline: {problem}."
    return Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, "Lower `recovery_time`.")
