"""One thing for another: steps that get on only together.

- **One action less, and another one with other details.**  What several calls add up to, such as a file that is full, fewer calls may do
  with larger arguments.  And where one call less makes a file shorter, the bit that rots in it is another.
- **A fault that strikes once more**, which may do what took many calls: what is in a log once a host was restarted, say.
- **One action less, and another one earlier or later.**  A fault that only makes a call wait is not needed where the call comes later.

All of it is pure; whether a candidate fails is for a run to say.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random

import msgspec

from ...properties.history import Value
from ...sim.mix import drawn
from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario, unique
from ...sim.schedule import Action, Call, Inject, Schedule
from ..generate import pooled
from .ordering import DIGITS
from .simplify import moved

__all__ = ["exchanges", "recurrences", "redrawn", "reorderings"]

APART = 0.1
"""Virtual seconds between two actions in another order."""

DRAWS = 6
"""How many times other details are drawn for each action."""

SHORT, GAPS = 0.1, (0.5, 1.0)
"""For how long a fault strikes that is to strike once more, and how much later it does; in seconds."""


def exchanges(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Schedule]:
    """The schedules with an action less and another one that has other details."""
    actions = schedule.actions
    for number in range(DRAWS):
        for place in reversed(range(len(actions))):
            random = Random(keyed_integer(schedule.seed, "exchange", place, number))
            other = redrawn(actions[place], schedule, scenario, random, largest=not number)
            if other != actions[place]:
                for gone in range(len(actions)):
                    if gone != place:
                        kept = (other if one == place else action for one, action in enumerate(actions) if one != gone)
                        yield schedule.replace(actions=tuple(kept))


def recurrences(schedule: Schedule) -> Iterator[Schedule]:
    """The schedules in which a fault strikes twice, at first for a short while."""
    actions = schedule.actions
    for place, action in enumerate(actions):
        if isinstance(action, Inject):
            first = msgspec.structs.replace(action, fault=msgspec.structs.replace(action.fault, duration=SHORT))
            for gap in GAPS:
                later = (moved(one, round(one.at + gap, DIGITS)) for one in actions[place:])
                yield schedule.replace(actions=(*actions[:place], first, *later))


def reorderings(schedule: Schedule) -> Iterator[Schedule]:
    """The schedules with an action less and another one elsewhere in the order, all as far apart."""
    actions = schedule.actions
    for gone in range(len(actions)):
        rest = actions[:gone] + actions[gone + 1 :]
        for place, action in enumerate(rest):
            others = rest[:place] + rest[place + 1 :]
            for to in range(len(rest)):
                if to not in (place, place - 1):  # to swap two neighbours is one thing, whichever of them is moved
                    order = (*others[:to], action, *others[to:])
                    yield schedule.replace(actions=tuple(moved(one, round(APART * number, DIGITS)) for number, one in enumerate(order, 1)))


def redrawn(action: Action, schedule: Schedule, scenario: type[Scenario], random: Random, *, largest: bool) -> Action:
    """The action with other details: who does it or is struck, when, and for how long stay as they are."""
    if isinstance(action, Call):
        described = scenario.operations()[action.operation].arguments
        free = {name: description for name, description in described.items() if description is not unique}
        arguments = {name: _last(description, action.arguments[name]) for name, description in free.items()}
        if not largest:
            arguments = {name: pooled(random, description) for name, description in free.items()}
        return msgspec.structs.replace(action, arguments={**action.arguments, **arguments})
    fault = action.fault
    kind = next((kind for kind in scenario.mutant(schedule.mutant).faults if kind[0] == fault.kind()), None)
    if kind is None:
        return action
    fresh = drawn(kind, random, scenario.cast())
    if type(fresh) is not type(fault):
        return action
    same = {name: getattr(fault, name) for name in ("target", "duration") if hasattr(fault, name)}
    return msgspec.structs.replace(action, fault=msgspec.structs.replace(fresh, **same))


def _last(description: object, value: Value) -> Value:
    """The last of the values that may be drawn, which is mostly the largest; the value itself if they are drawn otherwise."""
    return description[-1] if isinstance(description, Sequence) and not isinstance(description, str) and description else value
