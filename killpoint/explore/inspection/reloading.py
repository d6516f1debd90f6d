"""Decide, once per scenario and process, which packages its schedules reload.  See `sim/apps/reloading.py`."""

from collections.abc import Iterator
from itertools import count
from random import Random
from weakref import WeakKeyDictionary

from ...properties.history import Incident
from ...sim.apps.app_hosts import find_apps
from ...sim.apps.reloading import find_stateful_packages
from ...sim.base.frames import is_installed
from ...sim.base.origins import find_origin
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.scenario.validation import first_scenario_problem
from ...sim.schedule import Call
from ...sim.session import Session
from ...sim.state import is_library
lazy from .arguments import draw_value

__all__ = ["find_reloaded", "suspect_packages"]

_INTERVAL = 0.5
"""The virtual seconds before each call of the probe."""

_decisions: WeakKeyDictionary[type[Scenario], tuple[str, ...]] = WeakKeyDictionary()


def find_reloaded(scenario: type[Scenario], mutant: str | None = None) -> tuple[str, ...]:
    """Return the value of `Schedule.reload`.  Cost: a call of `find_apps`, and one short run if the scenario has apps."""
    kind = scenario.mutant(mutant)
    if kind not in _decisions:
        needs_probe = first_scenario_problem(kind) is None and bool(find_apps(kind, Session))
        _decisions[kind] = find_stateful_packages(kind, list(_list_calls(kind)), Session) if needs_probe else ()
    return _decisions[kind]


def _list_calls(scenario: type[Scenario]) -> Iterator[Call]:
    """Yield two calls of each operation, so that the hosts run the code that serves them."""
    random, numbers = Random(0), count(1)
    clients = scenario.client_names()
    if not clients:
        return
    specs = [spec for spec in scenario.operations().values() if spec.weight > 0]
    for number, spec in enumerate(specs * 2, 1):
        arguments = {name: draw_value(random, values, numbers) for name, values in spec.arguments.items()}
        yield Call(number * _INTERVAL, clients[number % len(clients)], spec.name, arguments)


def suspect_packages(record: Record, scenario: type[Scenario]) -> tuple[str, ...]:
    """Return the packages that a failing run does not reload, although their state may have caused the failure.

    Besides the stateful packages, that is one that crashed an in-process app, as with "option 'port' is already defined".
    """
    mutant = record.schedule.mutant
    packages = list(find_reloaded(scenario, mutant))
    crashes = [event for event in record.history if isinstance(event, Incident) and event.kind == "crash"]
    where = str(crashes[-1].detail.get("where")) if crashes else ""
    if is_installed(where) and crashes[-1].host in find_apps(scenario.mutant(mutant), Session):
        packages.append(find_origin(where).package)
    reloadable = (package for package in dict.fromkeys(packages) if package.isidentifier() and is_library(package))
    return tuple(package for package in reloadable if package not in record.schedule.reload)
