"""Refuse declarations on a state machine or its `TestCase` that take effect only on a scenario."""

from __future__ import annotations

from ..sim.execution import list_properties_in
from ..sim.fault import FaultMix
from ..sim.scenario import Scenario, ScenarioError

__all__ = ["refuse_misplaced_checks"]


def refuse_misplaced_checks(owner: type, label: str, scenario: type[Scenario]) -> None:
    """Check the attributes of `owner`, which is a machine or a test case.  `label` names it in the message.

    Raises:
        ScenarioError: An attribute holds a property, a mix of faults or an operation.  Names that begin with _ are not checked.
    """
    for kind in owner.__mro__:
        for name, value in vars(kind).items():
            if name.startswith("_"):
                continue
            if list_properties_in(value):
                problem = f"holds a property that would never be checked: move it to {scenario.__name__}.properties"
            elif isinstance(value, FaultMix):
                problem = f"holds faults that would never be injected: move them to {scenario.__name__}.faults"
            elif hasattr(value, "__killpoint_operation__"):
                problem = f"is an operation that would never be called: move it to {scenario.__name__}"
            else:
                continue
            raise ScenarioError(f"`{name}` of {label} {problem}")
