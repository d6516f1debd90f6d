"""Fault kinds from other packages, declared in the entry-point group `killpoint.faults`.

They are drawn only when a scenario or `--faults` names them, so installing a package never changes the schedules of a seed.
"""

lazy from importlib.metadata import EntryPoint

from ...properties._support.plugins import PluginError, PluginGroup
from ..fault import Fault, FaultError, FaultMix

__all__ = ["INSTALLED", "find_kind", "installed_mix"]


def _as_kind(name: str, found: object) -> type[Fault]:
    if not (isinstance(found, type) and issubclass(found, Fault)):
        raise PluginError("it is not a subclass of faults.Fault")
    if found.kind() != name:
        raise PluginError(f"saved schedules call this kind {found.kind()!r}, so give the entry point that name")
    return found


def _is_reserved(point: EntryPoint) -> bool:
    kind = Fault.registry.get(point.name)
    return kind is not None and kind.__module__.startswith(str(__package__)) and kind.__module__ != point.value.partition(":")[0]


INSTALLED = PluginGroup("killpoint.faults", _as_kind, _is_reserved)


def find_kind(name: str) -> type[Fault] | None:
    """Return the fault kind with this name, importing an installed one if needed, or None.

    Raises:
        PluginError: A package declares it, but it is broken.
    """
    return Fault.registry.get(name) or INSTALLED.find(name)


def installed_mix(names: list[str]) -> FaultMix:
    """Return a mix of the installed kinds among `names`.

    Raises:
        FaultError: One of them is broken.
    """
    try:
        kinds = [INSTALLED.find(name) for name in sorted(dict.fromkeys(names))]
    except PluginError as error:
        raise FaultError(str(error)) from error
    return FaultMix([draw for kind in kinds if kind is not None for draw in kind.mix()])
