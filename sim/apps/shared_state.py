"""Keep one `Scope` and one `SharedState` per scenario class."""

import sys
from collections.abc import Iterable
from functools import partial
from weakref import WeakKeyDictionary, ref

from ..engines.driving import find_world
from ..scenario import Scenario
from ..scenario.hooks import TESTING_MEMBERS
from ..state import Change, is_user_module
from ..state.memory import Ledger, Scope
from ..state.reach import Reach
from ..state.shared import SharedState
from ..world import World
from .app_hosts import is_bundled, list_programs
from .entry import App, app, list_started_apps

__all__ = ["add_machine", "is_undone", "shared_state_of", "update_scope"]

_states: WeakKeyDictionary[type[Scenario], SharedState | None] = WeakKeyDictionary()
_ledgers: WeakKeyDictionary[type[Scenario], Ledger] = WeakKeyDictionary()
_scopes: WeakKeyDictionary[type[Scenario], Scope] = WeakKeyDictionary()
"""The scopes of the scenarios that have run last.  One that refers to its class would otherwise never be freed."""
_MOST_SCOPES = 16
_machines: WeakKeyDictionary[type, type[Scenario]] = WeakKeyDictionary()


def add_machine(machine: type, scenario: type[Scenario]) -> None:
    """Count the rules and invariants of a state machine among the checks of a scenario."""
    _machines[machine] = scenario


def update_scope(scenario: type[Scenario]) -> Scope | None:
    """Return the older objects that a run of the scenario can reach now, or None if it has no code of the user's."""
    roots = scenario._kp_private_hooks().list_roots()
    if not roots:
        return None
    scope = _scopes.pop(scenario, None)
    if scope is None:
        # Mutants and other sizes are subclasses, and their runs change the same objects.
        own = [base for base in scenario.__mro__ if issubclass(base, Scenario) and not is_bundled(base)]
        scope = Scope(_ledgers.setdefault(own[-1] if own else scenario, Ledger()))
    _scopes[scenario] = scope
    if len(_scopes) > _MOST_SCOPES:
        del _scopes[next(iter(_scopes))]
    scope.update(roots, (vars(base).get(name) for base in scenario.__mro__ for name in TESTING_MEMBERS))
    return scope


def is_undone(scenario: type[Scenario], change: Change) -> bool:
    """Return True if the runs of a scenario undo a change, and notice if they depend on it."""
    scope = _scopes.get(scenario)
    return scope is not None and scope.image.covers(change)


def _is_undone_weakly(reference: ref[type[Scenario]], change: Change) -> bool:
    scenario = reference()
    return scenario is not None and is_undone(scenario, change)


def shared_state_of(scenario: type[Scenario]) -> SharedState | None:
    """Return the state that the scenario's hosts share.  Return None for a scenario of Killpoint's own without apps, which has none."""
    if scenario not in _states:
        roots = [*scenario.__mro__[:-1], *list_programs(scenario)]
        is_stateless = all(is_bundled(root) and not isinstance(root, App) for root in roots)
        find_reach = partial(_find_reach, ref(scenario))  # a strong reference would keep the entry alive
        covers = partial(_is_undone_weakly, ref(scenario))
        _states[scenario] = None if is_stateless else SharedState(roots, has_apps=_has_started_app, find_reach=find_reach, covers=covers)
    return _states[scenario]


def _find_reach(reference: ref[type[Scenario]], roots: Iterable[object]) -> tuple[Reach, Reach]:
    """Return the reach of a scenario's hosts and clients together with `roots`, and the reach of its checks."""
    scenario = reference()
    assert scenario is not None
    properties = [vars(base).get(name) for base in scenario.__mro__ for name in ("properties", "liveness")]
    members = [member for base in scenario.__mro__ for member in vars(base).values()]
    hosts = Reach([*members, *list_programs(scenario), *roots], barriers=properties)
    if any(each is app or issubclass(type(each), App) for each in hosts.objects.values()):  # an app may import any package
        hosts.packages.update(name for name in list(sys.modules) if not is_user_module(name))
    machines = [machine for machine, tested in _machines.items() if issubclass(scenario, tested)]
    run_state = [getattr(machine, "_kp_machine_run", None) for machine in machines]  # it leads to the whole test session
    return hosts, Reach([*properties, *machines], barriers=[*scenario.__mro__, *run_state])


def _has_started_app() -> bool:
    world = find_world()
    return isinstance(world, World) and bool(list_started_apps(world.machines.values()))
