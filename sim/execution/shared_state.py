"""Keep one `SharedState` per scenario class."""

from __future__ import annotations

from weakref import WeakKeyDictionary

from ..scenario import Scenario
from ..state.shared import SharedState
from ..state.watch import find_module
from .reloading import has_apps, list_programs

__all__ = ["shared_state_of"]

_states: WeakKeyDictionary[type[Scenario], SharedState | None] = WeakKeyDictionary()


def shared_state_of(scenario: type[Scenario]) -> SharedState | None:
    """Return the state that the scenario's hosts share.  Return None for a scenario of Killpoint's own without apps, which has none."""
    if scenario not in _states:
        roots = [*scenario.__mro__[:-1], *list_programs(scenario)]
        is_bundled = all(find_module(root).startswith("killpoint.") for root in roots)
        starts_apps = has_apps(scenario)
        _states[scenario] = None if is_bundled and not starts_apps else SharedState(roots, has_apps=starts_apps)
    return _states[scenario]
