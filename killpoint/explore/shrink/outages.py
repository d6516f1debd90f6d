"""Shrinking candidates in which one or two long faults replace all the faults and noise of a failing run.

Many failures need a host to be away long enough for the others to proceed without it.  A generated schedule often gets there by accident: a
dozen brief crashes, a slow disk and a lost message add up to the outage.  Deleting any one of them ends the outage early, so delta
debugging is stuck, and every edit that keeps some of these faults keeps the wrong ones.

A candidate here keeps only the calls.  It places them in each period of an outage: before it, in flight when it begins, during it, and
after the recovery.  It has more calls than it needs, which makes a failure likelier; delta debugging removes the others easily.
"""

from collections.abc import Mapping, Sequence
from random import Random

from msgspec.structs import replace

from ...sim.fault import ANY, draw_from_mix, vary_fault
from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario
from ...sim.schedule import UNSYNCED, Action, Boundary, Call, Inject, Schedule
from ..calibration import log_uniform
from ..generate import fault_mix
from .denoise import without_noise
from .resample import Clues
from .simplify import time_of, without_repeats
from .swap import redraw_action

__all__ = ["one_call_each", "outage"]

SHORTEST, LONGEST = 0.3, 2.0
"""The range of an outage's duration, in virtual seconds.  The bundled fault mixes have the same upper limit."""

CALLS_AFTER, GAP = 5, 0.2
"""How often the decisive call is repeated after the last outage, and the virtual seconds between the repetitions."""


def one_call_each(clues: Clues) -> Schedule:
    """Return a schedule without faults that calls each operation once.  Its trace shows which hosts each operation contacts."""
    calls = {call.operation: call for call in clues.calls}.values()
    return without_noise(clues.schedule).replace(actions=tuple(replace(call, at=0.5 * place) for place, call in enumerate(calls, 1)))


def outage(clues: Clues, scenario: type[Scenario], asked: Mapping[str, Sequence[str]], number: int) -> Schedule:
    """Return candidate `number`: a few calls around one or two long faults.  It needs a run with calls and a scenario with faults.

    `asked` maps each operation to the hosts that it contacts.  A fault usually targets a host that a call in progress contacts.
    """
    random = Random(keyed_integer(clues.seed, "outage", number))
    clients, cast = scenario.client_names(), scenario.cast()
    *named, decisive = clues.named or clues.calls
    actions: list[Action] = []

    def add_call(at: float, client: str) -> Call:
        # The evidence names only the calls that show the failure.  Others may be needed to cause it.
        call = replace(random.choice(named if named and random.random() < 0.5 else clues.calls), at=round(at, 3), client=client)
        actions.append(redraw_action(call, clues.schedule, scenario, random, largest=False) if random.random() < 0.4 else call)
        return call

    start = end = round(random.uniform(0.3, 1.0), 3)
    if random.random() < 0.5:
        add_call(start / 2, clients[-1])
    for turn in range(random.choice([1, 1, 2])):
        in_flight = add_call(start, clients[turn % len(clients)])
        others = [client for client in clients if client != in_flight.client] or clients
        fault = draw_from_mix(random.choice(fault_mix(scenario, clues.schedule.mutant)), random, cast)
        fault = vary_fault(fault, duration=round(log_uniform(random, SHORTEST, LONGEST), 2))
        boundary = None
        if getattr(fault, "target", None) in (ANY, *cast.hosts, *cast.roles):
            servers = asked.get(in_flight.operation) if random.random() < 0.7 else None
            target = random.choice(servers or [*cast.hosts, *cast.roles])
            fault = vary_fault(fault, target=target)
            boundary = random.choice([None, None, Boundary(target, "send"), Boundary(target, UNSYNCED)])
        actions.insert(-1, Inject(start, fault, boundary))
        for _ in range(random.choice([2, 4, 8])):
            add_call(start + random.uniform(0.0, fault.duration), random.choice(others))
        end = max(end, start + fault.duration)
        start = round(start + fault.duration * random.uniform(0.0, 1.3), 3)
    for place in range(CALLS_AFTER):
        at = round(end + GAP * (place + random.random()), 3)
        actions.append(replace(decisive, at=at, client=clients[place % len(clients)]))
    distinct = without_repeats(sorted(actions, key=time_of), scenario.mutant(clues.schedule.mutant))
    return without_noise(clues.schedule).replace(seed=number, actions=distinct)
