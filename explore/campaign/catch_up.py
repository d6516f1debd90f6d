"""Give a run time to catch up if a host may not yet know that its connection is dead.

The recovery phase cannot repair such a connection, and a correct host learns of it only from a timeout, which may be far longer than
`calm`.  Waiting in every run would be slow, so only a run with a wrong final state is repeated.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from ...properties.history import Incident
from ...properties.verdict import Status
from ...sim.record import Doubt, Record, Severity
from ...sim.schedule import Schedule

__all__ = ["confirm_after_silent_break"]


def confirm_after_silent_break(record: Record, run: Callable[[Schedule], Record]) -> Record:
    """Return the run with `catch_up` if only its final state is in doubt after a drop or a half-open reset.  Otherwise return `record`."""
    failure = record.failure
    if record.schedule.catch_up or (failure is not None and not record.may_be_late):
        return record
    if record.status is Status.VALID and not record.statistics.unreadable:
        return record
    if not any(_is_silent_break(event) for event in record.history if isinstance(event, Incident)):
        return record
    again = run(record.schedule.replace(catch_up=True))
    if failure is None or again.failure is not None:
        return again
    message = f"After a silent break, {failure.name} failed at the end of `calm`, and needed time to catch up ({failure.reason})."
    doubt = Doubt("short-calm", Severity.WARNING, message, "If the system may need that long, raise `calm`, or waive this doubt.")
    return replace(again, doubts=(*again.doubts, doubt))


def _is_silent_break(event: Incident) -> bool:
    if event.kind == "connection-reset":
        return bool(event.detail.get("half_open"))
    return event.kind == "connection-drop"
