"""Look for signs that shrinking has ended at another bug than it began with, which is known as slippage.

A candidate only has to violate the same property with the same kind of evidence, and two bugs can do that.  No check can prove that two
failures have one cause, so the first failure is kept in any case.
"""

from __future__ import annotations

from ...properties.history import Incident
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Call
from ...sim.session import run

__all__ = ["describe_slippage"]

_FAR_FEWER = 1.5
"""The factor by which changed actions must beat deleted ones.  A smaller gain is usual for one bug."""


def describe_slippage(first: Record, last: Record, deleted_to: int, scenario: type[Scenario]) -> str:
    """Return a clause with the reason why the shrunk failure `last` may not be the failure `first`, or "".  Cost: at most one run.

    `deleted_to` is the fewest actions of a failing schedule that had only unchanged actions of `first`.
    """
    assert first.failure is not None
    assert last.failure is not None
    if first.failure.signature != last.failure.signature:
        return "another check fails first"
    if _find_crash_line(first) != _find_crash_line(last):
        return "its exception comes from another line"
    if new := sorted(_list_kinds(last) - _list_kinds(first)):
        return f"the first had no {' and no '.join(new)}"
    actions = len(last.schedule.actions)
    if deleted_to > actions and deleted_to >= _FAR_FEWER * actions:
        return f"deleting actions left {deleted_to:,}, and the others went only after changes of times or values"
    if _has_faults(first) and not _has_faults(last) and not last.schedule.noise and not last.schedule.overrides:
        calls = tuple(action for action in first.schedule.actions if isinstance(action, Call))
        if run(first.schedule.replace(actions=calls), scenario).failure is None:
            return "it needs no fault, and the first passes without its faults"
    return ""


def _find_crash_line(record: Record) -> object:
    """Return the line that raised the exception of a run's failure, or None.  A hang has no traceback, and its line is arbitrary."""
    assert record.failure is not None
    named = record.failure.evidence.events if record.failure.evidence is not None else ()
    crashes = (event for event in record.history if isinstance(event, Incident) and event.index in named and event.detail.get("traceback"))
    return next((event.detail.get("where") for event in crashes), None)


def _has_faults(record: Record) -> bool:
    return any(strike.struck for strike in record.strikes)


def _list_kinds(record: Record) -> set[str]:
    """Return the kinds of the injected faults, and the names of the called operations."""
    return {strike.fault for strike in record.strikes if strike.struck} | {each.function for each in record.history.operations}
