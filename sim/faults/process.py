"""Faults of a host's resources: a replaced disk, a starved CPU and a shortage of memory."""

from collections.abc import Collection
from functools import partial
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..budget import TOO_MANY_FAULTY, affords, affords_damage, strike_hosts
from ..disk import DiskImage
from ..fault import Cast, Fault, FaultMix, FaultOutcome, downtime_of, duration_of, log_uniform, target_of
from .effects import watch_machine
from .parameters import check_positive
lazy from ..fault_world import FaultMachine, FaultWorld
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["DiskLoss", "DiskSwap", "MemoryLimit", "OutOfMemory", "SlowCpu"]
__all__ += ["disk_losses", "disk_swaps", "memory_limits", "memory_shortages", "slow_cpus"]


class _Replaced(Fault, frozen=True):
    """The base class of faults that restart a host with another disk, after a downtime of `duration` seconds."""

    target: str

    def disk(self, world: World, machine: Machine) -> DiskImage | None:
        """Return the machine's new disk, or None if the fault does not apply."""
        raise NotImplementedError

    def strike(self, world: World) -> FaultOutcome:
        """Stop the host, change its disk, restart it after `duration`."""
        machines = world.resolve_several(self.target, world.strike_action)
        # Copy all disks before stopping any machine, because targets may receive each other's disks.
        disks = {machine.name: disk for machine in machines if (disk := self.disk(world, machine)) is not None}
        if disks and not affords_damage(world, list(disks)):
            return TOO_MANY_FAULTY

        def replace(machine: Machine) -> str:
            detail = f"{len(machine.disk.files())} files gone, {len(disks[machine.name].files())} there now"
            world.kill(machine, keep="none", cause=world.strike_index)
            machine.disk = disks[machine.name]
            machine.lost_durable_data = True
            world.end_later(self.duration, partial(world.restart, machine))
            return detail

        return strike_hosts(world, [machine for machine in machines if machine.name in disks], replace)


class DiskLoss(_Replaced, frozen=True):
    """The machine restarts with an empty disk and its old name (a dead drive, a rescheduled container).

    It has forgotten its promises, such as its vote, so letting it rejoin at once can break a protocol.  It counts as impaired for the rest
    of the run.  Data that was stored on a majority must survive.
    """

    tags: ClassVar[Collection[str]] = ("restart",)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and a downtime.  One restart in four is immediate."""
        return cls(target=target_of(random, cast), duration=downtime_of(random))

    def disk(self, world: World, machine: Machine) -> DiskImage:  # noqa: ARG002  # the interface of these kinds
        """Return an empty disk."""
        return DiskImage(world.config.persistence)


class DiskSwap(_Replaced, frozen=True):
    """The machine restarts with a copy of the durable files of host `other` (the wrong volume mounted or restored).

    The files are consistent, so a program can detect this only if it stores its own identity.
    """

    tags: ClassVar[Collection[str]] = ("restart",)
    other: str = ""

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target, the host whose files it gets, and a downtime."""
        return cls(target=target_of(random, cast), other=random.choice(cast.hosts), duration=downtime_of(random))

    def disk(self, world: World, machine: Machine) -> DiskImage | None:
        """Return a copy of the durable state of the other host's disk."""
        other = world.machines.get(self.other)
        if other is None or other is machine:
            return None
        return other.disk.durable_copy()


