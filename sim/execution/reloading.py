"""Decide which installed packages each start of a scenario's apps executes again.

The decision takes one short run under a probe (`apps/probe.py`), and none if the scenario has no app.  Schedules store it, so a replay
does not decide again.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from types import FunctionType
from typing import Protocol
from weakref import WeakKeyDictionary

from ..apps.entry import App, app
from ..apps.probe import Probe, probing
from ..base.thread_observer import observe_threads
from ..runtime.debugging import ignoring_breakpoints
from ..scenario import Scenario, ScenarioError
from ..schedule import Action, Call
from ..state.packages import is_library
from ..world import World

__all__ = ["TrialSession", "choose_reload", "find_stateful_packages", "has_apps", "list_programs"]

_ATTEMPTS = 4
"""The most runs for one decision.  A run is repeated if a package could not be executed in a host, with that package shared."""

_without_calls: WeakKeyDictionary[type[Scenario], tuple[str, ...]] = WeakKeyDictionary()


class TrialSession(Protocol):
    """The members of `Session` that a run before the first schedule uses.  `Session` documents them."""

    world: World

    def apply(self, action: Action) -> None: ...  # noqa: D102
    def is_idle(self, client: str) -> bool: ...  # noqa: D102
    def linger(self) -> None: ...  # noqa: D102
    def close(self) -> None: ...  # noqa: D102


def choose_reload(scenario: type[Scenario], given: tuple[str, ...] | None, open_session: Callable[..., TrialSession]) -> tuple[str, ...]:
    """Return `given`, or if that is None, the packages that the scenario's apps change without any client call.

    Raises:
        ScenarioError: `given` has a name that cannot be reloaded.
    """
    if given is None:
        if scenario not in _without_calls:
            _without_calls[scenario] = find_stateful_packages(scenario, (), open_session)
        return _without_calls[scenario]
    for package in given:
        if not package.isidentifier() or not is_library(package):
            raise ScenarioError(f"the schedule's `reload` has {package!r}; name only top-level packages that an app imports")
    return given


def find_stateful_packages(scenario: type[Scenario], calls: Sequence[Call], open_session: Callable[..., TrialSession]) -> tuple[str, ...]:
    """Return the packages whose state the scenario's apps change while they start and serve `calls`, and those that import them."""
    if not has_apps(scenario):
        return ()
    shared: frozenset[str] = frozenset()
    for _ in range(_ATTEMPTS):
        probe = Probe(shared)
        with (
            probing(probe),
            observe_threads(None),
            ignoring_breakpoints(),
            closing(open_session(scenario, judge=False, reload=())) as session,
        ):
            for call in calls:
                session.apply(call)
            session.linger()
            packages = probe.conclude()
            has_crashed = any("error" in getattr(event, "detail", ()) for event in session.world.event_log.history)
        if not has_crashed or not probe.failed:
            break
        shared |= probe.failed
    return packages


def list_programs(scenario: type[Scenario]) -> Iterator[object]:
    """Yield the programs of all hosts and versions, without the `functools.partial` around them."""
    for _, program in scenario._list_programs():
        yield program.func if isinstance(program, partial) else program


def has_apps(scenario: type[Scenario]) -> bool:
    """Return True if a program is an app, or is a function that refers to one or to `killpoint.app`."""
    return any(map(_starts_app, list_programs(scenario)))


def _starts_app(program: object) -> bool:
    if not isinstance(program, FunctionType):
        return isinstance(program, App)
    names = program.__code__.co_names
    values = [program.__globals__.get(name) for name in names]
    values += gc.get_referents(*program.__closure__ or ())
    is_qualified = "killpoint" in names and "app" in names
    return is_qualified or any(value is app or type(value) is App for value in values)
