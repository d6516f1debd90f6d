"""Arming faults late: a fault that waits for the 18th crossing of a boundary depends on whatever makes the 17 before it.

Armed just before it strikes, it waits for one of the next, and what came before may go.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from ...sim.record import Strike
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Inject, Schedule
from ...sim.session import Session

__all__ = ["armed_late"]

EARLIER = 0.0005
"""Seconds before the strike: less than a message takes."""


def armed_late(schedule: Schedule, scenario: type[Scenario], strikes: Sequence[Strike]) -> Schedule:
    """The same faults at the same crossings, each of which waits for it from shortly before.

    Everything happens as it did.  Cost: a run, up to the last such strike.
    """
    struck = {strike.action: strike for strike in strikes if strike.struck}
    moments = sorted(
        (max(round(struck[place].time - EARLIER, 4), 0.0), place)
        for place, action in enumerate(schedule.actions)
        if isinstance(action, Inject) and action.boundary is not None and place in struck
    )
    late: list[Action] = list(schedule.actions)
    upcoming = 0
    session = Session.under(schedule, scenario)
    try:
        for moment, place in moments:
            while upcoming < len(schedule.actions) and schedule.actions[upcoming].at <= moment:
                session.apply(schedule.actions[upcoming])
                upcoming += 1
            session.advance_to(moment)
            waiting = (armed for machine in session.world.machines.values() for some in machine.armed.values() for armed in some)
            left = next((armed.remaining for armed in waiting if armed.number == place), 0)
            action = schedule.actions[place]
            if left and isinstance(action, Inject) and action.boundary is not None:
                # One that was due before, when another fault struck in its place, strikes at the next crossing.
                late[place] = Inject(moment, action.fault, msgspec.structs.replace(action.boundary, ordinal=max(left, 1)))
    finally:
        session.close()
    return schedule.replace(actions=tuple(sorted(late, key=lambda action: action.at)))
