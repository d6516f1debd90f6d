"""The swarm configuration: the choices that one schedule makes before it draws any action.

Each schedule uses only some kinds of fault and some kinds of noise (swarm testing, Groce et al. 2012).  That finds more bugs than an even
mixture, because some bugs need a fault *not* to happen.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from random import Random

import msgspec

from ...sim.scenario import OperationSpec
from ...sim.schedule import Noise
from ..calibration import InjectionPoint, log_uniform
from .kinds import Kind

__all__ = ["SLOW_NETWORK", "Swarm", "add_tcp_noise", "draw_noise"]

SLOW_NETWORK = 10.0
"""The amount of latency noise from which messages come close to typical timeouts."""


class Swarm:
    """The rates and probabilities of one schedule.  A nemesis may adjust them before it draws.  Times are virtual seconds."""

    def __init__(
        self,
        random: Random,
        kinds: Sequence[Kind],
        operations: Sequence[OperationSpec],
        find_points: Callable[[], Sequence[InjectionPoint]],
    ) -> None:
        self.faults = [kind for kind in kinds if random.random() < 0.6] or ([random.choice(kinds)] if kinds else [])
        self.call_gap = log_uniform(random, 0.02, 0.4)
        self.fault_gap = log_uniform(random, 0.04, 0.8)
        self.at_point = random.choice([0.0, 0.5, 0.9, 0.9])
        """The share of faults that wait for an injection point instead of a time."""
        self.span = log_uniform(random, 1.0, 5.0)
        self.ordinal_rate = random.choice([0.3, 1.5, 1.5])
        """The rate of the exponential distribution of how many hits on its injection point a fault lets pass."""
        self.duration_scale = random.choice([0.1, 0.5, 1.0])
        self.restarts_at_once = random.choice([0.0, 0.0, 0.5, 1.0])
        """The share of crashed hosts that restart while messages to them are still in flight, as under a supervisor."""
        self.weights = [spec.weight * random.choice([0.25, 1.0, 1.0, 3.0]) for spec in operations]
        self.start = random.choice([0.0, 0.4, 0.4])
        """The time of the first action.  Most schedules let the system start up first."""
        self._find_points = find_points
        self._at_unsynced = random.choice([0.0, 0.5, 1.0])

    def scale_times(self, factor: float) -> None:
        """Multiply all times and durations, for a system whose timeouts are unusually long or short."""
        self.start *= factor
        self.span *= factor
        self.call_gap *= factor
        self.fault_gap *= factor
        self.duration_scale *= factor

    @cached_property
    def points(self) -> Sequence[InjectionPoint]:
        """The injection points to aim at.  They are measured only when a schedule needs them."""
        return self._find_points()

    @property
    def uses_disk(self) -> bool:
        """True if the hosts use their disks."""
        return any(point.sort == "disk" for point in self._find_points())

    @property
    def at_unsynced(self) -> float:
        """The share of power losses that wait until the disk holds unsynced data."""
        return self._at_unsynced if self.uses_disk else 0.0


def draw_noise(random: Random) -> Noise:
    """Draw the noise of one schedule.  Three in ten have none."""

    def amount(least: float, most: float) -> float:
        return round(log_uniform(random, least, most), 4) if random.random() < 0.5 else 0.0

    if random.random() < 0.3:
        return Noise()
    return Noise(
        # With latencies close to the timeouts, messages of different elections meet.
        latency=amount(0.1, 5.0) if random.random() < 0.5 else round(log_uniform(random, SLOW_NETWORK, 60.0), 4),
        loss=amount(0.001, 0.1),
        duplicate=amount(0.001, 0.1),
        reorder=amount(0.001, 0.3),
        tasks=amount(0.01, 0.5),
        disk=amount(0.1, 10.0),
    )


def add_tcp_noise(noise: Noise, random: Random) -> Noise:
    """Return the noise with split and merged TCP writes in most cases.  A schedule without noise stays without."""
    if not noise or random.random() < 0.3:
        return noise
    return msgspec.structs.replace(noise, tcp=round(log_uniform(random, 0.05, 0.7), 2))
