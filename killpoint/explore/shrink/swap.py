"""Shrinking candidates that make two changes at once, because neither keeps the failure alone.

- Delete one action and change the details of another.  For example, fewer calls with larger arguments may still fill a file.
- Repeat a fault.  For example, an extra restart may write log entries that otherwise take many calls.
"""

from collections.abc import Iterator, Sequence
from random import Random

import msgspec

from ...properties.history import Value
from ...sim.fault import draw_from_mix, vary_fault
from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario, Unique
from ...sim.scenario.arguments import UNDRAWN
from ...sim.scenario.placeholders import fill
from ...sim.scenario.unique_values import count_unused
from ...sim.schedule import Action, Call, Inject, Schedule
from ..generate import draw_argument
from .ordering import DIGITS
from .simplify import move_action

__all__ = ["exchanges", "recurrences", "redraw_action"]

DRAWS = 6
"""The number of times that each action's details are redrawn."""

SHORT, GAPS = 0.1, (0.5, 1.0)
"""The duration of the first copy of a repeated fault, and the possible delays of the second copy, in seconds."""


def exchanges(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Schedule]:
    """Yield schedules in which one action is deleted and another has new details."""
    actions = schedule.actions
    for number in range(DRAWS):
        for place in reversed(range(len(actions))):
            random = Random(keyed_integer(schedule.seed, "exchange", place, number))
            other = redraw_action(actions[place], schedule, scenario, random, largest=not number)
            if other != actions[place]:
                for gone in range(len(actions)):
                    if gone != place:
                        kept = (other if one == place else action for one, action in enumerate(actions) if one != gone)
                        yield schedule.replace(actions=tuple(kept))


def recurrences(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules in which one fault is preceded by a short copy of itself."""
    actions = schedule.actions
    for place, action in enumerate(actions):
        if isinstance(action, Inject):
            first = msgspec.structs.replace(action, fault=vary_fault(action.fault, duration=SHORT))
            for gap in GAPS:
                later = (move_action(one, round(one.at + gap, DIGITS)) for one in actions[place:])
                yield schedule.replace(actions=(*actions[:place], first, *later))


def redraw_action(action: Action, schedule: Schedule, scenario: type[Scenario], random: Random, *, largest: bool) -> Action:
    """Return the action with new arguments or fault parameters.  Its time, client, target and duration stay the same.

    With `largest`, each argument of a call takes the last of its listed values instead of a random one.
    """
    if isinstance(action, Call):
        operations = scenario.mutant(schedule.mutant).operations()
        described = operations[action.operation].arguments
        drawn = {name: description for name, description in described.items() if description is not UNDRAWN}
        free = {name: description for name, description in drawn.items() if not isinstance(description, Unique)}
        arguments = {name: _pick_last_value(description, action.arguments[name]) for name, description in free.items()}
        if not largest:
            arguments = {name: draw_argument(random, description) for name, description in free.items()}
        unused = count_unused(operations, schedule.actions)
        arguments = {name: fill(template, unused, random.choice) for name, template in arguments.items()}
        return msgspec.structs.replace(action, arguments={**action.arguments, **arguments})
    fault = action.fault
    kind = next((kind for kind in scenario.mutant(schedule.mutant).faults if kind[0] == fault.kind()), None)
    if kind is None:
        return action
    fresh = draw_from_mix(kind, random, scenario.cast())
    if type(fresh) is not type(fault):
        return action
    same = {name: getattr(fault, name) for name in ("target", "duration") if hasattr(fault, name)}
    return msgspec.structs.replace(action, fault=vary_fault(fresh, **same))


def _pick_last_value(description: object, value: Value) -> Value:
    """Return the last of the listed values, which is usually the largest.  Return `value` if the argument is drawn from a strategy."""
    return description[-1] if isinstance(description, Sequence) and not isinstance(description, str) and description else value
