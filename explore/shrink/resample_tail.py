"""The last moments of a failing run, drawn anew: a few of its last actions, soon after the beginning.

A run of a hundred actions that fails late often needs only a handful of them, and yet passes as soon as one of the others is taken out:
each deletion moves the time-outs of whoever was struck, and with them all that follows.  To take a few alone moves everything, too,
but such a schedule is short, so that dozens of them cost what one run of the whole does, and one in thirty or so meets the moment again.

What such schedules must keep is when things happened.  A fault that waits for a boundary would wait for another crossing, and strike at
another time; so here it strikes when it did strike, and the gaps between the actions mostly stay what they were.

All of it is pure; whether an ending fails is for a run to say.
"""

from __future__ import annotations

from random import Random

import msgspec

from ...properties.history import Incident, Observe
from ...sim.fault import ANY
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.schedule import Action, Inject, Noise, Schedule
from .ordering import noisy
from .simplify import moved, time_of

__all__ = ["ending"]

LEAST, MOST = 3, 8
"""How many actions are taken."""

LATEST = 1.0
"""Virtual seconds at most that the system is given before the first action."""


def ending(record: Record, number: int) -> Schedule:
    """The `number`-th ending of a failing run, with fewer actions or without its noise."""
    schedule = record.schedule
    random = Random(keyed_integer(schedule.seed, "ending", number))
    actions = _as_struck(record, by_role=random.random() < 0.5) if random.random() < 0.85 else list(schedule.actions)
    actions = [action for action in actions if action.at <= record.ended]
    size, recent = min(random.randint(LEAST, MOST), len(actions) - (not noisy(schedule))), random.choice([0.3, 0.6])
    chosen: dict[int, Action] = {}
    while len(chosen) < size:
        place = len(actions) - 1 - int(random.expovariate(recent))  # the latest ones more often
        if place >= 0:
            chosen[place] = actions[place]
    last = _earlier([chosen[place] for place in sorted(chosen)], random)
    noise = random.choice([schedule.noise, Noise()]) if size < len(actions) else Noise()
    return schedule.replace(seed=random.getrandbits(32), noise=noise, overrides=(), actions=last)


def _as_struck(record: Record, *, by_role: bool) -> list[Action]:
    """The actions, faults at the times at which they struck; with `by_role` whoever then has the role that the one they struck had."""
    strikes = {strike.action: strike for strike in record.strikes if strike.struck and strike.hosts}
    roles: dict[tuple[str, int], str] = {}
    if by_role:
        held: dict[str, str] = {}
        for event in record.history:
            if isinstance(event, Observe) and "role" in event.values:
                held[event.host] = str(event.values["role"])
            elif isinstance(event, Incident) and event.kind == "strike":
                roles |= {(host, event.index): role for host, role in held.items()}
            elif isinstance(event, Incident) and event.kind == "restart" and event.host is not None:
                held.pop(event.host, None)

    def plain(place: int, action: Action) -> Action:
        strike = strikes.get(place)
        if not isinstance(action, Inject) or strike is None:
            return action
        fault, role = action.fault, roles.get((strike.hosts[0], strike.index))
        target = getattr(fault, "target", None)
        aimed = strike.hosts[0] if target == ANY else target  # without a boundary nobody is "any"
        return Inject(strike.time, fault if target is None else msgspec.structs.replace(fault, target=role or aimed))

    return sorted((plain(place, action) for place, action in enumerate(record.schedule.actions)), key=time_of)


def _earlier(actions: list[Action], random: Random) -> tuple[Action, ...]:
    """The actions soon after the beginning; one time in five closer together."""
    closer = random.choice([0.5, 0.1, 0.02]) if random.random() < 0.2 else 1.0
    first = random.uniform(0.0, LATEST)
    return tuple(moved(action, round(first + (action.at - actions[0].at) * closer, 4)) for action in actions)
