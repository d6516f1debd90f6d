"""The clock that a host's runner reads in place of the system's."""

from collections.abc import AsyncGenerator, Callable
from math import inf
from typing import Protocol

import trio

__all__ = ["GeneratorHook", "HostClock"]

GeneratorHook = Callable[[AsyncGenerator[object, object]], None]


class HasNow(Protocol):
    """An object with a virtual time in seconds."""

    now: float


class HasClock(Protocol):
    """A machine's clock, which is `ahead` seconds ahead of the world's time."""

    ahead: float
    send_delay: float


class HostClock(trio.abc.Clock):
    """A host's trio clock.  It reads virtual time and remembers the last deadline that trio asked about.

    It also stores the runner's async generator hooks until teardown, because it is the simulator's only object that a runner exposes.
    """

    __slots__ = ("__weakref__", "clock", "deadline", "hooks", "world")

    def __init__(self, world: HasNow, clock: HasClock) -> None:
        self.world = world
        self.clock = clock
        self.deadline = inf
        self.hooks: tuple[GeneratorHook | None, GeneratorHook | None] | None = None

    def start_clock(self) -> None:
        """Do nothing, because the world advances virtual time."""

    def current_time(self) -> float:
        """Return the time in seconds.  Its origin differs in each process."""
        return self.world.now + self.clock.ahead

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until `deadline`, and store the deadline itself for the engine."""
        self.deadline = deadline
        return deadline - (self.world.now + self.clock.ahead)  # this order of operations gives 0 only when the deadline is reached
