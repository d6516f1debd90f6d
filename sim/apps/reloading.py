"""Decide which installed packages each start of a scenario's apps executes again.

The decision takes one short run under a probe (`apps/probe.py`), and none if the scenario has no app.  Schedules store it, so a replay
does not decide again.
"""

from collections.abc import Callable, Sequence
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from ..scenario import Scenario, ScenarioError
from ..schedule import Call
from ..state.packages import is_library
from .app_hosts import TrialSession, find_apps, open_trial
from .probe import Probe
from .references import can_reach_app

__all__ = ["choose_reload", "find_stateful_packages", "may_start_apps"]

_ATTEMPTS = 4
"""The most runs for one decision.  A run is repeated if a package could not be executed in a host, with that package shared."""

_without_calls: WeakKeyDictionary[type[Scenario], tuple[str, ...]] = WeakKeyDictionary()


def choose_reload(scenario: type[Scenario], given: tuple[str, ...] | None, open_session: Callable[..., TrialSession]) -> tuple[str, ...]:
    """Return `given`, or if that is None, the packages that the scenario's apps change without any client call.

    Raises:
        ScenarioError: `given` has a name that cannot be reloaded.
    """
    if given is None:
        if scenario not in _without_calls:
            _without_calls[scenario] = find_stateful_packages(scenario, (), open_session) if may_start_apps(scenario) else ()
        return _without_calls[scenario]
    for package in given:
        parts = package.removesuffix(":fork").split(".") if package.endswith(":fork") else [package]
        if not all(map(str.isidentifier, parts)) or not is_library(parts[0]):
            raise ScenarioError(f"the schedule's `reload` has {package!r}; name only top-level packages that an app imports")
    return given


def find_stateful_packages(scenario: type[Scenario], calls: Sequence[Call], open_session: Callable[..., TrialSession]) -> tuple[str, ...]:
    """Return the packages whose state the scenario's apps change while they start and serve `calls`, and those that import them."""
    apps = find_apps(scenario, open_session)
    if not apps:
        return ()
    delay = max(0.0, *apps.values())  # the calls must reach the app that starts last
    shared: frozenset[str] = frozenset()
    for _ in range(_ATTEMPTS):
        probe = Probe(shared)
        with open_trial(scenario, open_session, probe) as session:
            if delay:
                session.world.advance(delay)
            for call in calls:
                session.apply(replace(call, at=call.at + delay))
            session.linger()
            packages = probe.conclude()
            has_crashed = any("error" in getattr(event, "detail", ()) for event in session.world.event_log.history)
        if not has_crashed or not probe.failed:
            break
        shared |= probe.failed
    return packages


def may_start_apps(scenario: type[Scenario]) -> bool:
    """Return False if a run that a test drives by hand needs no trial run.  See `apps/references.py`."""
    return can_reach_app(program for _, program in scenario._kp_list_programs())
