"""Shrinking candidates that replace random noise with a few explicit faults, such as "the disk of n1 is slow".

A noisy run is hard to read, because any of a thousand small delays may matter.  Usually only the order of a few events does.  A run without
noise can reach the same order if one component is slow or one action moves a little.  The candidates are:

- `slow_parts`: one host, or all of them, is partitioned or has a slow disk or network
- `disturb_calls`: around each call, some hosts lose messages, receive them late, or crash
- `faults_for`: a fault replaces a single noise decision
- `shift_one_action`: one action moves in small steps
- `shift_all_actions`: all actions move slightly, and the seed may change

These functions only propose candidates.  The shrinker runs them.
"""

from collections.abc import Container, Iterator, Sequence
from itertools import chain
from math import floor
from random import Random

from ...sim.fault import ANY, AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import Delay, Duplicate, Kill, Loss, Partition, Pause, Reorder, SlowDisk
from ...sim.noise import LATENCY, keyed_integer
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Override, PreemptNoise, Schedule
from ..calibration import InjectionPoint
from .preemptions import faults_for_preemption
from .simplify import move_action, time_of

__all__ = [
    "disturb_calls",
    "faults_for",
    "shift_all_actions",
    "shift_one_action",
    "slow_faults",
    "slow_parts",
    "without_noise",
]

FACTORS = (3.0, 1.0, 10.0)
"""The factors by which a replacement fault is slower than the noise, in the order in which they are tried."""

INSTANT, BRIEF = 0.0005, (0.01, 0.1)
"""The time grid of a fault that replaces a noise decision, and its possible durations, in virtual seconds."""

GAPS = (0.05, 0.1, 0.3, 1.0)
"""The possible gaps between two calls in a `disturb_calls` schedule, in virtual seconds."""

MESSAGES = 6
"""A fault may start up to this many message latencies after a call begins."""

TIMES, STEP = 90, 0.002
"""The total number of shifts that `shift_one_action` tries, and their spacing in virtual seconds."""


def without_noise(schedule: Schedule) -> Schedule:
    """Return the schedule without any noise."""
    return schedule.replace(noise=Noise(), overrides=())


def slow_parts(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Schedule]:
    """Yield schedules in which one added fault replaces the noise.  It starts at time 0 or with the first action."""
    calm = without_noise(schedule)
    for start in dict.fromkeys([0.0, *(action.at for action in schedule.actions[:1])]):
        for fault in slow_faults(schedule, scenario):
            yield calm.replace(actions=tuple(sorted((Inject(start, fault), *schedule.actions), key=time_of)))


def slow_faults(schedule: Schedule, scenario: type[Scenario]) -> Iterator[Fault]:
    """Yield faults that may have the same effect as the schedule's noise, aimed at the first role, at each host, and at all hosts."""
    noise = schedule.noise
    delays = [one.delay for one in schedule.overrides if isinstance(one, MessageNoise) and one.delay]
    latencies = [one.latency for one in schedule.overrides if isinstance(one, DiskNoise)]
    dropped = any(isinstance(one, MessageNoise) and one.drop for one in schedule.overrides)
    twice = any(isinstance(one, MessageNoise) and one.duplicate is not None for one in schedule.overrides)
    late = max(delays) if delays else noise.latency * LATENCY
    slow = max(latencies) if latencies else noise.disk * 0.001
    hosts = [*scenario.roles[:1], *scenario.hosts, "all"]
    if (late or dropped) and "partition" in scenario.faults.names():
        # A message that never arrives may have the same effect as a late one.
        yield from (Partition(target=host) for host in hosts[:-1])
    for factor in FACTORS:
        for host in hosts:
            if late:
                yield Delay(target=host, seconds=_round_seconds(late * factor))
            if slow:
                yield SlowDisk(target=host, seconds=_round_seconds(slow * factor))
    for host in hosts:
        if noise.loss or dropped:
            yield Loss(target=host, rate=1.0, duration=0.1)
        if noise.duplicate or twice:
            yield Duplicate(target=host, rate=1.0)
        if noise.reorder:
            yield Reorder(target=host, rate=1.0)


def faults_for(decision: Override, schedule: Schedule, scenario: type[Scenario]) -> Iterator[Inject]:
    """Yield faults that may replace one noise decision.  Pauses and kills are used only if the scenario allows them."""
    if isinstance(decision, PreemptNoise):
        yield from faults_for_preemption(decision, scenario)
    if isinstance(decision, DiskNoise):
        for start in dict.fromkeys([0.0, *(action.at for action in reversed(schedule.actions))]):
            yield Inject(start, SlowDisk(target=decision.host, seconds=_round_seconds(decision.latency)))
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
            faults = [Delay(target=host, seconds=_round_seconds(decision.delay), duration=seconds) for seconds in BRIEF]
        if "pause" in kinds and decision.delay:
            faults.append(Pause(target=host, duration=_round_seconds(decision.delay)))
        if "kill" in kinds:
            faults += [Kill(target=host, duration=seconds) for seconds in (AT_ONCE, *BRIEF)]
        yield from (Inject(round(at, 4), fault) for fault in faults)


