"""Keep the candidates of a state machine to the runs that it can make.  Any other run might fail a correct system too.

The player checks the bundles and preconditions of each step.  This module checks the actions beside the steps, because a pass may copy
the action of a rule, or invent one whose standard rule the user has removed.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from ...sim.scenario import Scenario
from ...sim.schedule import Action, Call, Drawn, Inject, Load, Schedule, drop_rule_actions
from .sources import can_yield

__all__ = ["fit_machine"]


def fit_machine(candidate: Schedule, original: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return the candidate without the actions that the standard rules of the original's machine are not known to make."""
    if original.machine is None:
        return candidate
    steps = [replace(step, values=tuple(map(_forget_value, step.values))) for step in candidate.steps]
    candidate = drop_rule_actions(candidate).with_steps(steps)
    standard = drop_rule_actions(original).actions
    is_restricted = original.machine.is_restricted
    if not is_restricted and len(standard) == len(original.actions):
        return candidate
    planted = scenario.mutant(original.mutant)
    faults = [action for action in standard if isinstance(action, Inject)]
    calls = [call for action in standard for call in _list_calls(action)]
    has_own_faults = len(faults) < sum(isinstance(action, Inject) for action in original.actions)
    shapes = set(map(_find_shape, faults))

    def is_standard(action: Action) -> bool:
        if not isinstance(action, Inject):
            return all(_is_standard_call(call, calls, planted) for call in _list_calls(action))
        if has_own_faults or is_restricted:
            return _find_shape(action) in shapes
        return True

    return candidate.replace(actions=tuple(filter(is_standard, candidate.actions)))


def _forget_value(value: Drawn) -> Drawn:
    """Make a step draw a value again, because its strategy may share values with a deleted step."""
    if value.source in ("literal", "value"):
        return replace(value, source="choices", value=None)
    return value


def _find_shape(action: Inject) -> tuple[str, bool, bool]:
    """Return what decides the standard rule of a fault: its kind, whether it waits, and whether it ends by itself."""
    return action.fault.kind(), action.boundary is None, action.fault.duration == 0


def _list_calls(action: Action) -> Sequence[Call]:
    if isinstance(action, Inject):
        return ()
    return action.pattern if isinstance(action, Load) else [action]


def _is_standard_call(call: Call, known: Sequence[Call], scenario: type[Scenario]) -> bool:
    """Return True if a standard rule has called the operation, and can draw these arguments."""
    alike = [each for each in known if each.operation == call.operation]
    if not alike:
        return False
    for name, source in scenario.operations()[call.operation].arguments.items():
        value = call.arguments[name]
        if any(each.arguments[name] == value for each in alike):
            continue
        if not can_yield(source, value):
            return False
    return True
