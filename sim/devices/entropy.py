"""Random numbers for host programs that stay stable when a schedule is edited.

With a single stream, one draw more or less shifts all later numbers.  Removing one action would then change the whole run, and shrinking
would stall.  So the generator is reseeded for every short interval of virtual time, from the run's seed, the host and the interval.

Cost: the first draw in an interval seeds a Mersenne Twister (10 microseconds).  Other draws cost one extra comparison.
"""

from random import Random
from typing import Protocol

from ..noise import keyed_integer

__all__ = ["RESEED_INTERVAL", "Entropy"]

RESEED_INTERVAL = 0.02
"""The length of a reseeding interval, in virtual seconds."""


class _World(Protocol):
    now: float
    seed: int


class Entropy(Random):
    """The random generator of one machine, shared by all its incarnations."""

    def __init__(self, world: _World, name: str) -> None:
        self._world = world
        self._name = name
        self._stretch: int | None = None
        super().__init__(0)

    def _reseed(self) -> None:
        """Reseed if a new interval has started."""
        stretch = int(self._world.now / RESEED_INTERVAL)
        if stretch != self._stretch:
            self._stretch = stretch
            self.seed(keyed_integer(self._world.seed, "entropy", self._name, stretch))

    def random(self) -> float:
        """Return a float in [0, 1)."""
        self._reseed()
        return super().random()

    def getrandbits(self, k: int, /) -> int:
        """Return an integer with `k` random bits."""
        self._reseed()
        return super().getrandbits(k)
