"""The size of a schedule: the order in which the shrinker prefers one schedule to another.

Every accepted candidate must reduce the size.  So shrinking terminates and never alternates between two equivalent forms.

The main measure is the number of things that a reader must understand.  An action counts as one.  A single noise decision, such as "the 5th
disk operation of n1", counts more because its meaning is not obvious.  Random noise counts as several actions.  Other details only break
ties.
"""

from collections.abc import Iterable, Mapping
from math import ceil

import msgspec

from ...sim.fault import Fault
from ...sim.faults import ConnectionDrop, ConnectionReset, Flap, Kill, Partition, PowerLoss, Preemption, Swizzle, Twin
from ...sim.scenario import OperationSpec, Scenario
from ...sim.scenario.earlier_results import Earlier
from ...sim.scenario.nested_values import list_leaves
from ...sim.scenario.placeholders import find_layout
from ...sim.scenario.unique_values import count_unused
from ...sim.schedule import Call, Inject, Load, MessageNoise, Override, Schedule, StepNoise, TcpNoise, drop_rule_actions, find_last_time
from .simplify import list_keys

__all__ = ["DIGITS", "DRAWN", "LONG", "READABLE", "SHORT", "Size", "has_noise", "is_smaller", "load", "size"]

type Size = tuple[float, ...]

READABLE = 6
"""The number of actions up to which a counterexample counts as readable.  The shrinker tries harder above it."""

SHORT, LONG = 10, 40
"""The number of actions up to which detailed passes are worth their runs, and above which full delta debugging is too slow."""

DRAWN = 8
"""The cost of random noise, in actions.  Each enabled kind of noise adds one."""

MESSAGE, OTHER = 2, 4
"""The cost in actions of one noise decision about a message, and of one about a disk or task order."""

REPEATED = 3
"""The extra cost of a `Load`, in actions.  Up to four single calls are easier to read."""

DIGITS = 6
"""The number of decimal places to which times are compared."""


def has_noise(schedule: Schedule) -> bool:
    """Return True if the schedule has random noise or individual noise decisions that a fault might replace.

    No fault splits a TCP write or delays one process, so searching for one would only waste time.
    """
    return bool(schedule.noise) or not all(isinstance(override, TcpNoise | StepNoise) for override in schedule.overrides)


def load(schedule: Schedule) -> int:
    """Return the main measure of size: the number of actions plus the cost of loads and of the noise."""
    schedule = drop_rule_actions(schedule)
    sorts = sum(bool(getattr(schedule.noise, sort)) for sort in schedule.noise.__struct_fields__)
    actions = len(schedule.actions) + REPEATED * sum(isinstance(action, Load) for action in schedule.actions)
    return actions + len(schedule.steps) + sum(map(_override_cost, schedule.overrides)) + (DRAWN + sorts if sorts else 0)


def size(schedule: Schedule, scenario: type[Scenario]) -> Size:
    """Return the sort key of a schedule.  A smaller tuple means a simpler schedule."""
    schedule = drop_rule_actions(schedule)
    calls = [action for action in schedule.actions if isinstance(action, Call)]
    faults = [action for action in schedule.actions if isinstance(action, Inject)]
    loads = [call for call in calls if isinstance(call, Load)]
    clients = list(scenario.client_names())
    numbers = [value for call in calls for value in call.arguments.values() if isinstance(value, int)]
    operations = scenario.mutant(schedule.mutant).operations()
    keys = list_keys(schedule, scenario)
    return (
        load(schedule),
        sum(each.count for each in loads),
        sum(len(each.others) + each.fresh_keys for each in loads),
        _count_items(calls, operations),
        sum(schedule.settings.get(name, values[0]) != values[0] for name, values in scenario.settings.items()),
        sum(_count_details(action) for action in faults) + bool(schedule.calm_at),
        len({call.client for call in calls}),
        sum(clients.index(call.client) for call in calls if call.client in clients),
        ceil(max(1.0, find_last_time(schedule.actions))),  # a second less is worth more than a round number
        ceil(schedule.calm_at),
        sum(_count_digits(each.gap) for each in loads),
        sum(_count_digits(action.at) for action in schedule.actions) + sum(map(_count_fault_digits, faults)),
        round(sum(action.at for action in schedule.actions) + sum(action.fault.duration for action in faults), DIGITS),
        sum(map(abs, numbers)),
        len(keys),
        sum(key != f"k{number}" for number, key in enumerate(keys, 1)),
        next(count_unused(operations, calls)),  # for the numbers inside unique texts
        sum(step.at for step in schedule.steps),
    )


def is_smaller(schedule: Schedule, other: Schedule, scenario: type[Scenario]) -> bool:
    """Return True if `schedule` has a smaller `size` than `other`.  The loads usually decide, and cost much less."""
    difference = load(schedule) - load(other)
    if difference:
        return difference < 0
    return size(schedule, scenario) < size(other, scenario)


def _count_items(calls: Iterable[Call], operations: Mapping[str, OperationSpec]) -> int:
    """Count the leaves of the arguments that can be shortened, such as transactions, and the distances of references."""
    items = 0
    for action in calls:
        for call in action.pattern if isinstance(action, Load) else [action]:
            for name, source in operations[call.operation].arguments.items():
                if isinstance(reference := call.arguments[name], Earlier):
                    items += reference.back
                elif find_layout(source).templates:
                    items += len(list(list_leaves(call.arguments[name])))
    return items


def _override_cost(override: Override) -> int:
    return MESSAGE if isinstance(override, MessageNoise | TcpNoise) else OTHER


def _count_details(action: Inject) -> int:
    """Return the complexity of a fault's injection point and parameters."""
    boundary = action.boundary
    waits = 0 if boundary is None else 2 + bool(boundary.phase) + min(boundary.ordinal - 1, 10)
    return waits + _count_parameters(action.fault)


def _count_parameters(fault: Fault) -> int:
    if isinstance(fault, Kill):
        return 0
    if isinstance(fault, PowerLoss):
        return {"none": 1, "all": 2}.get(fault.keep, 3)
    plain = {field.name: field.default for field in msgspec.structs.fields(fault)} | ({"rate": 1.0} if hasattr(fault, "rate") else {})
    if isinstance(fault, Partition | Flap | Swizzle):
        plain["system"] = fault.system and len(fault.groups()) == 1  # a cut from fewer groups is simpler, whichever they are
    needs_other_build = isinstance(fault, Preemption) and fault.free_threaded  # worse than any other parameter
    placed = len(fault.companions) + len(fault.lost_clients) if isinstance(fault, Partition) else 0
    placed += len(fault.peers) if isinstance(fault, Twin) else 0
    skipped = min(fault.segment, 4) if isinstance(fault, ConnectionReset | ConnectionDrop) else 0
    return (
        1
        + needs_other_build
        + placed
        + skipped
        + sum(getattr(fault, name) != value for name, value in plain.items() if name not in ("duration", "target"))
    )


def _count_fault_digits(action: Inject) -> int:
    """Count the decimal places of all the fault's float parameters."""
    values = (getattr(action.fault, name) for name in action.fault.__struct_fields__)
    return sum(_count_digits(value) for value in values if isinstance(value, float))


def _count_digits(number: float) -> int:
    """Count the decimal places of a number, up to `DIGITS`."""
    text = f"{number:.{DIGITS}f}".rstrip("0")
    return len(text) - text.index(".") - 1
