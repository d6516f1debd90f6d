"""Find the standard rules of a `ClusterMachine` that the user has left alone, and the faults and calls that they cover."""

from inspect import isfunction

from ....explore.nemeses.base import Nemesis
from ....explore.nemeses.context import allows_extra_faults, fault_mix
from ....explore.nemeses.director.nemesis import hand_overs
from ....explore.nemeses.selection import select
from ....sim.scenario import OperationSpec, Scenario
from ...hypothesis_adapter.rules import list_initializers, list_rule_signatures
from ..runs.core import MachineCore
from ..runs.following import restrict_scenario
from ..runs.members import is_generated, is_users, list_member_names
from .cluster_strategies import FaultDrawer

__all__ = [
    "create_drawer",
    "has_all_calls",
    "has_own_rules",
    "has_user_rules",
    "is_standard",
    "list_adding_nemeses",
    "list_standard_operations",
    "only_watches",
    "restrict_to_standard_rules",
]

__tracebackhide__ = True  # pytest shows the user's frames only


_RULES_OF_KIND = {
    "kill": ("kill", "kill_at", "restart"),
    "power-loss": ("power_loss", "restart"),
    "pause": ("pause", "resume"),
    "partition": ("partition", "heal"),
    "compromise-key": ("compromise_key", "notice_theft"),
}
"""The rules that begin and end each kind of fault.  The rule `inject` serves all other kinds."""


def _find_standard(cls: type[MachineCore], name: str) -> object:
    """Return the member that the machine would have without the user's classes, or None."""
    standard = next(base for base in cls.__mro__ if not is_users(base))
    return getattr(standard, name, None)


def is_standard(cls: type[MachineCore], name: str) -> bool:
    """Return True if the user has neither overridden nor removed a standard rule."""
    if not hasattr(cls, name):  # a rule `call_NAME` that is not installed yet
        return True
    member = getattr(cls, name)
    return is_generated(member) or (member is not None and member is _find_standard(cls, name))


def has_user_rules(cls: type[MachineCore]) -> bool:
    """Return True if the user has added or replaced a rule."""
    return not all(is_generated(getattr(cls, name, None)) for name, _ in list_rule_signatures(cls))


def only_watches(cls: type[MachineCore]) -> bool:
    """Return True if a schedule of `explore` needs no more of the machine than its `__init__` and its invariants."""
    if not all(is_standard(cls, name) for name in list_initializers(cls)):
        return False
    names = [name for base in cls.__mro__ if is_users(base) and base not in MachineCore.__mro__ for name in list_member_names(base)]
    for name in names:
        if name != "__init__" and isfunction(_find_standard(cls, name)) and not is_standard(cls, name):
            return False
    return cls._kp_find_drawn_scenario() is cls.scenario


def has_all_calls(cls: type[MachineCore]) -> bool:
    """Return True if the user has left the rule of every drawn operation alone."""
    drawn = [name for name, spec in cls.scenario.mutant(cls.mutant).operations().items() if spec.weight > 0]
    return drawn == list(list_standard_operations(cls))


def has_own_rules(cls: type[MachineCore], kind: str) -> bool:
    """Return False if the rule `inject` draws this kind of fault."""
    if kind == "partition":  # its rule cuts only links within the system
        return len(cls.scenario.hosts) > 1 and not cls.scenario.outsiders
    return kind in _RULES_OF_KIND


def list_standard_operations(cls: type[MachineCore]) -> dict[str, OperationSpec]:
    """Return the drawn operations whose rules the user has left alone."""
    operations = cls.scenario.mutant(cls.mutant).operations()
    return {name: spec for name, spec in operations.items() if spec.weight > 0 and is_standard(cls, f"call_{name}")}


def list_adding_nemeses(cls: type[MachineCore]) -> dict[str, Nemesis]:
    """Return the scenario's nemeses by name, or none if the machine may inject only the kinds in the mix."""
    if not is_standard(cls, "inject_background") or not allows_extra_faults(cls.scenario, cls.mutant):
        return {}
    return select(cls.scenario.mutant(cls.mutant)).named()


def create_drawer(cls: type[MachineCore]) -> FaultDrawer:
    """Return a drawer for the kinds of fault whose rules the user has left alone."""
    kinds = []
    for kind in fault_mix(cls.scenario, cls.mutant):
        names = list(_RULES_OF_KIND.get(kind[0], ()))
        if not has_own_rules(cls, kind[0]):
            names.append("inject")
        if all(is_standard(cls, name) for name in names):
            kinds.append(kind)
    return FaultDrawer(cls.scenario, cls.mutant, kinds, holds_messages=hand_overs.name in list_adding_nemeses(cls))


def restrict_to_standard_rules(cls: type[MachineCore]) -> type[Scenario]:
    """Return the scenario without the faults and calls whose rules the user has overridden or removed."""
    kinds, operations = create_drawer(cls).kinds, list_standard_operations(cls)
    has_all_kinds = kinds == list(fault_mix(cls.scenario, cls.mutant))
    runs_long = is_standard(cls, "run_long")
    if has_all_kinds and has_all_calls(cls) and is_standard(cls, "inject_background"):
        has_single_faults = cls.scenario.mutant(cls.mutant).nemesis is None
        if runs_long or not has_single_faults:
            return cls.scenario
    extra_faults = hand_overs.name in list_adding_nemeses(cls)
    return restrict_scenario(cls.scenario, cls.mutant, kinds, operations, extra_faults=extra_faults, runs_long=runs_long)
