"""Refuse declarations on a state machine or its `TestCase` that take effect only elsewhere."""

from ....sim.fault import FaultMix
from ....sim.scenario import Scenario, ScenarioError
from ....sim.scenario.settings import list_misplaced
from ....sim.scenario.validation import list_properties_in
lazy from ...errors import warn_without_failing

__all__ = ["refuse_misplaced_checks"]


def refuse_misplaced_checks(owner: type, label: str, scenario: type[Scenario]) -> None:
    """Check the attributes of `owner`, which is a machine or a test case.  `label` names it in the message.

    Raises:
        ScenarioError: An attribute holds a property, a mix of faults, an operation or a setting that belongs elsewhere.  Names that
            begin with _ are not checked.
    """
    _refuse_declarations(owner, label, scenario)
    machine = getattr(owner, "killpoint_machine", None)
    for setting in list_misplaced(owner, scenario):
        if setting.name == "nemesis" and machine is None:  # `ClusterMachine` refuses it itself: moving it would not help
            continue
        if setting.is_certain:
            raise ScenarioError(setting.describe(label))
        warn_without_failing(setting.describe(label))
    if machine is not None:  # it may have got attributes since its definition
        refuse_misplaced_checks(machine, machine.__name__, scenario)


def _refuse_declarations(owner: type, label: str, scenario: type[Scenario]) -> None:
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
            elif name == "pytestmark" and _has_marker_settings(value):
                problem = f"has arguments of `killpoint`, which only test functions take: move them to machine(...) or {scenario.__name__}"
            else:
                continue
            raise ScenarioError(f"`{name}` of {label} {problem}")


def _has_marker_settings(marks: object) -> bool:
    listed = marks if isinstance(marks, list | tuple) else [marks]
    return any(getattr(mark, "name", None) == "killpoint" and getattr(mark, "kwargs", None) for mark in listed)
