"""Word the verdicts and doubts of `NoHang`."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from ...properties.history import FAIL, Incident, Operation
from ...properties.verdict import Evidence, Status, Verdict
from ..base.frame_lines import replace_lines
from ..base.marks import Finding, Mark, excuse
from ..record import Doubt, Record, Severity
from ..workload.clients import Overdue
from .caller import Probe, Result
from .case import Case
from .promise import doubt_outage

CATCH_UP = "Let the operation retry, or let the system catch up by itself."

_SHOWN = 3
"""The unanswered calls that a report lists."""


class Unproved(NamedTuple):
    """A stall that the control run does not have.  It is not a violation, because recovery is not owed or the deadline was not reached."""

    problem: str
    is_owed: bool

    @property
    def doubt(self) -> Doubt:
        """The doubt that reports it."""
        if not self.is_owed:
            return doubt_outage(self.problem)
        message = f"The system could not be simulated until its deadline: {self.problem}."
        return Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, "Lower `recovery_time` in the scenario.")


Outcome = Finding | Unproved


class Signs(NamedTuple):
    """The lines that describe the hosts of a stalled run, and the first crash of each client's host."""

    lines: Sequence[str] = ()
    crashes: Mapping[str, Incident] = {}


def choose_worst(*outcomes: Outcome) -> Outcome:
    """Return the gravest outcome."""
    return min(outcomes, key=_rank)


def _rank(outcome: Outcome) -> tuple[int, int]:
    if isinstance(outcome, Verdict):
        return 0, 0
    if isinstance(outcome, Unproved):
        return 1, 0
    if isinstance(outcome, Doubt):
        return 2, 2 * outcome.severity.rank
    if outcome.is_unanswered:
        return 2, 1
    return (4 if outcome.status is Status.VALID else 3), not outcome.is_excuse


def withhold(case: Case, problem: str, *, is_certain: bool) -> Unproved | None:
    """Return None if a stall is a violation.  A limit on work never proves one, because the system might have recovered later."""
    if case.terms.is_owed and is_certain:
        return None
    return Unproved(problem, case.terms.is_owed)


def describe_errors(case: Case, results: Iterable[Result]) -> list[str]:
    """Return a line for the first call of each operation."""
    errors: dict[str, str] = {}
    for result in results:
        errors.setdefault(result.probe.operation, f"{case.caller.describe(result.probe)} keeps ending with: {result.error}")
    return list(errors.values())[:_SHOWN]


def list_calls_like(case: Case, probe: Probe) -> list[Operation]:
    """Return the calls of the run that a probe repeats."""
    return [call for call in case.probes.calls if case.probes.copy(call).identity == probe.identity]


def fail(case: Case, kind: str, reason: str, lines: Sequence[str], calls: Iterable[Operation], *clients: str) -> Verdict:
    """Return a verdict that points at the last of the calls that succeeded, at the next one, and at the start of the recovery phase."""
    shown: list[Operation] = []
    for call in calls:
        if call.ok:
            shown = [call]
        elif not shown or shown[-1].ok:
            shown.append(call)
    events = [event.index for event in case.record.history if isinstance(event, Incident) and event.kind in ("calm", "restart")]
    # Without faults the recovery phase means nothing, so the story ends at a call.
    if kind == "hang":
        events = [shown[-1].invoked]
    evidence = Evidence(kind, (), tuple(call.id for call in shown), tuple(events[-1:]), clients + case.hosts, category="stall")
    return Verdict("NoHang", Status.INVALID, reason, replace_lines(evidence, lines))


def blame_clients(case: Case, results: Sequence[Result], signs: Signs, *, is_certain: bool = True) -> Outcome:
    """Judge calls that work again only after a restart of the clients."""
    probes, errors = case.probes, describe_errors(case, results)
    call = probes.find_first_stalled(result.probe for result in results)
    probe = results[0].probe if call is None else probes.copy_exactly(call)
    when = "after the recovery phase" if call is None else f"at {call.invoked_at:.3f} s"
    first = f"{case.caller.describe(probe)} by {probe.client} was the first to fail for good, {when}"
    problem = "calls were answered again only when the clients were restarted"
    if case.terms.may_restart_clients:
        return excuse(f"{problem}, and `clients_under_test` is False", has_held=True)
    # The operations may be only test code, whose mistakes prove nothing about the system.
    if not case.tests_clients:
        remedy = "Let the operation reconnect.  If a client may need a restart, add `clients_under_test = False` to the scenario."
        return Doubt("stuck-operation", Severity.UNKNOWN, f"After faults, {problem} ({first}; {errors[0]}).", remedy)
    if unproved := withhold(case, f"{problem} ({errors[0]})", is_certain=is_certain):
        return unproved
    if (crashed := blame_crash(case, results, signs)) is not None:
        return crashed
    advice = "if a client may need a restart, set `clients_under_test = False` in the scenario"
    calls = [each for each in probes.calls if (probe.operation, probe.client) in probes.copy_exactly(each).subjects]
    lines = [*errors, *results[0].describe_reply(), first, advice, *results[0].stack, *signs.lines]
    return fail(case, "no-recovery", problem, lines, calls, case.client_hosts[results[0].probe.client])


