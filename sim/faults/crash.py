"""Faults that stop a host abruptly: process kills and power losses."""

from collections.abc import Collection
from functools import partial
from random import Random
from typing import ClassVar, Self

from ..base.limits import Hosts
from ..budget import strike_hosts
from ..disk import parse_keep
from ..fault import Cast, Fault, FaultMix, FaultOutcome, downtime_of, log_uniform, target_of
lazy from ..fault_world import FaultMachine, FaultWorld
lazy from ..world import World

__all__ = ["Kill", "KillChild", "PowerLoss", "child_kills", "kills", "outages", "power_losses"]


class _Stop(Fault, frozen=True):
    """The base class of `Kill` and `PowerLoss`.  `duration` is how long the host stays down."""

    tags: ClassVar[Collection[str]] = ("crash",)
    for_real: ClassVar[bool] = True
    target: str

    def _kp_keep(self) -> str | None:
        raise NotImplementedError

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Stop the targeted hosts and restart them after `duration`."""

        def stop(machine: MachineT) -> str:
            kept = world.kill(machine, keep=self._kp_keep(), cause=world.strike_index)
            world.end_later(self.duration, partial(world.restart, machine))
            return kept

        outcome = strike_hosts(world, world.resolve_several(self.target, world.strike_action), stop)
        if self._kp_keep() is None:
            return outcome
        losses = [world.machines[name].last_loss for name in outcome.hosts]
        return FaultOutcome(outcome.effect, outcome.hosts, outcome.detail, tuple(loss for loss in losses if loss is not None))


class Kill(_Stop, frozen=True):
    """The process dies at once (SIGKILL, an out-of-memory kill).  The kernel survives, so the disk loses nothing.

    No cleanup code runs.  Messages to the host are lost until it restarts after `duration` seconds.  Safety and durability must still hold.
    Progress must hold while no more hosts are down than the system tolerates.
    """

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and a downtime.  One restart in four is immediate."""
        return cls(target=target_of(random, cast), duration=downtime_of(random))

    def _kp_keep(self) -> str | None:
        return None


class PowerLoss(_Stop, frozen=True):
    """The machine loses power: the process dies, and unsynced disk changes may be lost.

    Unsynced changes are counted in units.  A unit is one 512-byte sector of a write, one truncation, or one change of a name or a mode.
    Under `ext4`, appended data count in blocks.  `keep` selects the units that survive:

    - `none` or `all`.
    - `prefix:N`: the first N units.
    - `subset:N`: a pseudo-random half, chosen by the seed N.
    - `units:N,N,...`: the listed units.
    - `zeros`: names and lengths survive, but appended data reads as zeros, or is missing under `ext4`.
    - `zeros:N`: the same, but only the last N units of data are lost.

    Everything that was acknowledged after an fsync must survive.
    """

    keep: str = "none"

    def _kp_keep(self) -> str | None:
        return self.keep

    def __post_init__(self) -> None:
        parse_keep(self.keep)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target, a downtime and the unsynced changes that survive."""
        return cls(keep=_draw_keep(random), target=target_of(random, cast), duration=downtime_of(random))


class KillChild(Fault, frozen=True):
    """One child process of a host dies at once, as when the out-of-memory killer chooses a worker.  The first process continues.

    It applies to process hosts.  `child` selects among the live children, the oldest first, and wraps around.  The parent
    should replace the child, and work that was acknowledged must not be lost.  The host does not count as impaired.

    With `running`, a child that has reached the fault's injection point is the one that dies, before its call.
    """

    _kp_length_field: ClassVar[str | None] = None
    target: str
    child: int = 0
    running: bool = False

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and one of its first 60 children."""
        return cls(target=target_of(random, cast), child=random.randrange(60))

    def describe(self) -> str:
        """Return the kind, the target and the choice of the child."""
        choice = "the running child" if self.running else f"choice {self.child} among its children"
        return f"{self.kind()} {self.target} ({choice})"

    def strike(self, world: World) -> FaultOutcome:
        """Kill a child of each targeted host that has one."""
        killed = {}
        for machine in world.resolve_several(self.target, world.strike_action):
            running = self.running and world.targeting.trigger is machine
            pid = None if machine.processes is None else machine.processes.kill_child(self.child, running=running)
            if pid is not None:
                killed[machine.name] = f"process {pid}"
        if not killed:
            return FaultOutcome("nothing", detail="the host has no child process")
        return FaultOutcome("struck", tuple(killed), "; ".join(killed.values()))


def _draw_keep(random: Random) -> str:
    """Draw a value for `PowerLoss.keep`.  Most counts of units are small, because most programs sync after a few sectors."""
    units, seed = random.randrange(6), random.randrange(2**16)
    zeros = "zeros:1" if units % 2 else "zeros"
    if units == 5:
        sizes = Random(seed)
        units = int(log_uniform(sizes, 5, 128, 0))
        zeros = f"zeros:{sizes.randint(2, 8)}"
    return random.choice(["none", "none", zeros, f"prefix:{units}", f"subset:{seed}"])


def child_kills(*, hosts: Hosts = None) -> FaultMix:
    """Return a mix of `KillChild` faults, for hosts with `process=True`."""
    return KillChild.mix().limit(hosts=hosts)


def kills(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Kill` faults."""
    return Kill.mix().limit(hosts=hosts, longest=longest)


def power_losses(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `PowerLoss` faults.  The disk keeps nothing, lengths without data, a prefix or a random half of its unsynced changes."""
    return PowerLoss.mix().limit(hosts=hosts, longest=longest)


def outages(*, longest: float | None = None) -> FaultMix:
    """Return a mix of kills and power losses that hit several hosts at once, as when a rack fails."""

    def kill(random: Random, _cast: Cast) -> Fault:
        return Kill(target=random.choice(["minority", "majority", "all"]), duration=downtime_of(random))

    def power_loss(random: Random, _cast: Cast) -> Fault:
        keep = "all" if random.random() < 0.2 else _draw_keep(random)
        return PowerLoss(target=random.choice(["minority", "majority", "all"]), keep=keep, duration=downtime_of(random))

    return FaultMix([("kill", kill), ("power-loss", power_loss)]).limit(longest=longest)
