"""Cut long waits out of a schedule.  The later actions, ends of faults and noise decisions all move together."""

from itertools import pairwise
from math import floor

from msgspec.structs import replace

from ....sim.fault import vary_fault
from ....sim.schedule import MAX_COUNT, Action, Call, DiskNoise, Inject, Load, Schedule, TaskNoise, find_last_time
from ..runner import CandidateRunner

_LONG_WAIT = 1.0
"""The shortest wait that is cut, in virtual seconds."""

_REMAINDERS = (0.1, 0.5, 1.0, 2.0, 4.0)
"""The lengths to which a wait is cut, in virtual seconds.  A failure may need the time for a timeout or an election."""

_DECIMALS = 9


def remove_idle_time(runner: CandidateRunner) -> None:
    """Shorten each long wait, the last one first.  Cost: up to ten runs for each."""
    moments = list_moments(runner.schedule, until=find_last_time(runner.schedule.actions))
    for start, end in reversed(list(pairwise(moments))):
        if end - start >= _LONG_WAIT:
            runner.attempt_each(cut_wait(runner.schedule, end, length) for length in _list_cuts(end - start))


def list_moments(schedule: Schedule, until: float) -> list[float]:
    """Return the times at which the schedule does something, in order, from 0 to `until`."""
    moments = {0.0, until, *(action.at for action in schedule.actions)}
    moments.update(step.at for step in schedule.steps)
    moments.update(action.end for action in schedule.actions if isinstance(action, Load))
    moments.update(action.at + action.fault.duration for action in schedule.actions if isinstance(action, Inject))
    moments.update(each.time for each in schedule.overrides if not isinstance(each, DiskNoise | TaskNoise))
    return sorted(moment for moment in moments if moment <= until)


def _list_cuts(wait: float) -> list[float]:
    """Return the seconds to cut from a wait, the most first.  Round lengths keep the phase of periodic timers."""
    cuts = {floor((wait - remainder) * scale) / scale for remainder in _REMAINDERS for scale in (1, 10)}
    return sorted((cut for cut in cuts if cut > 0), reverse=True)


def cut_wait(schedule: Schedule, end: float, length: float) -> Schedule:
    """Return the schedule without the `length` seconds before the time `end`.  A negative length adds time."""

    def move(time: float) -> float:
        return round(time - length, _DECIMALS) if time >= end else time

    def move_action(action: Action) -> Action:
        if isinstance(action, Load) and action.at < end <= action.end:
            count = action.count - round(length / action.gap)
            return replace(action, count=min(max(count, 1), MAX_COUNT))
        if isinstance(action, Call) or not action.at < end <= action.at + action.fault.duration:
            return replace(action, at=move(action.at))
        duration = max(round(action.fault.duration - length, _DECIMALS), 0.0)
        return replace(action, fault=vary_fault(action.fault, duration=duration))

    schedule = schedule.with_steps(replace(step, at=move(step.at)) for step in schedule.steps)
    overrides = (each if isinstance(each, DiskNoise | TaskNoise) else replace(each, time=move(each.time)) for each in schedule.overrides)
    return schedule.replace(actions=tuple(map(move_action, schedule.actions)), overrides=tuple(overrides), calm_at=move(schedule.calm_at))
