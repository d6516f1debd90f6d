"""How much a reader of a schedule has to take in: the order in which the shrinker prefers one schedule to another.

Every step of shrinking must lead to a smaller size.  So it comes to an end, never goes back and forth between two forms that say the
same, and has nothing left to do when it is given its own result.

What counts first is the number of things to understand: each action is one.  A decision of noise counts more, since a person cannot see
what it stands for ("the 5th disk operation of n1"), and noise that is drawn counts as much as several actions, since nobody can say what
it does.  Details only count between schedules with as many things to understand.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from ...sim.fault import Fault
from ...sim.faults import Kill, PowerLoss
from ...sim.scenario import Scenario
from ...sim.schedule import Call, Inject, MessageNoise, Override, Schedule

__all__ = ["DIGITS", "DRAWN", "READABLE", "Size", "load", "noisy", "size"]

Size: TypeAlias = tuple[float, ...]

READABLE = 6
"""Actions that a counterexample should have at most; the shrinker tries harder above this."""

DRAWN = 8
"""Actions that noise is worth whose decisions are drawn; each sort of it counts one more."""

MESSAGE, OTHER = 2, 4
"""Actions that one decision of noise is worth: of a message, and of a disk or of the order of tasks."""

DIGITS = 6
"""After so many decimals times are alike."""


def noisy(schedule: Schedule) -> bool:
    """Whether the schedule has any noise, drawn or as single decisions."""
    return bool(schedule.noise or schedule.overrides)


def load(schedule: Schedule) -> int:
    """How many things there are to understand, in actions."""
    sorts = sum(bool(getattr(schedule.noise, sort)) for sort in schedule.noise.__struct_fields__)
    return len(schedule.actions) + sum(map(_worth, schedule.overrides)) + (DRAWN + sorts if sorts else 0)


def size(schedule: Schedule, scenario: type[Scenario]) -> Size:
    """The size of a schedule; tuples compare in the order of their parts."""
    calls = [action for action in schedule.actions if isinstance(action, Call)]
    faults = [action for action in schedule.actions if isinstance(action, Inject)]
    clients = list(scenario.client_names())
    numbers = [value for call in calls for value in call.arguments.values() if isinstance(value, int)]
    return (
        load(schedule),
        sum(schedule.settings.get(name, values[0]) != values[0] for name, values in scenario.settings.items()),
        sum(_details(action) for action in faults) + bool(schedule.calm_at),
        len({call.client for call in calls}),
        sum(clients.index(call.client) for call in calls if call.client in clients),
        sum(_digits(action.at) for action in schedule.actions) + sum(map(_fault_digits, faults)),
        round(sum(action.at for action in schedule.actions) + sum(action.fault.duration for action in faults), DIGITS),
        sum(map(abs, numbers)),
    )


def _worth(override: Override) -> int:
    return MESSAGE if isinstance(override, MessageNoise) else OTHER


def _details(action: Inject) -> int:
    """What there is to know of a fault besides its kind, whom it strikes and when."""
    boundary = action.boundary
    waits = 0 if boundary is None else 2 + bool(boundary.phase) + min(boundary.ordinal - 1, 10)
    return waits + _parameters(action.fault)


def _parameters(fault: Fault) -> int:
    if isinstance(fault, Kill):
        return 0
    if isinstance(fault, PowerLoss):
        return {"none": 1, "all": 2}.get(fault.keep, 3)
    plain = {field.name: field.default for field in msgspec.structs.fields(fault)} | ({"rate": 1.0} if hasattr(fault, "rate") else {})
    return 1 + sum(getattr(fault, name) != value for name, value in plain.items() if name not in ("duration", "target"))


def _fault_digits(action: Inject) -> int:
    """Digits after the point in all that a fault is given."""
    values = (getattr(action.fault, name) for name in action.fault.__struct_fields__)
    return sum(_digits(value) for value in values if isinstance(value, float))


def _digits(number: float) -> int:
    """How many digits it takes after the point."""
    text = f"{number:.{DIGITS}f}".rstrip("0")
    return len(text) - text.index(".") - 1
