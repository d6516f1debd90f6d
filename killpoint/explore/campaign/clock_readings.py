"""Doubt a scenario whose modules have kept a reading of the real clock from their import.

The hosts' wall clocks start in the past.  A job that is stamped with today's date is then never due, and a search passes without running it.
Most readings are harmless, so the doubt is only advice unless a run changes when the hosts start today.
"""

import gc
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, date, datetime
from types import ModuleType
from typing import Any
from weakref import WeakKeyDictionary

from ...report.formatting import clean
from ...sim.apps.app_hosts import list_programs
from ...sim.base.doubts import Doubt, Severity
from ...sim.base.opened_files import OPENED
from ...sim.base.user_errors import AuthorError
from ...sim.devices.clock import EPOCH
from ...sim.engines.driving import find_world
from ...sim.scenario import Scenario, ScenarioError
from ...sim.scenario.intent import read_start
from ...sim.schedule import Schedule
from ...sim.session import run
from ...sim.state import StateWatch, is_library, is_user_module, list_standard_objects
from ...sim.state.reach import Reach
from ...sim.state.watch import find_module
from ..generate import generate
from ..inspection.import_values import ImportValues

__all__ = ["find_clock_doubts"]

_EARLIER = 600.0
"""The seconds by which a module's import may precede the simulator's import."""
_UNITS = (1.0, 1e3, 1e6, 1e9)
_SHOWN = 3
_DAY = 86_400
_OTHER_START = 400 * _DAY + 3_723
"""The seconds by which the start of a control run is earlier.  Every part of its date and time differs."""

_known: WeakKeyDictionary[type[Scenario], list[Doubt]] = WeakKeyDictionary()


def find_clock_doubts(scenario: type[Scenario]) -> list[Doubt]:
    """Return the doubt, if any.  Cost: one search of the modules for each scenario, and up to three traced runs if they have a reading."""
    if find_world() is not None:  # the clock would be virtual
        return []
    if scenario not in _known:
        _known[scenario] = []  # the runs must not ask again
        if OPENED.loaded_at > (read_start(scenario) or EPOCH) + 2 * _DAY:
            _known[scenario] = list(_yield_doubts(scenario))
    return _known[scenario]


def _yield_doubts(scenario: type[Scenario]) -> Iterator[Doubt]:
    reached = list(Reach([*scenario.__mro__[:-1], *list_programs(scenario)]).objects.values())
    modules = dict.fromkeys(map(find_module, reached))
    names = _name_readings(filter(is_user_module, modules))
    packages = [vars(sys.modules[name]) for name in modules if is_library(name) and type(sys.modules.get(name)) is ModuleType]
    if not names and not any(map(_is_reading, gc.get_referents(*reached, *packages))):
        return
    effect = None
    with suppress(AuthorError, ScenarioError):  # the search reports them
        effect = _find_effect(scenario)
    holders = clean(", ".join(names[:_SHOWN]), 200) or "An object of a package or a decorator"
    message = f"{holders} has kept the real time from an import, which lies in the hosts' future."
    remedy = "Read the clock inside a host, or set `wall_clock_start` to a later date."
    if effect is not None:
        message += f"  A run has {effect} if the hosts start today, so work that waits for that time may never be due."
        yield Doubt("real-time-kept", Severity.WARNING, message, remedy)
    elif any(name.count(".") == 1 or "._" not in name for name in names):  # packages note the time privately, as in a metric
        yield Doubt("real-time-kept", Severity.ADVICE, message, remedy)


def _name_readings(modules: Iterable[str]) -> list[str]:
    """Return the names of the variables that have a reading."""
    watch, values = StateWatch(is_library, list_standard_objects()), ImportValues({}, {})
    for name in modules:
        values.add(watch.add_module(sys.modules[name]))
    return [name for name, texts in values.texts.items() if any(map(_is_recent, texts))]


def _is_reading(value: Any) -> bool:
    if type(value) in (int, float):
        return EPOCH < value < EPOCH * 1e10 and _is_recent(str(value))
    return (type(value) is str or issubclass(type(value), date)) and _is_recent(str(value))


def _is_recent(text: str) -> bool:
    if not text[:4].isdecimal():
        return False
    earliest, now = OPENED.loaded_at - _EARLIER, time.time()
    with suppress(ValueError):
        return any(earliest <= float(text) / unit <= now for unit in _UNITS)
    with suppress(ValueError, OverflowError, OSError):
        moment = datetime.fromisoformat(text)
        if len(text) == len("2026-01-01"):
            return moment.date() in (datetime.now().astimezone().date(), datetime.now(UTC).date())
        return any(earliest <= each.timestamp() <= now for each in (moment, moment.replace(tzinfo=moment.tzinfo or UTC)))
    return False


def _find_effect(scenario: type[Scenario]) -> str | None:
    """Name what changes in a run once the readings lie in its past, or return None."""
    schedule = generate(scenario, 0, 0, where=())
    usual = _observe(scenario, schedule)
    today = _observe(scenario, schedule.replace(wall_clock_start=int(time.time()) + 1))
    changed = [name for name in usual if usual[name] != today[name]]
    if not changed:
        return None
    # A program may return the date, or seed a generator with it.  Then any other date changes the run too.
    other = _observe(scenario, schedule.replace(wall_clock_start=int(read_start(scenario) or EPOCH) - _OTHER_START))
    return next((name for name in changed if usual[name] == other[name]), None)


def _observe(scenario: type[Scenario], schedule: Schedule) -> dict[str, object]:
    """Return the parts of a run, by the phrase for a change of each."""
    record = run(schedule, scenario, trace=True)
    return {
        "another verdict": record.failure and record.failure.signature,
        "other results": [(call.outcome, call.result) for call in record.history.operations],
        "other events": [(event.host, event.kind) for event in record.trace or ()],
    }
