"""The schedule of a drill: steady load, the failure in the middle of a burst, load through the recovery, one fresh request.

A quarter of the calls come one after another before the failure, which shows what is normal; half of them at once, so that many are under
way when it strikes; the rest while the system is degraded and recovers.  The last call comes when everything should be over.  There are as
many clients as it takes for no call to wait for another.

The failure strikes when the work of the burst is done and the first answer about to be sent: what clients then ask for again has happened
already.  That moment is found by a **rehearsal**: the schedule is simulated without its failure, and what the holder of the role sends up
to that answer is counted.  The failure then waits for so many sends, which is about the same moment on real processes, though they take
longer for everything.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from heapq import heappop, heappush
from random import Random

import msgspec

from ...properties.history import Complete, Event, Invoke, Outcome, Value
from ...sim.clock import UPTIME
from ...sim.noise import keyed_integer
from ...sim.scenario import CLIENTS, HOSTS, OperationSpec, Scenario, unique
from ...sim.schedule import Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.session import Session
from ..generate import pooled
from .drill import Drill, DrillError, staged

__all__ = ["main_operation", "planned"]

BEGIN = 1.0
"""Seconds that a system gets to start."""

STEADY = 1.5
"""Seconds of load before the failure, at least; likewise between its end and the last call."""

FASTEST = 40.0
"""Calls of the main operation a second, but for the burst."""

HELD = 3.0
"""Seconds of load under a failure that has no end of its own."""

PAUSE = 0.5
"""Seconds that a client rests after the longest time that its call can take."""

NOISE = Noise(latency=1.0, tasks=0.05)
"""Messages take different times, so that another seed is another run."""


def main_operation(drill: Drill, scenario: type[Scenario]) -> OperationSpec:
    """The operation of which a drill's number of requests speaks: the one that is called most, the first of several.

    Raises:
        DrillError: the drill calls an operation that the scenario does not have, or there is none to call.
    """
    return max(_load(drill, scenario), key=lambda spec: spec.weight)


def _load(drill: Drill, scenario: type[Scenario]) -> list[OperationSpec]:
    known = scenario.operations()
    for name in drill.load:
        if name not in known:
            raise DrillError(f"the drill {drill.name!r} calls {name!r}; {scenario.label()} has {', '.join(known)}")
    found = [known[name] for name in drill.load] or [spec for spec in known.values() if spec.weight > 0]
    if not found:
        raise DrillError(f"{scenario.label()} has no operation that clients call: a drill needs load")
    return found


def planned(
    drill: Drill,
    scenario: type[Scenario],
    *,
    requests: int = 20,
    hosts: int | None = None,
    seed: int = 0,
    mutant: str | None = None,
    reference: str | None = None,
) -> Schedule:
    """The schedule of a drill with so many calls of its main operation, on so many hosts; a pure function of its arguments.

    `scenario` is the class without the mutant.  Cost: a short simulated run, for the rehearsal.

    Raises:
        DrillError: there is nothing to call, or `requests` is less than 1.
        ScenarioError: the scenario has no such mutant, or cannot have so many hosts.
    """
    if requests < 1:
        raise DrillError(f"a drill needs at least 1 request, not {requests}")
    if drill.variant:
        scenario, reference = staged(drill, scenario), drill.variant
    kind = scenario.mutant(mutant)
    random = Random(keyed_integer(seed, "drill", scenario.label(), drill.name))
    load = _load(drill, kind)
    main = main_operation(drill, kind)
    steady = max(STEADY, requests / 4 / FASTEST)
    injected = BEGIN + steady
    calmed = injected + (drill.fault.duration or HELD) + steady
    times: list[tuple[float, OperationSpec]] = []
    for spec in load:
        if spec.name == main.name:
            times += [(at, spec) for at in _of_main(requests, injected, calmed)]
        else:
            count = round(requests * spec.weight / (main.weight or 1.0))
            times += [(at, spec) for at in _even(count, BEGIN, calmed)]
    times.sort(key=lambda call: call[0])
    times.append((calmed + STEADY, main))
    calls, clients = _given(times, random)
    then: list[Inject] = []
    for action in drill.then:
        at = round(injected + action.at, 4)
        if isinstance(action, Inject):
            then.append(msgspec.structs.replace(action, at=at))
        else:  # by a client of its own, which is free whatever the others wait for
            clients += 1
            calls.append(msgspec.structs.replace(action, at=at, client=f"c{clients}"))
    calls.sort(key=lambda call: call.at)
    settings: dict[str, Value] = {name: values[0] for name, values in kind.settings.items()}
    settings |= {HOSTS: hosts} if hosts is not None else {}
    settings |= {CLIENTS: clients} if clients > kind.clients else {}
    schedule = Schedule(reference or scenario.label(), seed, tuple(calls), noise=NOISE, settings=settings, mutant=mutant, uptime=UPTIME)
    schedule = schedule.replace(persistence=scenario.persistence)
    boundary = _boundary(drill, scenario, schedule, injected)
    actions: list[Action] = [*calls, Inject(injected, drill.fault, boundary), *then]
    return schedule.replace(actions=tuple(sorted(actions, key=lambda action: action.at)))  # stable: the failure comes after the burst


def _of_main(requests: int, injected: float, calmed: float) -> list[float]:
    """A quarter before the failure, half of them as it strikes, the rest after it."""
    before = (requests + 3) // 4
    burst = requests // 2
    return [*_even(before, BEGIN, injected), *[injected] * burst, *_even(requests - before - burst, injected + 0.05, calmed)]


def _even(count: int, begin: float, end: float) -> list[float]:
    return [round(begin + (end - begin) * place / count, 4) for place in range(count)]


def _given(times: Sequence[tuple[float, OperationSpec]], random: Random) -> tuple[list[Call], int]:
    """The calls, each with its arguments and a client that has nothing else to do; and how many clients that takes."""
    idle: list[int] = []
    busy: list[tuple[float, int]] = []
    number = clients = 0
    calls = []
    for at, spec in times:
        while busy and busy[0][0] <= at:
            heappush(idle, heappop(busy)[1])
        if not idle:
            clients += 1
            heappush(idle, clients)
        client = heappop(idle)
        heappush(busy, (at + spec.timeout + PAUSE, client))
        values: dict[str, Value] = {}
        for name, description in spec.arguments.items():
            if description is unique:
                number += 1
            values[name] = number if description is unique else pooled(random, description)
        calls.append(Call(at, f"c{client}", spec.name, values))
    return calls, clients


def _boundary(drill: Drill, scenario: type[Scenario], schedule: Schedule, injected: float) -> Boundary | None:
    """Return the drill's kill point, or the send at which the holder of a role is struck.  None means that the fault strikes at its time.

    Raises:
        DrillError: The scenario lists its kill points, and the drill's is not among them.
    """
    target = str(getattr(drill.fault, "target", ""))
    if drill.killpoint:
        if scenario.killpoints and drill.killpoint not in scenario.killpoints:
            names = ", ".join(scenario.killpoints)
            raise DrillError(f"the drill {drill.name!r} waits for the kill point {drill.killpoint!r}; {scenario.label()} has {names}")
        return Boundary(target, drill.killpoint)
    if target not in scenario.roles:
        return None
    session = Session.under(schedule, scenario, trace=True, judge=False)
    try:
        for action in schedule.actions:
            if action.at > injected:
                break
            session.apply(action)
        world = session.world
        holder = world.resolve(target)
        if holder is None:
            return Boundary(target, "send")
        main = main_operation(drill, scenario.mutant(schedule.mutant)).name
        calls = [event for event in world.history if isinstance(event, Invoke) and event.time == injected]
        begun = {event.operation for event in calls if event.function == main}
        known = len(world.history)
        world.run_until(lambda: _answered(world.history[known:], begun) is not None, within=1.0)
        client = _answered(world.history[known:], begun)
        sends = [event for event in world.trace or () if event.kind == "send" and event.host == holder.name and event.time >= injected]
        answers = [place for place, event in enumerate(sends, 1) if event.detail["to"] == client]
        return Boundary(target, "send", answers[-1] if answers else max(len(sends), 1))
    finally:
        session.close()


def _answered(events: Iterable[Event], begun: Container[int]) -> str | None:
    """The client of the first of these calls that has succeeded."""
    ended = (event for event in events if isinstance(event, Complete) and event.outcome is Outcome.OK)
    return next((event.process for event in ended if event.operation in begun), None)
