"""Find the actions that had no effect in a run.

A fault has no effect if it did not apply, exceeded the fault budget, never reached its boundary, or came after the end of the run.  A call
has no effect if its client was busy or dead, so that no operation began.
"""

from ...sim.record import Record
from ...sim.schedule import Action, Call, Load

__all__ = ["without_idle"]


def without_idle(record: Record) -> tuple[Action, ...]:
    """Return the run's actions, without calls that never began and faults that were never injected."""
    struck = {strike.action for strike in record.strikes if strike.struck}
    # After an operation with an unknown outcome, client "c1" continues as process "c1.2".
    begun = {(operation.process.partition(".")[0], operation.function, operation.invoked_at) for operation in record.history.operations}

    def has_effect(place: int, action: Action) -> bool:
        if isinstance(action, Load):
            return bool(record.loads.get(place))
        if isinstance(action, Call):
            return (action.client, action.operation, action.at) in begun
        return place in struck

    return tuple(action for place, action in enumerate(record.schedule.actions) if has_effect(place, action))