def _round_seconds(seconds: float) -> float:
    """Round to one significant digit, and to at least a millisecond."""
    return max(float(f"{seconds:.0e}"), 0.001)


def disturb_calls(schedule: Schedule, scenario: type[Scenario], points: Sequence[InjectionPoint], number: int) -> Schedule:
    """Return candidate `number`, a schedule without noise in which faults disturb some hosts around each call.

    Noise often matters because it decides which majority receives each call.  Here some hosts lose or delay their messages instead, or a
    host crashes at one of `points` during the call.  Kills and partitions are used only if the scenario allows them.
    """
    random = Random(keyed_integer(schedule.seed, "troubled", number))
    kinds = set(scenario.faults.names())
    gap, crashes = random.choice(GAPS), random.random() < 0.5 and "kill" in kinds and points
    alike = _draw_disturbance(gap, kinds, random) if random.random() < 0.5 else None
    actions: list[Action] = []
    at = random.choice([0.0, 0.5])
    for action in schedule.actions:
        if isinstance(action, Inject) and random.random() < 0.5:
            continue
        disturbed = isinstance(action, Call) and random.random() < 0.7
        if disturbed and not crashes:
            actions += _disturb_hosts(at, alike, gap, scenario, random)
        actions.append(move_action(action, round(at, 3)))
        if disturbed and crashes:
            actions.append(_draw_crash(round(at, 3), random.choice(points), random))
        at += gap * random.choice([0.5, 1.0, 1.0])
    if not any(isinstance(action, Call) for action in actions):
        for _ in range(random.choice([1, 2, 3])):
            actions += _disturb_hosts(at, alike, gap, scenario, random)
            at += gap * random.choice([0.5, 1.0, 1.0])
    if scenario.faults and random.random() < 0.2:
        fault = draw_from_mix(random.choice(list(scenario.faults)), random, scenario.cast())
        actions.append(Inject(round(random.uniform(0.0, max(at, 1.0)), 3), fault))
    return without_noise(schedule).replace(seed=number, actions=tuple(sorted(actions, key=time_of)))


def _draw_disturbance(gap: float, kinds: Container[str], random: Random) -> Fault:
    """Draw a fault that keeps a host from receiving a call in time.  The caller fills in the target."""
    seconds = random.choice([*BRIEF, gap])
    faults: list[Fault] = [Loss(target="", rate=1.0, duration=seconds)] * 2 + [Delay(target="", seconds=gap, duration=seconds)]
    faults += [Partition(target="", duration=gap)] if "partition" in kinds else []
    faults += [Kill(target="", duration=gap)] if "kill" in kinds else []
    return random.choice(faults)


def _disturb_hosts(at: float, alike: Fault | None, gap: float, scenario: type[Scenario], random: Random) -> Iterator[Inject]:
    """Yield faults for one or two hosts, starting with the call or in the middle of it.  If `alike` is given, all use that fault."""
    hosts, kinds = list(scenario.hosts), set(scenario.faults.names())
    begins = round(at + random.choice([0.0, random.randint(1, MESSAGES) - 0.5]) * LATENCY, 5)
    for host in random.sample(hosts, min(random.choice([1, 2]), len(hosts))):
        yield Inject(begins, vary_fault(alike or _draw_disturbance(gap, kinds, random), target=host))


def _draw_crash(at: float, point: InjectionPoint, random: Random) -> Inject:
    """Return a kill of the host that makes one of the next three hits on this injection point."""
    actor = point.role or ANY
    boundary = Boundary(actor, point.event, random.choice([1, 1, 1, 2, 3]), point.phase)
    return Inject(at, Kill(target=actor, duration=random.choice([AT_ONCE, 0.1, 1.0])), boundary)


def shift_one_action(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules without noise in which one action is shifted in time, starting with the last action."""
    calm = without_noise(schedule)
    later = TIMES * 2 // 3 // max(len(schedule.actions), 1)
    for place in reversed(range(len(schedule.actions))):
        action = schedule.actions[place]
        rest = schedule.actions[:place] + schedule.actions[place + 1 :]
        for step in chain(range(1, later + 1), range(-later // 2, 0)):
            at = round(action.at + step * STEP, 4)
            if at >= 0.0:
                yield calm.replace(actions=tuple(sorted((*rest, move_action(action, at)), key=time_of)))


def shift_all_actions(schedule: Schedule, number: int, *, without: int | None = None) -> Schedule:
    """Return candidate `number`, a schedule without noise in which all actions are shifted randomly.  `without` is an index to omit."""
    random = Random(keyed_integer(schedule.seed, "moments", number))
    wide = random.choice([0.005, 0.05, 0.3])

    def shifted(action: Action) -> Action:
        return move_action(action, max(round(action.at + random.uniform(-wide, wide), 3), 0.0))

    kept = (action for place, action in enumerate(schedule.actions) if place != without)
    actions = tuple(sorted(map(shifted, kept), key=time_of))
    return without_noise(schedule).replace(seed=random.choice([schedule.seed, random.getrandbits(32)]), actions=actions)