def blame_crash(case: Case, results: Sequence[Result], signs: Signs) -> Verdict | None:
    """Return the verdict on a proved stall if one of its calls fails because a probe has crashed its client."""
    hosts = (case.client_hosts[result.probe.client] for result in results)
    host = next((each for each in hosts if each in signs.crashes), None)
    if host is None:
        return None
    crash = signs.crashes[host].detail
    problem = "failed an assertion" if crash["error"] == "AssertionError" else f"crashed with {crash['error']}"
    reason = f"the client {host} {problem} in a call after the faults, at {crash['where']}"
    origin = "Killpoint made that call to check the recovery, so it is not in the schedule"
    return fail(case, "no-recovery", reason, [origin, *signs.lines], (), host)


def judge_overdue(overdue: Overdue, record: Record) -> Verdict:
    """Return the verdict on a call that had to end by itself.  A probe is not in the history, so the evidence cannot point at it."""
    invoke = overdue.invoke
    calls = [call for call in record.history.operations if call.id == invoke.operation]
    when = f"at {invoke.time:.3f} s" if calls else "after the recovery phase"
    reason = f"the call of {invoke.function} by {invoke.process} {when} did not end by itself within {overdue.timeout:g} s"
    lines = ("the operation has `must_end`, so its own code or the library that it calls must give up sooner", *overdue.stack)
    evidence = Evidence("overdue", (), tuple(call.id for call in calls), tuple(call.invoked for call in calls))
    return Verdict("NoHang", Status.INVALID, reason, replace_lines(evidence, lines))


def advise_deadline(seconds: float) -> str:
    """Return the advice for a system that has worked again after `seconds`."""
    return f"the system recovers later: the run passes with `recovery_time = {seconds:.0f}` in the scenario"


def advise_answer(result: Result) -> str:
    """Return the remedy for a call that gets no answer even without faults."""
    if (status := result.unaccepted_status) is not None:
        return f"If that status is right, pass `accept={status}` to `client.http`, and then return or raise `Failed`."
    return "If the error is right, let the operation return or raise `Failed`.  If the call may wait for ever, give it `may_block=True`."


def advise_declaration(result: Result, tried: float | None = None) -> str:
    """Return the advice for a call that still failed after `tried` seconds."""
    longer = "" if tried is None else f"it still fails with `recovery_time = {tried:.0f}` in the scenario; "
    if result.outcome is FAIL and result.is_answered:
        return f"{longer}the call works without faults; if this error can be right for ever, add an operation that still succeeds"
    if (status := result.unaccepted_status) is not None:
        return f"{longer}the call works without faults; if the system may keep replying so, pass `accept={status}` to `client.http`"
    if result.has_reply:
        return f"{longer}the call works without faults; if the system may keep replying so, return or raise `Failed` in the operation"
    return f"{longer}the call works without faults; if it is meant to wait for ever, write @operation(may_block=True)"


def mark_unanswered(case: Case, results: Sequence[Result], *, has_held: bool) -> Mark:
    """Return the mark of calls that get no answer with or without faults.  `has_held` means that other calls have shown the recovery."""
    reason = f"a call gets no answer even without faults ({'; '.join(describe_errors(case, results))})"
    return excuse(reason, advise_answer(results[0]), has_held=has_held, is_unanswered=True)


def doubt_lasting_failure(case: Case, result: Result, seconds: float) -> Doubt:
    """Return the doubt about a call that a working system fails for good."""
    [error] = describe_errors(case, [result])
    message = f"A call did not succeed again within {seconds:,.0f} virtual seconds after the faults ({error})."
    remedy = "Let the system serve it again, as it does without the faults."
    if case.judges_theft:
        remedy = "Let the system replace the revoked key, or replace it in `notice`."
    return Doubt("stuck-operation", Severity.UNKNOWN, message, remedy)


def doubt_mixed(case: Case, result: Result) -> Doubt:
    """Return the doubt about a call that always fails after the faults, and sometimes without them."""
    [error] = describe_errors(case, [result])
    message = f"A call was answered only without faults, but not always, so its recovery is not confirmed ({error})."
    return Doubt("stuck-operation", Severity.UNKNOWN, message, advise_answer(result))


def doubt_exhaustion(case: Case, results: Sequence[Result], *, has_theft: bool = False) -> Doubt:
    """Return the doubt about a system in which no call succeeds even without faults.  It works only if it answers each call with an error."""
    unanswered = [result for result in results if not result.is_answered]
    severity = Severity.UNKNOWN if unanswered else Severity.WARNING
    error = describe_errors(case, unanswered or results)[0]
    if has_theft:
        message = f"No call succeeded again in a run with a stolen key ({error})."
        return Doubt("no-recovery", severity, message, "Let the system replace the revoked key, or replace it in `notice`.")
    message = f"Calls stop succeeding for good even without faults ({error}), so recovery was not checked."
    remedy = advise_answer(unanswered[0]) if unanswered else "Add an operation that always works, such as a read."
    return Doubt("no-recovery", severity, message, remedy)


def doubt_mask(error: str) -> Doubt:
    """Return the doubt about a recovery that calls have caused, and that may not last."""
    message = f"After faults, calls kept failing ({error}) until a burst of calls, which may have hidden the failure only for a while."
    return Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, CATCH_UP)
