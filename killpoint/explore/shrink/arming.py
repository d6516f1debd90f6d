"""Arm faults as late as possible, so that earlier actions can be deleted.

A fault that waits for the 18th hit of an injection point depends on whatever causes the first 17.  If it is armed just before it fires,
that dependency is gone.
"""

from collections.abc import Sequence
from contextlib import closing

import msgspec

from ...sim.record import Strike
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Inject, Schedule
from ...sim.session import Session

__all__ = ["arm_late"]

EARLIER = 0.0005
"""How many seconds before its injection a fault is armed.  This is no longer than a message takes."""


def arm_late(schedule: Schedule, scenario: type[Scenario], strikes: Sequence[Strike]) -> Schedule:
    """Return an equivalent schedule in which each fault that waits for a boundary is armed just before it fires.

    Cost: one run, up to the last such fault.
    """
    struck = {strike.action: strike for strike in strikes if strike.struck}
    moments = sorted(
        (max(round(struck[place].time - EARLIER, 4), 0.0), place)
        for place, action in enumerate(schedule.actions)
        if isinstance(action, Inject) and action.boundary is not None and place in struck
    )
    late: list[Action] = list(schedule.actions)
    upcoming = 0
    with closing(Session.under(schedule, scenario)) as session:
        for moment, place in moments:
            while upcoming < len(schedule.actions) and schedule.actions[upcoming].at <= moment:
                session.apply(schedule.actions[upcoming])
                upcoming += 1
            session.advance_to(moment)
            waiting = (armed for machine in session.world.machines.values() for some in machine.armed.values() for armed in some)
            left = next((armed.remaining for armed in waiting if armed.number == place), 0)
            action = schedule.actions[place]
            if left and isinstance(action, Inject) and action.boundary is not None:
                # An overdue fault, displaced by another at the same boundary, fires at the next hit.
                late[place] = Inject(
                    moment, action.fault, msgspec.structs.replace(action.boundary, ordinal=max(left, 1)), action.choice_key
                )
    return schedule.replace(actions=tuple(sorted(late, key=lambda action: action.at)))
