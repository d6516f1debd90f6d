"""Draw the schedules of a plain script for `killpoint explore` and `killpoint determinism`.

The nemeses arrange faults around calls of clients.  A script has no clients, and its `main` usually takes no virtual time.  So each fault
waits for one of the boundaries that a run without faults reaches.
"""

from contextlib import closing
from random import Random
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

from ...sim.base.doubts import Doubt, Severity
from ...sim.fault import AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import Kill, PowerLoss
from ...sim.noise import keyed_integer
from ...sim.scenario import Scenario
from ...sim.schedule import QUORUM_SAFE, UPTIME, Boundary, Inject, Schedule
from .script_engine import MAX_EVENTS
lazy from ..crash_points.points import Point
lazy from .baseline import BaselineRun

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["ENDED", "UNFINISHED", "draw_schedule", "find_points"]

ENDED = "ended"
"""The kill point that the host reaches after `main` returns."""

UNFINISHED = Doubt(
    "main-unfinished",
    Severity.UNKNOWN,
    "main() had not returned, so the rest of it was not tested.",
    f"It may take one virtual second on trio, and wait {MAX_EVENTS:,} times otherwise.  Shorten its waits, or make it end.",
)

SECOND_FAULT = 0.25
"""The share of schedules with a second fault, which is injected at one of the next disk operations.  After a crash those are `check`'s."""

_points: WeakKeyDictionary[type[Scenario], list[Point]] = WeakKeyDictionary()


def find_points(script: type[Scenario]) -> list[Point]:
    """Return the boundaries of a run without faults, in order.  Cost: one run for each script."""
    if script not in _points:
        points: list[Point] = []

        def note(point: Point, _: Machine) -> None:
            points.append(point)

        with closing(BaselineRun.under(Schedule(script.label(), 0, uptime=UPTIME, persistence=script.persistence), script)) as trunk:
            trunk.follow((), frozenset(script.hosts), note)
            trunk.linger()
        _points[script] = points
    return _points[script]


def draw_schedule(script: type[Scenario], seed: int, number: int, budget: str | None = None) -> Schedule:
    """Return schedule `number` of a seed.  It has one or two of the script's `faults`."""
    random = Random(keyed_integer(seed, "schedule", script.label(), number))
    noise_seed = keyed_integer(seed, "noise", number) >> 1
    header = Schedule(script.label(), noise_seed, budget=budget or QUORUM_SAFE, uptime=UPTIME, persistence=script.persistence)
    points = find_points(script)
    if not points or not script.faults:
        return header
    place = random.randrange(len(points))
    point = points[place]
    actions = [Inject(0.0, _draw_fault(script, random), Boundary(point.host, point.event, point.ordinal))]
    if random.random() < SECOND_FAULT:
        earlier = sum(each.event.startswith("disk:") for each in points[: place + 1])
        actions.append(Inject(0.0, _draw_fault(script, random), Boundary(point.host, "disk", earlier + random.randint(1, 4))))
    return header.replace(actions=tuple(actions))


def _draw_fault(script: type[Scenario], random: Random) -> Fault:
    fault = draw_from_mix(random.choice(script.faults), random, script.cast())
    return vary_fault(fault, duration=AT_ONCE) if isinstance(fault, Kill | PowerLoss) else fault