class SlowCpu(Fault, frozen=True):
    """The machine pauses for `seconds` each time that its program has run (a noisy neighbour, swapping).

    Messages to it are queued and its clocks keep running.  All safety properties must still hold.
    """

    tags: ClassVar[Collection[str]] = ("delay",)
    target: str
    seconds: float = 0.01

    def __post_init__(self) -> None:
        check_positive("seconds", self.seconds)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw pauses of 1 to 200 ms."""
        seconds = log_uniform(random, 0.001, 0.2, 4)
        return cls(target=target_of(random, cast), seconds=seconds, duration=duration_of(random))

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        if limits.max_delay is None:
            return fault
        return msgspec.structs.replace(fault, seconds=min(self.seconds, limits.max_delay))

    def strike(self, world: World) -> FaultOutcome:
        """Slow the target down for `duration` seconds.  The effect outlasts a restart of its program."""

        def slow_down(machine: Machine) -> None:
            machine.slow += self.seconds
            undo = partial(_end_slowdown, machine, self.seconds)
            world.end_later(self.duration, watch_machine(world, machine, ["delayed"], undo))

        return strike_hosts(world, world.resolve_several(self.target, world.strike_action), slow_down)


def _end_slowdown(machine: Machine, seconds: float) -> None:
    machine.slow = max(round(machine.slow - seconds, 12), 0.0)


class MemoryLimit(Fault, frozen=True):
    """The machine's programs may use only `bytes` of memory (a lowered container limit).

    The limit appears in `host.memory_limit` and is not enforced.  A service that tracks its memory use should reject new requests beyond
    it, without losing accepted ones.  All safety properties must still hold.  If limits overlap, the smallest applies.
    """

    for_real: ClassVar[bool] = True
    target: str
    bytes: int = 65536

    def __post_init__(self) -> None:
        if self.bytes < 0:
            raise ValueError(f"bytes is {self.bytes!r}: it must be at least 0")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a limit of 1 KiB to 1 MiB."""
        size = round(1024 * 1024.0 ** random.random())
        return cls(target=target_of(random, cast), bytes=size, duration=duration_of(random))

    def describe(self) -> str:
        """Return a description such as `memory-limit n1, 65,536 bytes`."""
        return f"{self.kind()} {self.target}, {self.bytes:,} bytes"

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Limit the target's memory for `duration` seconds.  The limit outlasts a restart of its program."""

        def limit(machine: MachineT) -> None:
            machine.memory_limits.add(self.bytes)
            undo = partial(machine.memory_limits.remove, self.bytes)
            world.end_later(self.duration, watch_machine(world, machine, ["memory-limit"], undo))

        return strike_hosts(world, world.resolve_several(self.target, world.strike_action), limit)


class OutOfMemory(Fault, frozen=True):
    """A crash loop: the process is killed for lack of memory up to `times` times, and restarted each time.

    It is down for `delay` seconds and then runs for `uptime` seconds, which may be too short to recover.  The recovery phase ends the loop.
    `duration` is ignored.
    """

    tags: ClassVar[Collection[str]] = ("restart",)
    for_real: ClassVar[bool] = True
    _kp_length_field: ClassVar[str | None] = "delay"
    target: str
    times: int = 3
    uptime: float = 0.1
    delay: float = 0.05

    def __post_init__(self) -> None:
        if not 1 <= self.times <= 1000:
            raise ValueError(f"times is {self.times!r}: it must be from 1 to 1000")
        check_positive("uptime", self.uptime)
        check_positive("delay", self.delay)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw up to five kills, with uptimes of 20 to 500 ms."""
        uptime, delay = duration_of(random, most=0.5), downtime_of(random)
        return cls(target=target_of(random, cast), times=random.randint(1, 5), uptime=uptime, delay=delay)

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Kill the target now and schedule the remaining kills."""
        machines = world.resolve_several(self.target, world.strike_action)
        over: list[bool] = []
        world.end_later(0.0, lambda: over.append(True))
        return strike_hosts(world, machines, lambda machine: self._kp_kill(world, machine, self.times, over))

    def _kp_kill[MachineT: FaultMachine](self, world: FaultWorld[MachineT], machine: MachineT, left: int, over: list[bool]) -> None:
        if over:  # the recovery phase has started
            return
        if machine.coming_up:  # the host of a real run is still loading its program
            world.schedule_timer(world.now + self.uptime, machine, lambda: self._kp_kill(world, machine, left, over))
        elif machine.alive and affords(world, [machine.name]):
            world.kill(machine, cause=world.strike_index)
            action = world.strike_action
            world.schedule_end(world.now + self.delay, action, lambda: world.restart(machine))
            if left > 1:
                again = world.now + self.delay + self.uptime
                world.schedule_timer(again, machine, lambda: self._kp_kill(world, machine, left - 1, over))


# -- mixes ------------------------------------------------------------------------------------------


def disk_losses(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `DiskLoss` faults."""
    return DiskLoss.mix().limit(hosts=hosts, longest=longest)


def disk_swaps(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `DiskSwap` faults."""
    return DiskSwap.mix().limit(hosts=hosts, longest=longest)


def slow_cpus(*, hosts: Hosts = None, longest: float | None = None, max_delay: float | None = None) -> FaultMix:
    """Return a mix of `SlowCpu` faults."""
    return SlowCpu.mix().limit(hosts=hosts, longest=longest, max_delay=max_delay)


def memory_limits(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `MemoryLimit` faults from 1 KiB to 1 MiB."""
    return MemoryLimit.mix().limit(hosts=hosts, longest=longest)


def memory_shortages(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `OutOfMemory` faults."""
    return OutOfMemory.mix().limit(hosts=hosts, longest=longest)
