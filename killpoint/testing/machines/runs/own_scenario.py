"""Give a machine that assigns `self.scenario` or `self.mutant` the test of a class with those attributes."""

from inspect import isfunction, unwrap

from ....sim.cpython.names import list_names
from .core import MachineCore

__all__ = ["find_kind", "fit_rules", "may_choose_scenario"]


def may_choose_scenario(kind: type[MachineCore]) -> bool:
    """Return True if a method of the class assigns an attribute named `scenario` or `mutant`."""
    methods = [unwrap(member) for base in kind.__mro__ for member in vars(base).values() if isfunction(member)]
    return any(list_names(method.__code__)[1] & {"scenario", "mutant"} for method in filter(isfunction, methods))


def find_kind(machine: MachineCore) -> type[MachineCore]:
    """Return the machine's class, or a new subclass if the machine has another scenario or mutant."""
    kind = type(machine)
    if machine._kp_fits(kind):
        return kind
    members: dict[str, object] = {"scenario": machine.scenario, "mutant": machine.mutant}
    members |= {"__module__": kind.__module__, "__qualname__": kind.__qualname__}
    if not hasattr(kind, "scenario"):  # its machines have no standard rules
        members["_kp_is_restricted"] = classmethod(lambda _kind: True)
    return type(kind.__name__, (kind,), members)


def fit_rules(machine: MachineCore, kind: type[MachineCore]) -> None:
    """Give a new machine the standard rules of `find_kind`'s class.  Those of its own class would spare the added hosts."""
    own = type(machine)
    if own is kind.__base__ and hasattr(own, "scenario") and machine._kp_fits(kind):
        machine._kp_change_class(kind)
