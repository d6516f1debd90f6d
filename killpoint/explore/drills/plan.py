"""Build the schedule of a drill: steady load, a fault during a burst of calls, load during recovery, and one last call.

A quarter of the calls precede the fault and establish normal latency.  Half start at once, so that many are in flight when the fault is
injected.  The rest arrive while the system is degraded or recovering.  There are enough clients that no call waits for another.

A fault that targets a role is injected just before the first response to the burst is sent, so clients retry work that is already done.  A
dry run without the fault counts the messages that the target sends up to that response.  The fault then waits for that many sends, which
marks about the same point in a real run, although it is slower.
"""

from collections.abc import Container, Iterable, Sequence
from contextlib import closing
from heapq import heappop, heappush
from itertools import count
from random import Random

import msgspec

from ...properties.history import Complete, Event, Invoke, Outcome, Value
from ...sim.faults.message_noise import restrict_noise
from ...sim.noise import keyed_integer
from ...sim.scenario import CLIENTS, HOSTS, OperationSpec, Scenario
from ...sim.scenario.intent import read_start
from ...sim.scenario.operations import require_sources
from ...sim.schedule import UPTIME, Action, Boundary, Call, Inject, Noise, Schedule
from ...sim.session import Session
from ..inspection.arguments import draw_value
from ..inspection.reloading import find_reloaded
from .drill import Drill, DrillError, resolve_drill_scenario

__all__ = ["main_operation", "planned"]

BEGIN = 1.0
"""Seconds that the system gets to start before the first call."""

STEADY = 1.5
"""Minimum seconds of load before the fault and after its end.  The last call follows after the same delay."""

FASTEST = 40.0
"""Maximum rate of the main operation before the burst, in calls per second."""

HELD = 3.0
"""Seconds of load under a fault that has no duration."""

PAUSE = 0.5
"""Seconds that a client stays unused after its call's timeout."""

NOISE = Noise(latency=1.0, tasks=0.05)
"""Random latencies and task order, so that different seeds give different runs."""


def main_operation(drill: Drill, scenario: type[Scenario]) -> OperationSpec:
    """Return the operation that `requests` counts: the first one with the highest weight in the drill's load.

    Raises:
        DrillError: The drill names an unknown operation, or the scenario has no operation to call.
    """
    return max(_choose_operations(drill, scenario), key=lambda spec: spec.weight)


def _choose_operations(drill: Drill, scenario: type[Scenario]) -> list[OperationSpec]:
    known = scenario.operations()
    for name in drill.load:
        if name not in known:
            raise DrillError(f"the drill {drill.name!r} calls the unknown operation {name!r}; {scenario.label()} has {', '.join(known)}")
    require_sources({name: known[name] for name in drill.load or known})
    found = [known[name] for name in drill.load] or [spec for spec in known.values() if spec.weight > 0]
    if not found:
        raise DrillError(f"{scenario.label()} has no operation with a weight above 0: add one, or name operations in the drill's `load`")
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
    """Return the schedule of a drill.  It depends only on the arguments.  Cost: at most one short simulated run.

    Args:
        drill: The drill to plan.
        scenario: The scenario class, without the mutant applied.
        requests: The number of calls of the main operation, not counting the last call.
        hosts: The number of hosts, or None for the scenario's default.
        seed: Determines the arguments of the calls and the noise.
        mutant: The name of a planted bug.
        reference: The scenario reference to store in the schedule.

    Raises:
        DrillError: There is no operation to call, or `requests` is less than 1.
        ScenarioError: The scenario has no such mutant, or does not support that many hosts.
    """
    if requests < 1:
        raise DrillError(f"a drill needs at least 1 request, not {requests}")
    if drill.variant:
        scenario, reference = resolve_drill_scenario(drill, scenario), drill.variant
    kind = scenario.mutant(mutant)
    random = Random(keyed_integer(seed, "drill", scenario.label(), drill.name))
    load = _choose_operations(drill, kind)
    main = main_operation(drill, kind)
    steady = max(STEADY, requests / 4 / FASTEST)
    injected = BEGIN + steady
    calmed = injected + (drill.fault.duration or HELD) + steady
    times: list[tuple[float, OperationSpec]] = []
    for spec in load:
        if spec.name == main.name:
            times += [(at, spec) for at in _main_call_times(requests, injected, calmed)]
        else:
            count = round(requests * spec.weight / (main.weight or 1.0))
            times += [(at, spec) for at in _spread_times(count, BEGIN, calmed)]
    times.sort(key=lambda call: call[0])
    times.append((calmed + STEADY, main))
    calls, clients = _assign_clients(times, random)
    then: list[Inject] = []
    for action in drill.then:
        at = round(injected + action.at, 4)
        if isinstance(action, Inject):
            then.append(msgspec.structs.replace(action, at=at))
        else:  # a new client, because all the others may be blocked
            clients += 1
            calls.append(msgspec.structs.replace(action, at=at, client=f"c{clients}"))
    calls.sort(key=lambda call: call.at)
    settings: dict[str, Value] = {name: values[0] for name, values in kind.settings.items()}
    settings |= {HOSTS: hosts} if hosts is not None else {}
    settings |= {CLIENTS: clients} if clients > kind.clients else {}
    noise = restrict_noise(NOISE, kind.message_noise)
    schedule = Schedule(reference or scenario.label(), seed, tuple(calls), noise=noise, settings=settings, mutant=mutant, uptime=UPTIME)
    schedule = schedule.replace(reload=find_reloaded(scenario, mutant))
    schedule = schedule.replace(persistence=scenario.persistence, wall_clock_start=read_start(scenario.mutant(mutant)))
    boundary = _find_injection_point(drill, scenario, schedule, injected)
    actions: list[Action] = [*calls, Inject(injected, drill.fault, boundary), *then]
    return schedule.replace(actions=tuple(sorted(actions, key=lambda action: action.at)))  # stable: the fault follows the burst


