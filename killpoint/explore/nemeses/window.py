"""Fit the actions of a schedule into the time for which its scenario runs.

The built-in nemeses draw actions for 1 to 20 virtual seconds.  A scenario's `run_for` may be longer or shorter, and a program that returns
may do all its work in a millisecond.  Only times change, so the order of the actions and the durations of the faults stay as drawn.
"""

from collections.abc import Sequence
from random import Random

import msgspec

from ...sim.schedule import Action, Schedule
from ...sim.session import LINGER
from ..calibration import ProgramMeasurement

__all__ = ["await_return", "fit_to_duration", "fit_to_programs"]

_USUAL_SECONDS = 1.0
"""The shortest time in which the actions at the start of a schedule are worth running without the others."""

_SLOWDOWN = 2
"""How long faults and noise may last, as a multiple of the time that the programs usually take to return.

Faults slow the programs down, so with 1 the end of their work would often be undisturbed.  The value is a judgement, not a measurement.
"""


def await_return(header: Schedule, programs: ProgramMeasurement) -> Schedule:
    """Return the header of a run that lasts until its programs return."""
    calm_at = round(_SLOWDOWN * programs.seconds, 4)
    if calm_at <= LINGER:  # faults last that long in any run
        calm_at = 0.0
    return header.replace(until_return=True, servers=programs.servers, calm_at=calm_at)


def fit_to_duration(actions: Sequence[Action], seconds: float, random: Random) -> list[Action]:
    """Return actions that lie within the first `seconds`, and that over many schedules cover all of that time."""
    if not actions or not actions[-1].at:
        return list(actions)
    last = actions[-1].at
    choice = random.random()
    if last > seconds:
        if seconds >= _USUAL_SECONDS and choice < 0.7:
            return [action for action in actions if action.at <= seconds]
        return _move(_thin_out(actions, random), seconds / last, 0.0, seconds)
    if choice < 0.3:
        return list(actions)
    if choice < 0.7:
        return _move(actions, 1.0, random.uniform(0.0, seconds - last), seconds)
    return _move(actions, seconds / last, 0.0, seconds)


def fit_to_programs(actions: Sequence[Action], seconds: float, random: Random) -> list[Action]:
    """Return actions for programs that return after `seconds` in a run without faults."""
    if not actions or random.random() < 0.6:
        return fit_to_duration(actions, seconds, random)
    # The first fault prolongs the run.  The others keep their distance from it, so that they hit the recovery.
    return _move(actions, 1.0, random.uniform(0.0, seconds) - actions[0].at, seconds + actions[-1].at)


def _thin_out(actions: Sequence[Action], random: Random) -> Sequence[Action]:
    """Return all actions or a few.  Of many faults in a short time only the first would find its host running."""
    count = min(random.choice([1, 2, 4, len(actions), len(actions)]), len(actions))
    return [actions[place] for place in sorted(random.sample(range(len(actions)), count))]


def _move(actions: Sequence[Action], factor: float, offset: float, latest: float) -> list[Action]:
    times = (round(action.at * factor + offset, 6) for action in actions)
    return [msgspec.structs.replace(action, at=min(max(at, 0.0), latest)) for action, at in zip(actions, times, strict=True)]
