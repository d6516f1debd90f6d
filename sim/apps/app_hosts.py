"""Find the hosts that run an in-process app.

A function may start an app in any way, so only a run can show whether it does.  Each app registers when it starts, and one **trial run**
collects the registrations.  It has no calls, no faults and a fixed seed, so the result does not depend on the schedules that ran before.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import Protocol
from weakref import WeakKeyDictionary

from ..base.thread_observer import observe_threads
from ..engines.debugging import ignoring_breakpoints
from ..scenario import Scenario
from ..schedule import Action
from ..state.watch import find_module
from ..world import World
from .entry import App, list_started_apps
from .probe import Probe, probing

__all__ = ["TrialSession", "find_apps", "is_bundled", "list_programs", "open_trial"]

_TRIAL_SECONDS = 5.0
"""The virtual time in which a function must start its app.  It may first wait for a database, but most schedules are not much longer."""

_found: WeakKeyDictionary[type[Scenario], Mapping[str, float]] = WeakKeyDictionary()


class TrialSession(Protocol):
    """The members of `Session` that a run before the first schedule uses.  `Session` documents them."""

    world: World

    def apply(self, action: Action) -> None: ...  # noqa: D102
    def is_idle(self, client: str) -> bool: ...  # noqa: D102
    def linger(self) -> None: ...  # noqa: D102
    def close(self) -> None: ...  # noqa: D102


@contextmanager
def open_trial(scenario: type[Scenario], open_session: Callable[..., TrialSession], probe: Probe) -> Iterator[TrialSession]:
    """Open a run that is not judged.  Its apps report to `probe`, and leave the shared packages as they are."""
    with (
        probing(probe),
        observe_threads(None),
        ignoring_breakpoints(),
        closing(open_session(scenario, judge=False, reload=())) as session,
    ):
        yield session


def find_apps(scenario: type[Scenario], open_session: Callable[..., TrialSession]) -> Mapping[str, float]:
    """Return the hosts that run an in-process app, each with the virtual time at which its program starts the app.

    Cost: one short run per scenario and process, and none if no program could wrap an app.
    """
    if scenario not in _found:
        programs = [(name, _unwrap(program)) for name, program in scenario._kp_list_programs()]
        declared = {name: 0.0 for name, program in programs if isinstance(program, App)}
        undecided = {name for name, program in programs if _can_wrap(program, scenario.loop)}
        started = _collect_starts(scenario, undecided, open_session) if undecided else {}
        _found[scenario] = started | declared
    return _found[scenario]


def _can_wrap(program: object, loop: str) -> bool:
    """Return True for a program of the user's that begins on a simulated thread, which an app needs."""
    if loop == "trio" and inspect.iscoroutinefunction(program):
        return False
    return not is_bundled(program)


def _collect_starts(scenario: type[Scenario], hosts: set[str], open_session: Callable[..., TrialSession]) -> dict[str, float]:
    # A run that meets an error reports it, and other runs must not fail.
    with suppress(Exception), open_trial(scenario, open_session, Probe(frozenset())) as session:
        machines = session.world.machines.values()
        waited = [machine for machine in machines if machine.name in hosts]

        def is_decided() -> bool:
            started = list_started_apps(waited)
            return all(machine.name in started for machine in waited if machine.alive)

        session.world.run_until(is_decided, within=_TRIAL_SECONDS)
        return list_started_apps(machines)
    return {}


def is_bundled(value: object) -> bool:
    """Return True for a class, a function or an instance of Killpoint's own."""
    return find_module(value).startswith("killpoint.")


def list_programs(scenario: type[Scenario]) -> Iterator[object]:
    """Yield the programs of all hosts and versions, without the `functools.partial` around them."""
    for _, program in scenario._kp_list_programs():
        yield _unwrap(program)


def _unwrap(program: object) -> object:
    return program.func if isinstance(program, partial) else program
