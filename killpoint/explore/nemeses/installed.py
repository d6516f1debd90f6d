"""Nemeses from other packages, declared in the entry-point group `killpoint.nemeses`.

They are used only when a scenario or `--nemesis` names them, so installing a package never changes the schedules of a seed.
"""

from collections.abc import Iterable
from dataclasses import replace

from ...properties._support.plugins import PluginError, PluginGroup
from ...sim.scenario import ScenarioError
from .base import Nemesis, as_nemesis
from .catalog import BUILT_IN

__all__ = ["INSTALLED", "installed_nemeses"]


def _as_nemesis(name: str, found: object) -> Nemesis:
    if not callable(found):
        raise PluginError("it is not a function of a Context")
    nemesis = as_nemesis(found)
    expected = nemesis.name or name.replace("_", "-")
    if name != expected:
        raise PluginError(f"the entry point must have the name of its nemesis: rename it to {expected!r}")
    return replace(nemesis, name=name)


INSTALLED = PluginGroup("killpoint.nemeses", _as_nemesis, lambda point: point.name in BUILT_IN)


def installed_nemeses(names: Iterable[str]) -> dict[str, Nemesis]:
    """Return the installed nemeses among `names`.

    Raises:
        ScenarioError: One of them is broken.
    """
    try:
        return {name: nemesis for name in names if (nemesis := INSTALLED.find(name)) is not None}
    except PluginError as error:
        raise ScenarioError(str(error)) from error
