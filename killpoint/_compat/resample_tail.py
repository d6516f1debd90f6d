"""The released `ending`, which keeps a few of the last actions of a failing run.  The shrinker uses `mutations.tail` instead."""

from __future__ import annotations

from random import Random

from ..explore.shrink.ordering import has_noise
from ..explore.shrink.simplify import move_action, time_of
from ..properties.history import Incident, Observe
from ..sim.fault import ANY, vary_fault
from ..sim.noise import keyed_integer
from ..sim.record import Record
from ..sim.schedule import Action, Inject, Noise, Schedule

__all__ = ["draw_tail"]

LEAST, MOST = 3, 8
"""The minimum and maximum number of actions to keep."""

LATEST = 1.0
"""The latest time of the first action, in virtual seconds."""


def draw_tail(record: Record, number: int) -> Schedule:
    """Return candidate `number`, which keeps a few of the last actions.  It has fewer actions than the failing run, or no noise."""
    schedule = record.schedule
    random = Random(keyed_integer(schedule.seed, "ending", number))
    actions = _with_actual_times(record, by_role=random.random() < 0.5) if random.random() < 0.85 else list(schedule.actions)
    actions = [action for action in actions if action.at <= record.ended]
    size, recent = min(random.randint(LEAST, MOST), len(actions) - (not has_noise(schedule))), random.choice([0.3, 0.6])
    chosen: dict[int, Action] = {}
    while len(chosen) < size:
        place = len(actions) - 1 - int(random.expovariate(recent))  # prefer late actions
        if place >= 0:
            chosen[place] = actions[place]
    last = _move_to_start([chosen[place] for place in sorted(chosen)], random)
    noise = random.choice([schedule.noise, Noise()]) if size < len(actions) else Noise()
    return schedule.replace(seed=random.getrandbits(32), noise=noise, overrides=(), actions=last)


def _with_actual_times(record: Record, *, by_role: bool) -> list[Action]:
    """Return the actions with each fault at the time when it fired.  With `by_role`, a fault targets the role that its victim had then."""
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
        aimed = strike.hosts[0] if target == ANY else target  # "any" is only valid with a boundary
        return Inject(strike.time, fault if target is None else vary_fault(fault, target=role or aimed))

    return sorted((plain(place, action) for place, action in enumerate(record.schedule.actions)), key=time_of)


def _move_to_start(actions: list[Action], random: Random) -> tuple[Action, ...]:
    """Move the actions near the start of the run.  One time in five, also shorten the gaps between them."""
    closer = random.choice([0.5, 0.1, 0.02]) if random.random() < 0.2 else 1.0
    first = random.uniform(0.0, LATEST)
    return tuple(move_action(action, round(first + (action.at - actions[0].at) * closer, 4)) for action in actions)