def _main_call_times(requests: int, injected: float, calmed: float) -> list[float]:
    """Return the times of the main operation's calls: a quarter before the fault, half at the fault, and the rest after it."""
    before = (requests + 3) // 4
    burst = requests // 2
    after = _spread_times(requests - before - burst, injected + 0.05, calmed)
    return [*_spread_times(before, BEGIN, injected), *[injected] * burst, *after]


def _spread_times(count: int, begin: float, end: float) -> list[float]:
    return [round(begin + (end - begin) * place / count, 4) for place in range(count)]


def _assign_clients(times: Sequence[tuple[float, OperationSpec]], random: Random) -> tuple[list[Call], int]:
    """Draw the arguments of each call and assign it to an idle client.  Return the calls and the number of clients."""
    idle: list[int] = []
    busy: list[tuple[float, int]] = []
    clients = 0
    numbers = count(1)
    calls = []
    for at, spec in times:
        while busy and busy[0][0] <= at:
            heappush(idle, heappop(busy)[1])
        if not idle:
            clients += 1
            heappush(idle, clients)
        client = heappop(idle)
        heappush(busy, (at + spec.timeout + PAUSE, client))
        values = {name: draw_value(random, source, numbers) for name, source in spec.arguments.items()}
        calls.append(Call(at, f"c{client}", spec.name, values))
    return calls, clients


def _find_injection_point(drill: Drill, scenario: type[Scenario], schedule: Schedule, injected: float) -> Boundary | None:
    """Return the injection point of the fault: the drill's kill point, or a send by the target.  None means a timed fault.

    Raises:
        DrillError: The scenario lists its kill points, and the drill's is not among them.
    """
    target = str(getattr(drill.fault, "target", ""))
    if drill.killpoint:
        if scenario.killpoints and drill.killpoint not in scenario.killpoints:
            names = ", ".join(scenario.killpoints)
            raise DrillError(f"the drill {drill.name!r} waits for the kill point {drill.killpoint!r}; {scenario.label()} has only {names}")
        return Boundary(target, drill.killpoint)
    if target not in scenario.roles:
        return None
    with closing(Session.under(schedule, scenario, trace=True, judge=False)) as session:
        for action in schedule.actions:
            if action.at > injected:
                break
            session.apply(action)
        world = session.world
        holder = world.resolve(target)
        if holder is None:
            return Boundary(target, "send")
        main = main_operation(drill, scenario.mutant(schedule.mutant)).name
        calls = [event for event in world.event_log.history if isinstance(event, Invoke) and event.time == injected]
        begun = {event.operation for event in calls if event.function == main}
        known = len(world.event_log.history)
        world.run_until(lambda: _first_answered_client(world.event_log.history[known:], begun) is not None, within=1.0)
        client = _first_answered_client(world.event_log.history[known:], begun)
        sends = [
            event for event in world.event_log.trace or () if event.kind == "send" and event.host == holder.name and event.time >= injected
        ]
        answers = [place for place, event in enumerate(sends, 1) if event.detail["to"] == client]
        return Boundary(target, "send", answers[-1] if answers else max(len(sends), 1))


def _first_answered_client(events: Iterable[Event], begun: Container[int]) -> str | None:
    """Return the client of the first call in `begun` that succeeded, or None."""
    ended = (event for event in events if isinstance(event, Complete) and event.outcome is Outcome.OK)
    return next((event.process for event in ended if event.operation in begun), None)
