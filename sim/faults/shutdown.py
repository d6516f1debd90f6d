"""The fault that asks a process to shut down, and kills it only if it takes too long."""

from collections.abc import Collection
from functools import partial
from math import inf
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts
from ..budget import strike_hosts
from ..fault import Cast, Fault, FaultMix, FaultOutcome, downtime_of, target_of
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["GRACE", "GracefulStop", "graceful_stops", "restart_gracefully"]

GRACE = 10.0
"""The default seconds between SIGTERM and SIGKILL, as in `docker stop`."""


class GracefulStop(Fault, frozen=True):
    """The process gets SIGTERM, and SIGKILL if it still runs after `grace` seconds (`docker stop`, an evicted pod).

    It restarts `duration` seconds after it has ended.  A program without a handler dies at once.  Neither that nor an exit with the status
    0 or 143 is a crash.  The host counts as impaired from the signal on, and the recovery phase waits for its shutdown.  Accepted work
    must be finished or saved.
    """

    tags: ClassVar[Collection[str]] = ("crash",)
    for_real: ClassVar[bool] = True
    target: str
    grace: float = GRACE

    def __post_init__(self) -> None:
        if not 0.0 < self.grace < inf:
            raise ValueError(f"grace is {self.grace!r}: it must be above 0, and finite; use Kill to stop a host without warning")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and a downtime.  One restart in four is immediate."""
        return cls(target=target_of(random, cast), duration=downtime_of(random))

    def describe(self) -> str:
        """Return a description such as `graceful-stop n1, SIGKILL after 10 s`."""
        return f"{self.kind()} {self.target}, SIGKILL after {self.grace:g} s"

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Send SIGTERM to the targeted hosts, unless they are already shutting down."""

        def stop(machine: MachineT) -> None:
            if not self.duration:
                world.end_later(0.0, partial(world.restart, machine))
            restart_gracefully(world, machine, self.grace, self.duration, world.strike_action, world.strike_index)

        machines = world.resolve_several(self.target, world.strike_action)
        return strike_hosts(world, [machine for machine in machines if machine.stopping is None], stop)


def restart_gracefully[MachineT: FaultMachine](
    world: FaultWorld[MachineT], machine: MachineT, grace: float, downtime: float, action: int, cause: int | None
) -> None:
    """Send SIGTERM to a live host, kill it after `grace` seconds, and restart it `downtime` seconds after it has ended.

    With a `downtime` of 0 the host stays down.  `action` is the fault's position in the schedule, and `cause` is the index of its event.
    """

    def kill() -> None:
        if machine.alive and machine.stopping is shutdown:
            world.kill(machine, cause=cause)

    def schedule_restart() -> None:
        if downtime:
            world.schedule_end(world.now + downtime, action, partial(world.restart, machine))

    machine.stopping = shutdown = world.fault_ends.track(world, schedule_restart)
    world.schedule_timer(world.now + grace, machine, kill)
    world.terminate(machine, cause)


def graceful_stops(grace: float = GRACE, *, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `GracefulStop` faults that allow `grace` seconds for a shutdown."""

    def draw(random: Random, cast: Cast) -> Fault:
        return msgspec.structs.replace(GracefulStop.draw(random, cast), grace=grace)

    return FaultMix([("graceful-stop", draw)]).limit(hosts=hosts, longest=longest)
