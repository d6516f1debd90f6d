"""Faults that stop a host abruptly: process kills and power losses."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from random import Random
from typing import TYPE_CHECKING, ClassVar

from ..budget import strike_hosts
from ..disk import parse_keep
from ..fault import Fault, FaultOutcome
from ..mix import Cast, FaultMix, downtime_of, target_of

if TYPE_CHECKING:
    from ..machine import Machine
    from ..world import World

__all__ = ["Kill", "PowerLoss", "kills", "outages", "power_losses"]


class _Stop(Fault, frozen=True):
    """What killing and losing power have in common; `duration` is how long the host stays down."""

    tags: ClassVar[Collection[str]] = ("crash",)
    for_real: ClassVar[bool] = True
    target: str

    def _keep(self) -> str | None:
        raise NotImplementedError

    def strike(self, world: World) -> FaultOutcome:
        """Stop the host, or several; restart them after `duration`."""

        def stop(machine: Machine) -> str:
            kept = world.kill(machine, keep=self._keep(), cause=world.strike_index)
            world.end_later(self.duration, partial(world.restart, machine))
            return kept

        return strike_hosts(world, world.resolve_several(self.target, world.strike_action), stop)


class Kill(_Stop, frozen=True):
    """The process dies where it stands (SIGKILL, an out-of-memory kill); the kernel survives, so the disk loses nothing.

    No clean-up code runs.  Messages to it are lost until it is restarted, after `duration` seconds.  Every safety property and
    durability may be asserted; progress while no more hosts are down than the system tolerates.
    """

    def _keep(self) -> str | None:
        return None


class PowerLoss(_Stop, frozen=True):
    """The machine loses power: the process dies, and of what was written but not synced the disk keeps only what `keep` says.

    `keep` is `none`, `all`, `prefix:N`, `subset:N` (a pseudo-random half) or `units:N,N,...`, in units of 512-byte sectors and
    directory operations.  With `zeros` names and lengths survive, and appended data reads as zeros; with `zeros:N` only its last N units
    do.  Everything that was acknowledged after an fsync must still be there.
    """

    keep: str = "none"

    def _keep(self) -> str | None:
        return self.keep

    def __post_init__(self) -> None:
        parse_keep(self.keep)


def kills() -> FaultMix:
    """Processes die and are restarted."""
    return FaultMix([("kill", lambda random, cast: Kill(target=target_of(random, cast), duration=downtime_of(random)))])


def power_losses() -> FaultMix:
    """Machines lose power; what the disk keeps is drawn: nothing, lengths without data, a prefix (often all of it) or a random half."""

    def draw(random: Random, cast: Cast) -> Fault:
        units, subset = random.randrange(6), random.randrange(2**16)
        keep = random.choice(["none", "none", "zeros:1" if units % 2 else "zeros", f"prefix:{units}", f"subset:{subset}"])
        return PowerLoss(target=target_of(random, cast), keep=keep, duration=downtime_of(random))

    return FaultMix([("power-loss", draw)])


def outages() -> FaultMix:
    """Several hosts die, or lose power, at the same moment: a rack, a room, a bad release."""

    def kill(random: Random, _cast: Cast) -> Fault:
        return Kill(target=random.choice(["minority", "majority", "all"]), duration=downtime_of(random))

    def power_loss(random: Random, _cast: Cast) -> Fault:
        keep = random.choice(["none", "all", f"subset:{random.randrange(2**16)}"])
        return PowerLoss(target=random.choice(["minority", "majority", "all"]), keep=keep, duration=downtime_of(random))

    return FaultMix([("kill", kill), ("power-loss", power_loss)])
