"""Generate the client calls of a crash sweep.

Arguments are drawn as in `killpoint explore`.  The workload has no faults, so all runs of the sweep are identical up to their crash.  A dry
run assigns each call to an idle client.  Calls therefore follow each other as fast as the system responds, and sometimes overlap.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from itertools import count
from random import Random
from typing import TYPE_CHECKING

from ...properties.history import Complete, Event, Invoke, Value
from ...sim.faults.message_noise import restrict_noise
from ...sim.noise import keyed_integer
from ...sim.scenario import CLIENTS, OperationSpec, Scenario, any_key
from ...sim.scenario.intent import read_start
from ...sim.scenario.keys import list_chosen_keys
from ...sim.scenario.operations import require_sources
from ...sim.schedule import QUORUM_SAFE, UNLIMITED, UPTIME, Call, Noise, Schedule
from ...sim.session import Session
from ..crash_points.points import Point
from ..generate import add_return_wait, draw_argument
from ..inspection.arguments import draw_value
from ..inspection.reloading import find_reloaded
from .baseline import BaselineRun
from .fork import within_sqlite

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["workload"]

GAPS = (0.0005, 0.0005, 0.002, 0.01)
"""The possible gaps between two calls, in virtual seconds.  A message takes about half a millisecond."""

NOISE = Noise(latency=1.0, duplicate=0.1, reorder=0.05, tasks=0.1, disk=0.5)
"""The noise levels of a workload with noise.  Messages are never dropped, because that would only make clients wait."""

SPARE = 2
"""The number of extra clients.  A crash blocks some clients, and others must be free to read the surviving data."""

KEYS = any_key[:2]
"""The keys of `any_key`.  A sweep has one short workload, which must overwrite and reread its keys."""

STEP = 0.001
"""Virtual seconds between two polls for an idle client."""

REHEARSED = 30
"""The number of calls in a trial run that evaluates a setting."""

RICHER = 1.1
"""A setting's value replaces the current one only if it reaches this many times as many kinds of boundary."""


def workload(
    scenario: type[Scenario],
    operations: int,
    *,
    seed: int = 0,
    mutant: str | None = None,
    noise: bool = False,
    together: bool = False,
    reference: str | None = None,
    settings: Mapping[str, Value] | None = None,
    persistence: str | None = None,
) -> Schedule:
    """Return a schedule with `operations` calls and no faults.  The result is deterministic.  Cost: one run and a few short ones.

    Args:
        scenario: The scenario class, without the mutant applied.
        operations: The number of calls.
        seed: Determines the calls and the settings.
        mutant: The name of a planted bug.
        noise: Add disk latency, and delay, reorder and duplicate messages.
        together: Choose a fault budget that allows all hosts to crash at once.
        reference: The scenario reference to store in the schedule.
        settings: The scenario's settings.  If None, trial runs may choose them and leave idle threads behind.  A process that must fork
            later should pass settings that another process chose.
        persistence: Overrides the scenario's persistence model.

    Raises:
        ScenarioError: The scenario has no such mutant.
    """
    kind = scenario.mutant(mutant)
    require_sources(kind.operations())
    specs = [spec for spec in kind.operations().values() if spec.weight > 0]
    # A system that cannot tolerate these crashes need not make progress, but it must still keep its data safe.
    safe = kind.survives() >= (len(kind.hosts) if together else 1)
    header = Schedule(reference or scenario.label(), seed, budget=QUORUM_SAFE if safe else UNLIMITED, mutant=mutant)
    header = header.replace(reload=find_reloaded(scenario, mutant))
    random = Random(keyed_integer(seed, "crashes", scenario.label()))
    # Seed 0 starts from the first value of each setting.  Other seeds draw the values at random.
    drawn = {name: random.choice(list(values)) if seed else values[0] for name, values in kind.settings.items()}
    header = header.replace(settings=drawn if settings is None else dict(settings), uptime=UPTIME)
    levels = restrict_noise(NOISE, scenario.mutant(header.mutant).message_noise) if noise else Noise()
    header = header.replace(noise=levels, persistence=persistence or scenario.persistence)
    header = header.replace(wall_clock_start=read_start(scenario.mutant(mutant)))
    if not specs and kind._kp_private_hooks().serves_clients and kind.run_for is None:
        return add_return_wait(header, scenario)
    if not specs or not operations:  # hosts may work without clients, as a plain script does
        return header
    header = header.replace(settings={**header.settings, CLIENTS: kind.clients + SPARE})
    if not seed and settings is None:
        header = _choose_settings(header, scenario, kind.settings, specs)
    with closing(Session.under(header, scenario, judge=False)) as session:
        return header.replace(actions=tuple(_draw_calls(session, kind.fitted(header.settings).client_names(), specs, operations, random)))


def _choose_settings(
    header: Schedule, scenario: type[Scenario], settings: Mapping[str, Sequence[Value]], specs: Sequence[OperationSpec]
) -> Schedule:
    """Return `header` with the settings that reach clearly more kinds of boundary, for example by enabling compaction."""
    most = _count_boundary_kinds(header, scenario, specs) if any(len(values) > 1 for values in settings.values()) else 0
    for name, values in settings.items():
        for value in values[1:]:
            other = header.replace(settings={**header.settings, name: value})
            kinds = _count_boundary_kinds(other, scenario, specs)
            if kinds > most * RICHER:
                header, most = other, kinds
    return header


def _count_boundary_kinds(header: Schedule, scenario: type[Scenario], specs: Sequence[OperationSpec]) -> int:
    """Count the pairs of event and phase that a short trial run reaches.  Return 0 if one is inside SQLite, where forking is impossible."""
    found: set[tuple[str, str]] = set()
    lost = False

    def note(point: Point, _: Machine) -> None:
        nonlocal lost
        found.add((point.event, point.phase))
        lost = lost or within_sqlite()

    with closing(BaselineRun.under(header, scenario)) as trunk:
        trunk.follow((), frozenset(trunk.world.system), note)
        _draw_calls(trunk, trunk.scenario.client_names(), specs, REHEARSED, Random(0))
    return 0 if lost else len(found)


def _draw_calls(session: Session, clients: Sequence[str], specs: Sequence[OperationSpec], operations: int, random: Random) -> list[Call]:
    calls: list[Call] = []
    weights = [spec.weight for spec in specs]
    busy: set[str] = set()
    seen = 0
    numbers = count(1)
    time = 0.0
    history: list[Event] = session.world.event_log.history
    while len(calls) < operations and not session.stopped:
        time = round(time + random.choice(GAPS), 4)
        while True:
            session.advance_to(time)
            for event in history[seen:]:
                if isinstance(event, Invoke | Complete):
                    (busy.add if isinstance(event, Invoke) else busy.discard)(event.process.partition(".")[0])
            seen = len(history)
            idle = [client for client in clients if client not in busy]
            if idle or session.stopped:
                break
            time = round(time + STEP, 4)
        if session.stopped:
            break
        (spec,) = random.choices(specs, weights)
        arguments: dict[str, Value] = {}
        for name, description in spec.arguments.items():
            if description is any_key and len(list_chosen_keys(spec)) == 1:
                arguments[name] = draw_argument(random, KEYS)
            else:
                arguments[name] = draw_value(random, description, numbers)
        call = Call(time, random.choice(idle), spec.name, arguments)
        session.apply(call)
        calls.append(call)
    return calls
