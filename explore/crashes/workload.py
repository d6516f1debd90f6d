"""The workload: what clients do in the run whose every boundary is crashed at.

Calls are drawn as `killpoint explore` draws them, without faults, so that every one of the runs is the same up to its crash.
Each goes to a client that has nothing else to do, which a rehearsal tells: calls follow each other as fast as the system answers, now and
then several at once, and no virtual time is spent on waiting.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import TYPE_CHECKING

from ...properties.history import Complete, Event, Invoke, Value
from ...sim.clock import UPTIME
from ...sim.noise import keyed_integer
from ...sim.scenario import CLIENTS, OperationSpec, Scenario, unique
from ...sim.schedule import Call, Noise, Schedule
from ...sim.session import Session
from ..generate import pooled
from .baseline import Trunk
from .fork import within_sqlite
from .points import Point

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["workload"]

GAPS = (0.0005, 0.0005, 0.002, 0.01)
"""Virtual seconds between two calls, of which one is drawn; a message takes about half a millisecond."""

NOISE = Noise(latency=1.0, duplicate=0.1, reorder=0.05, tasks=0.1, disk=0.5)
"""How much of each sort there is, if there is any; none is lost, which would only make clients wait."""

SPARE = 2
"""Clients besides those that the scenario has: each crash leaves some waiting for an answer, and others must see what is left."""

STEP = 0.001
"""Virtual seconds between two looks whether some client is free."""

REHEARSED = 30
"""Calls that tell what a setting is good for."""

RICHER = 1.1
"""How many times as many kinds of boundary there must be with a value, for it to be taken instead of the simplest."""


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
    """A schedule of so many calls and no faults; a pure function of its arguments and of the scenario.  Cost: one run, and some short ones.

    Without `settings` they are chosen by trying them, which may leave idle threads behind: who wants to be copied gives those of a schedule
    that another process made.

    With `noise` disks take time, and messages are late, overtake each other, and come twice.  `together` says that all hosts will crash
    at once.  `persistence` replaces the scenario's model of the disks.

    Raises:
        ScenarioError: the scenario has no such mutant.
    """
    kind = scenario.mutant(mutant)
    specs = [spec for spec in kind.operations().values() if spec.weight > 0]
    # A system with fewer hosts than it takes to lose one promises no progress, but what it promises of its data it must keep.
    safe = kind.survives() >= (len(kind.hosts) if together else 1)
    header = Schedule(reference or scenario.label(), seed, budget="quorum-safe" if safe else "unlimited", mutant=mutant)
    random = Random(keyed_integer(seed, "crashes", scenario.label()))
    # The first seed has the scenario's simplest settings, where others do not lead to much more; and each other seed some of its own.
    drawn = {name: random.choice(list(values)) if seed else values[0] for name, values in kind.settings.items()}
    header = header.replace(settings=drawn if settings is None else dict(settings), uptime=UPTIME)
    header = header.replace(noise=NOISE if noise else Noise(), persistence=persistence or scenario.persistence)
    if not specs or not operations:  # hosts may do something by themselves, as a plain script does
        return header
    header = header.replace(settings={**header.settings, CLIENTS: kind.clients + SPARE})
    if not seed and settings is None:
        header = _enriched(header, scenario, kind.settings, specs)
    session = Session.under(header, scenario, judge=False)
    try:
        return header.replace(actions=tuple(_calls(session, kind.fitted(header.settings).client_names(), specs, operations, random)))
    finally:
        session.close()


def _enriched(
    header: Schedule, scenario: type[Scenario], settings: Mapping[str, Sequence[Value]], specs: Sequence[OperationSpec]
) -> Schedule:
    """The schedule with values of settings that lead to many more kinds of boundary, such as those of compaction."""
    most = _kinds(header, scenario, specs) if any(len(values) > 1 for values in settings.values()) else 0
    for name, values in settings.items():
        for value in values[1:]:
            other = header.replace(settings={**header.settings, name: value})
            kinds = _kinds(other, scenario, specs)
            if kinds > most * RICHER:
                header, most = other, kinds
    return header


def _kinds(header: Schedule, scenario: type[Scenario], specs: Sequence[OperationSpec]) -> int:
    """How many kinds of boundary a few calls lead to, each phase apart; none if the process could not be copied at some of them."""
    found: set[tuple[str, str]] = set()
    lost = False

    def note(point: Point, _: Machine) -> None:
        nonlocal lost
        found.add((point.event, point.phase))
        lost = lost or within_sqlite()

    trunk = Trunk.of(header, scenario)
    try:
        trunk.follow((), frozenset(trunk.world.system), note)
        _calls(trunk, trunk.scenario.client_names(), specs, REHEARSED, Random(0))
    finally:
        trunk.close()
    return 0 if lost else len(found)


def _calls(session: Session, clients: Sequence[str], specs: Sequence[OperationSpec], operations: int, random: Random) -> list[Call]:
    calls: list[Call] = []
    weights = [spec.weight for spec in specs]
    busy: set[str] = set()
    seen = drawn = 0
    time = 0.0
    history: list[Event] = session.world.history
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
            if description is unique:
                drawn += 1
            arguments[name] = drawn if description is unique else pooled(random, description)
        call = Call(time, random.choice(idle), spec.name, arguments)
        session.apply(call)
        calls.append(call)
    return calls
