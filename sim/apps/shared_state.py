"""Keep one `SharedState` per scenario class."""

from __future__ import annotations

from weakref import WeakKeyDictionary

from ..engines.driving import find_world
from ..scenario import Scenario
from ..state.shared import SharedState
from ..world import World
from .app_hosts import is_bundled, list_programs
from .entry import App, list_started_apps

__all__ = ["shared_state_of"]

_states: WeakKeyDictionary[type[Scenario], SharedState | None] = WeakKeyDictionary()


def shared_state_of(scenario: type[Scenario]) -> SharedState | None:
    """Return the state that the scenario's hosts share.  Return None for a scenario of Killpoint's own without apps, which has none."""
    if scenario not in _states:
        roots = [*scenario.__mro__[:-1], *list_programs(scenario)]
        is_stateless = all(is_bundled(root) and not isinstance(root, App) for root in roots)
        _states[scenario] = None if is_stateless else SharedState(roots, has_apps=_has_started_app)
    return _states[scenario]


def _has_started_app() -> bool:
    world = find_world()
    return isinstance(world, World) and bool(list_started_apps(world.machines.values()))
