"""Look for signs that shrinking has ended at another bug than it began with, which is known as slippage.

A candidate only has to violate the same property with the same kind of evidence, and two bugs can do that.  No check can prove that two
failures have one cause, so the first failure is kept in any case.

The shrinker exchanges noise, faults and overlapping calls for each other, so such a difference alone is not a sign.
"""

from itertools import pairwise

from ...properties.history import Incident
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Call
from ...sim.session import run
from .passes.long_runs import is_long_run

__all__ = ["describe_slippage"]

_FAR_FEWER = 1.5
"""The factor by which changed actions must beat deleted ones.  A smaller gain is usual for one bug."""


def describe_slippage(first: Record, last: Record, deleted_to: int, scenario: type[Scenario]) -> str:
    """Return a clause with the reason why the shrunk failure `last` may not be the failure `first`, or "".  Cost: at most one run.

    `deleted_to` is the fewest actions of a failing schedule that had only unchanged actions of `first`.
    """
    first_line, last_line = _find_crash_line(first), _find_crash_line(last)
    if first_line and last_line:
        if first_line == last_line:
            return ""
        return f"its exception comes from {last_line.rpartition('/')[2]}, and that of the first from {first_line.rpartition('/')[2]}"
    if _has_lost_writes(last) and not _has_lost_writes(first):
        return "the first lost no unsynced data"
    if _is_sequential(first) and (new := sorted(_list_kinds(last) - _list_kinds(first))):
        return f"the first had no {' and no '.join(new)}"
    if not _is_sequential(last):
        return ""
    actions = len(last.schedule.actions)
    was_bisected = is_long_run(first.schedule)  # that changes actions before it deletes others
    if not was_bisected and deleted_to > actions + 1 and deleted_to >= _FAR_FEWER * actions:
        return f"deleting actions left {deleted_to:,}, and the others went only after changes of times or values"
    if _has_faults(first):
        calls = tuple(action for action in first.schedule.actions if isinstance(action, Call))
        if run(first.schedule.replace(actions=calls), scenario).failure is None:
            return "it needs no fault, and the first passes without its faults"
    return ""


def _find_crash_line(record: Record) -> str:
    """Return the line that raised the exception of a run's failure, or "".  A hang has no traceback, and its line is arbitrary."""
    assert record.failure is not None
    named = record.failure.evidence.events if record.failure.evidence is not None else ()
    crashes = (event for event in record.history if isinstance(event, Incident) and event.index in named and event.detail.get("traceback"))
    return next((str(event.detail.get("where", "")) for event in crashes), "")


def _is_sequential(record: Record) -> bool:
    """Return True for a run without faults, noise or overlapping operations."""
    if _has_faults(record) or record.schedule.noise or record.schedule.overrides:
        return False
    pairs = pairwise(each for each in record.history.client_calls if record.calmed is None or each.invoked_at < record.calmed)
    return all(earlier.completed is not None and earlier.completed < later.invoked for earlier, later in pairs)


def _has_lost_writes(record: Record) -> bool:
    return any(loss.kept < loss.unsynced for strike in record.strikes for loss in strike.losses)


def _has_faults(record: Record) -> bool:
    return any(strike.struck for strike in record.strikes)


def _list_kinds(record: Record) -> set[str]:
    """Return the kinds of the injected faults, and the names of the called operations."""
    return {strike.fault for strike in record.strikes if strike.struck} | {each.function for each in record.history.client_calls}
