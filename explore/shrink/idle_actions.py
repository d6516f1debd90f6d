"""Actions that did nothing in a run: they can go without another look.

A fault that did not apply, was over budget or never reached its boundary did nothing, and so did one that came after the end.  A call
did nothing if its client was busy or dead, so that no operation began.
"""

from __future__ import annotations

from ...sim.record import Record
from ...sim.schedule import Action, Call

__all__ = ["without_idle"]


def without_idle(record: Record) -> tuple[Action, ...]:
    """The actions of a run that did something."""
    struck = {strike.action for strike in record.strikes if strike.struck}
    # A client that does not know how its operation ended goes on as "c1.2".
    begun = {(operation.process.partition(".")[0], operation.function, operation.invoked_at) for operation in record.history.operations}
    return tuple(
        action
        for place, action in enumerate(record.schedule.actions)
        if ((action.client, action.operation, action.at) in begun if isinstance(action, Call) else place in struck)
    )
