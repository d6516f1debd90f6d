"""Replace loads by the single calls that they have started in a run."""

from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.scenario.keys import name_arguments
from ...sim.schedule import Action, Call, Load, Schedule, find_last_time
from ...sim.session import LINGER
lazy from .simplify import time_of

__all__ = ["find_recovery_time", "list_started", "unroll_all"]


def find_recovery_time(schedule: Schedule) -> float:
    """Return the virtual time up to which a schedule lets its faults last."""
    return max(round(find_last_time(schedule.actions) + LINGER, 6), schedule.calm_at)


def list_started(record: Record, scenario: type[Scenario], place: int) -> list[Call]:
    """Return the calls that the load at `place` has started."""
    specs = scenario.mutant(record.schedule.mutant).operations()
    calls = []
    for operation in map(record.history.operation, record.loads.get(place, ())):
        arguments = name_arguments(specs[operation.function], operation.argument)
        calls.append(Call(operation.invoked_at, operation.process.partition(".")[0], operation.function, arguments))
    return calls


def unroll_all(record: Record, scenario: type[Scenario]) -> Schedule:
    """Return a schedule with the same calls and faults as the run, and without loads."""
    schedule = record.schedule
    if not record.loads:
        return schedule
    actions: list[Action] = []
    later_turns: list[Action] = []  # these follow the actions of their instant
    for place, action in enumerate(schedule.actions):
        if isinstance(action, Load):
            calls = list_started(record, scenario, place)
            actions += [call for call in calls if call.at == action.at]
            later_turns += [call for call in calls if call.at != action.at]
        else:
            actions.append(action)
    return schedule.replace(actions=tuple(sorted(actions + later_turns, key=time_of)), calm_at=find_recovery_time(schedule))
