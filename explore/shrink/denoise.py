"""What noise did, told as a few faults with names: "n1's disk is slow", "the messages of n2 are late".

A run with noise is hard to read: everything takes a little longer or shorter, and one cannot see which of a thousand delays mattered.
Mostly only the order of a few events does, and a quiet run comes to the same order if some part of the system is slow, or if an action
comes a little earlier or later.  So these are the candidates, all without any noise:

- `slow_parts`: one host (or all of them) whose disk or messages take longer, by about as much as the noise made them, or which is cut off;
- `slowed`: the same, of a schedule that was drawn anew;
- `troubled`: around each call some hosts hear nothing, or late, or are down, so that it is another few who carry it out, or somebody
  crashes meanwhile;
- `faults_for`: what may stand for a single decision;
- `other_times`: each action a little later or earlier, in steps that are fine enough to meet a moment between two events;
- `other_moments`: all actions at slightly other times, and others of the programs' own draws.

All of it is pure; whether a candidate fails is for a run to say.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from itertools import chain
from math import floor
from random import Random

import msgspec

from ...sim.fault import ANY, Fault
from ...sim.faults import Kill, Pause
from ...sim.faults.disk import SlowDisk
from ...sim.faults.packet import Delay, Duplicate, Loss, Reorder
from ...sim.faults.partition import Partition
from ...sim.mix import AT_ONCE, drawn
from ...sim.net.network import LATENCY
from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Override, Schedule
from ..calibration import Crossing
from .simplify import moved, time_of

__all__ = ["faults_for", "other_moments", "other_times", "quiet", "slow_faults", "slow_parts", "slowed", "troubled"]

FACTORS = (3.0, 1.0, 10.0)
"""How much slower a part is than noise makes it on average, in turns."""

INSTANT, BRIEF = 0.0005, (0.01, 0.1)
"""To which part of a second the moment of a decision is rounded, and how many virtual seconds a fault lasts that stands for it."""

GAPS = (0.05, 0.1, 0.3, 1.0)
"""Virtual seconds between two calls, each of which some hosts do not hear."""

MESSAGES = 6
"""A host may stop hearing a call after so many messages of it, one after the other."""

TIMES, STEP = 90, 0.002
"""How many other times are tried, of all actions together, and how many virtual seconds they lie apart."""


def quiet(schedule: Schedule) -> Schedule:
    """The schedule without any noise."""
    return schedule.replace(noise=Noise(), overrides=())


def slow_parts(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Schedule]:
    """Quiet schedules with one fault more, which does what noise did: all the time, or from the first action on."""
    calm = quiet(schedule)
    for start in dict.fromkeys([0.0, *(action.at for action in schedule.actions[:1])]):
        for fault in slow_faults(schedule, scenario):
            yield calm.replace(actions=tuple(sorted((Inject(start, fault), *schedule.actions), key=time_of)))


def slow_faults(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Fault]:
    """What may stand for the noise of a schedule: faults of whoever has the first role, of each host, and of all."""
    noise = schedule.noise
    delays = [one.delay for one in schedule.overrides if isinstance(one, MessageNoise) and one.delay]
    latencies = [one.latency for one in schedule.overrides if isinstance(one, DiskNoise)]
    dropped = any(isinstance(one, MessageNoise) and one.drop for one in schedule.overrides)
    twice = any(isinstance(one, MessageNoise) and one.duplicate is not None for one in schedule.overrides)
    late = max(delays) if delays else noise.latency * LATENCY
    slow = max(latencies) if latencies else noise.disk * 0.001
    hosts = [*scenario.roles[:1], *scenario.hosts, "all"]
    if (late or dropped) and "partition" in scenario.faults.names():
        # What comes too late need not come at all, where the system is meant to bear that.
        yield from (Partition(target=host) for host in hosts[:-1])
    for factor in FACTORS:
        for host in hosts:
            if late:
                yield Delay(target=host, seconds=_rounded(late * factor))
            if slow:
                yield SlowDisk(target=host, seconds=_rounded(slow * factor))
    for host in hosts:
        if noise.loss or dropped:
            yield Loss(target=host, rate=1.0, duration=0.1)
        if noise.duplicate or twice:
            yield Duplicate(target=host, rate=1.0)
        if noise.reorder:
            yield Reorder(target=host, rate=1.0)


def faults_for(decision: Override, schedule: Schedule, scenario: type[Scenario]) -> Iterator[Inject]:
    """The faults that may stand for one decision of noise, at its moment; kinds that the scenario is not meant to bear are left out."""
    if isinstance(decision, DiskNoise):
        for start in dict.fromkeys([0.0, *(action.at for action in reversed(schedule.actions))]):
            yield Inject(start, SlowDisk(target=decision.host, seconds=_rounded(decision.latency)))
    if not isinstance(decision, MessageNoise):
        return
    kinds = set(scenario.faults.names())
    at = max(floor(decision.time / INSTANT) * INSTANT, 0.0)
    for host in (host for host in (decision.to, decision.sender) if host in scenario.hosts):
        faults: list[Fault] = []
        if decision.drop:
            faults = [Loss(target=host, rate=1.0, duration=seconds) for seconds in BRIEF]
        elif decision.duplicate is not None:
            faults = [Duplicate(target=host, rate=1.0, duration=seconds) for seconds in BRIEF]
        elif decision.delay:
            faults = [Delay(target=host, seconds=_rounded(decision.delay), duration=seconds) for seconds in BRIEF]
        if "pause" in kinds and decision.delay:
            faults.append(Pause(target=host, duration=_rounded(decision.delay)))
        if "kill" in kinds:
            faults += [Kill(target=host, duration=seconds) for seconds in (AT_ONCE, *BRIEF)]
        yield from (Inject(round(at, 4), fault) for fault in faults)


def _rounded(seconds: float) -> float:
    """One digit that counts."""
    return max(float(f"{seconds:.0e}"), 0.001)


def slowed(drawn: Schedule, noisy: Schedule, scenario: type[Scenario], number: int) -> Schedule:
    """A schedule that was drawn anew, without noise, and with a slow part that stands for the noise of another."""
    random = Random(keyed_integer(noisy.seed, "slowed", number))
    faults = list(slow_faults(noisy, scenario))
    start = random.choice([0.0, *(action.at for action in drawn.actions[:1])])
    slow = (Inject(start, random.choice(faults)),) if faults else ()  # nothing has to be slow for tasks to run in another order
    return quiet(drawn).replace(actions=(*slow, *drawn.actions))


def troubled(schedule: Schedule, scenario: type[Scenario], crossings: Sequence[Crossing], number: int) -> Schedule:
    """The `number`-th quiet schedule in which some hosts hear nothing of a call, or late, or are down; perhaps with another fault or two.

    Who hears of a call, and who of the next, is much of what noise decides: a majority is another one each time.  Or somebody crashes at
    one of these crossings while a call is carried out.  Kinds that the scenario is not meant to bear are left out, but for what noise does.
    """
    random = Random(keyed_integer(schedule.seed, "troubled", number))
    kinds = set(scenario.faults.names())
    gap, crashes = random.choice(GAPS), random.random() < 0.5 and "kill" in kinds and crossings
    alike = _trouble(gap, kinds, random) if random.random() < 0.5 else None
    actions: list[Action] = []
    at = random.choice([0.0, 0.5])
    for action in schedule.actions:
        if isinstance(action, Inject) and random.random() < 0.5:
            continue
        troubles = isinstance(action, Call) and random.random() < 0.7
        if troubles and not crashes:
            actions += _troubles(at, alike, gap, scenario, random)
        actions.append(moved(action, round(at, 3)))
        if troubles and crashes:
            actions.append(_crash(round(at, 3), random.choice(crossings), random))
        at += gap * random.choice([0.5, 1.0, 1.0])
    if not any(isinstance(action, Call) for action in actions):
        for _ in range(random.choice([1, 2, 3])):
            actions += _troubles(at, alike, gap, scenario, random)
            at += gap * random.choice([0.5, 1.0, 1.0])
    if scenario.faults and random.random() < 0.2:
        fault = drawn(random.choice(list(scenario.faults)), random, scenario.cast())
        actions.append(Inject(round(random.uniform(0.0, max(at, 1.0)), 3), fault))
    return quiet(schedule).replace(seed=number, actions=tuple(sorted(actions, key=time_of)))


def _trouble(gap: float, kinds: Container[str], random: Random) -> Fault:
    """What keeps a host from hearing a call in time; its target is still to be named."""
    seconds = random.choice([*BRIEF, gap])
    faults: list[Fault] = [Loss(target="", rate=1.0, duration=seconds)] * 2 + [Delay(target="", seconds=gap, duration=seconds)]
    faults += [Partition(target="", duration=gap)] if "partition" in kinds else []
    faults += [Kill(target="", duration=gap)] if "kill" in kinds else []
    return random.choice(faults)


def _troubles(at: float, alike: Fault | None, gap: float, scenario: type[Scenario], random: Random) -> Iterator[Inject]:
    """Trouble for some hosts, the same for all if it is to be `alike`; perhaps only when a call is half carried out."""
    hosts, kinds = list(scenario.hosts), set(scenario.faults.names())
    begins = round(at + random.choice([0.0, random.randint(1, MESSAGES) - 0.5]) * LATENCY, 5)
    for host in random.sample(hosts, min(random.choice([1, 2]), len(hosts))):
        yield Inject(begins, msgspec.structs.replace(alike or _trouble(gap, kinds, random), target=host))


def _crash(at: float, crossing: Crossing, random: Random) -> Inject:
    """A crash of whoever comes to this boundary next, or soon after that."""
    actor = crossing.role or ANY
    boundary = Boundary(actor, crossing.event, random.choice([1, 1, 1, 2, 3]), crossing.phase)
    return Inject(at, Kill(target=actor, duration=random.choice([AT_ONCE, 0.1, 1.0])), boundary)


def other_times(schedule: Schedule) -> Iterator[Schedule]:
    """The quiet schedule with one action at another time; the last action first."""
    calm = quiet(schedule)
    later = TIMES * 2 // 3 // max(len(schedule.actions), 1)
    for place in reversed(range(len(schedule.actions))):
        action = schedule.actions[place]
        rest = schedule.actions[:place] + schedule.actions[place + 1 :]
        for step in chain(range(1, later + 1), range(-later // 2, 0)):
            at = round(action.at + step * STEP, 4)
            if at >= 0.0:
                yield calm.replace(actions=tuple(sorted((*rest, moved(action, at)), key=time_of)))


def other_moments(schedule: Schedule, number: int, *, without: int | None = None) -> Schedule:
    """The `number`-th quiet schedule whose actions are all a little later or earlier; one of them may be left out."""
    random = Random(keyed_integer(schedule.seed, "moments", number))
    wide = random.choice([0.005, 0.05, 0.3])

    def shifted(action: Action) -> Action:
        return moved(action, max(round(action.at + random.uniform(-wide, wide), 3), 0.0))

    kept = (action for place, action in enumerate(schedule.actions) if place != without)
    actions = tuple(sorted(map(shifted, kept), key=time_of))
    return quiet(schedule).replace(seed=random.choice([schedule.seed, random.getrandbits(32)]), actions=actions)
