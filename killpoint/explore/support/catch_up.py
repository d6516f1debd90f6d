"""Repeat a run with time to catch up, if only its final state was wrong.

After a long run, a correct host may still wait for its next retry or copy a backlog.  After a silent break, it learns only from a timeout
that its connection is dead.  Both can take far longer than `calm`, and waiting in every run would be slow.
"""

from collections.abc import Callable
from math import inf

from msgspec.structs import replace

from ...properties.history import Incident
from ...properties.verdict import Status
from ...sim.faults import ConnectionDrop, ConnectionReset
from ...sim.record import Doubt, Record, Severity
from ...sim.recovery import Suspicion, confirm_suspicions, report_suspicion
from ...sim.schedule import Schedule

__all__ = ["may_need_time", "repeat_with_catch_up"]


def repeat_with_catch_up(record: Record, run: Callable[[Schedule], Record], *, is_long: bool = False) -> Record:
    """Return the run with `catch_up` if more time could change its result, or else `record`.  An excused violation becomes a doubt."""
    if not is_long and not _has_silent_break(record):
        return record
    if record.schedule.catch_up or not may_need_time(record):
        return record
    schedule, failure = record.schedule.replace(catch_up=True), record.failure
    with confirm_suspicions():
        report_suspicion(_make_suspicion(record, schedule))
        again = run(schedule)
    if failure is None or again.failure is not None:
        return again
    if not any(verdict.name == failure.name and verdict.status is Status.VALID for verdict in again.verdicts):
        message = f"{failure.name} failed at the end of `calm` ({failure.reason}), and the run with time to catch up did not decide it."
        doubt = Doubt("recovery-unconfirmed", Severity.UNKNOWN, message, "Lower `recovery_time`.", "catch-up")
        return replace(again, doubts=(*again.doubts, doubt))
    message = f"{failure.name} failed at the end of `calm`, and held only after time to catch up ({failure.reason})."
    doubt = Doubt(
        "short-calm", Severity.WARNING, message, "If the system may need that long, raise `calm`, or waive this doubt.", "catch-up"
    )
    return replace(again, doubts=(*again.doubts, doubt))


def _make_suspicion(record: Record, schedule: Schedule) -> Suspicion:
    if record.failure is not None:
        check, sign = record.failure.name, record.failure.reason
    elif record.statistics.unreadable:
        check, sign = "NoHang", "an acknowledged key was unreadable"
    else:
        unknown = [verdict.name for verdict in record.verdicts if verdict.status is Status.UNKNOWN]
        check, sign = next(iter(unknown), "NoHang"), "a final call did not succeed"
    return Suspicion(check, f"before the time to catch up, {sign}", schedule, record.logs)


def may_need_time(record: Record) -> bool:
    """Return True if time to catch up could change the result of a run."""
    if record.failure is not None:
        return record.may_be_late
    if record.statistics.unreadable:
        return True
    # A verdict can be unknown because a final read did not succeed.  Time does not help a checker that has run out of steps.
    if record.status is not Status.UNKNOWN:
        return False
    calm = max((event.index for event in record.history if isinstance(event, Incident) and event.kind == "calm"), default=inf)
    return any(not call.ok and call.invoked > calm for call in record.history.client_calls)


def _has_silent_break(record: Record) -> bool:
    """Return True if a connection was dropped, or reset at only one end."""
    if not any(strike.fault in (ConnectionDrop.kind(), ConnectionReset.kind()) for strike in record.strikes):
        return False  # this spares most runs a pass over their history
    incidents = (event for event in record.history if isinstance(event, Incident))
    return any(
        event.kind == "connection-drop" or (event.kind == "connection-reset" and event.detail.get("half_open")) for event in incidents
    )
