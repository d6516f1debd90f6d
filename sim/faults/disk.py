"""Faults of a host's disk.  `PowerLoss` is in `crash.py`.

Errors are raised as `OSError` with an `errno`.  A program that does not handle them crashes, and `NoCrash` reports the line.

A host counts as impaired while a disk fault is active.  If the fault can destroy durable data, the host stays impaired for the rest of the
run.  Otherwise the members of a majority could lose the same data one after another.
"""

from collections.abc import Collection, Mapping
from functools import partial
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..budget import TOO_MANY_FAULTY, affords, affords_damage, strike_hosts
from ..disk import SECTOR, DiskImage
from ..disk.errors import DiskEffect
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, log_uniform, target_of
from .effects import watch_machine
from .parameters import check_positive
lazy from ..fault_world import FaultDisk, FaultMachine, FaultWorld
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["BitRot", "DiskFull", "FsyncError", "LostFsync", "MisdirectedWrite", "ReadError", "SlowDisk", "TruncatedFile", "WriteError"]
__all__ += ["Scar"]
__all__ += ["bit_rot", "disk_errors", "fsync_errors", "full_disks", "lost_fsyncs", "misdirected_writes", "slow_disks", "truncated_files"]


class _Disk(Fault, frozen=True):
    """The base class of disk faults that last for `duration` seconds."""

    affects: ClassVar[Collection[str]]
    """The counters in `Machine.affected` of which one must grow for the fault to be effective."""
    target: str

    def trouble(self) -> DiskEffect:
        """Return the fault's effect on disk operations."""
        raise NotImplementedError

    def strike(self, world: World) -> FaultOutcome:
        """Apply the effect to the target's disk for `duration` seconds.  It outlasts a restart of the program."""
        trouble = self.trouble()
        machines = world.resolve_several(self.target, world.strike_action)
        loses_data = trouble.lies or trouble.fails == "fsync" or trouble.write_offset > 0
        if machines and loses_data and not affords_damage(world, [machine.name for machine in machines]):
            return TOO_MANY_FAULTY

        def begin(machine: Machine) -> None:
            machine.lost_durable_data = machine.lost_durable_data or loses_data
            machine.disk_troubles.add(trouble)
            undo = partial(machine.disk_troubles.remove, trouble)
            world.end_later(self.duration, watch_machine(world, machine, self.affects, undo))

        return strike_hosts(world, machines, begin)


class Scar(Fault, frozen=True):
    """The base class of faults that damage a file permanently.

    `file` restricts the damage to one file.  `place` selects the position, modulo the number of positions, so a negative value counts from
    the end.
    """

    for_real: ClassVar[bool] = True
    _kp_length_field: ClassVar[str | None] = None
    target: str
    place: int = 0
    file: str = ""

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and a position in any of its files."""
        return cls(target=target_of(random, cast), place=random.randrange(2**32))

    def places(self, files: Mapping[str, int]) -> int:
        """Return the number of positions that can be damaged.  `files` maps paths to sizes."""
        raise NotImplementedError

    def damage_file(self, disk: FaultDisk, files: Mapping[str, int]) -> str:
        """Damage one of `files`, none of which is empty, and return a description of the damage."""
        raise NotImplementedError

    def choice(self, disk: FaultDisk) -> dict[str, int]:
        """Return the sizes of the files that this fault can damage, by path."""
        return {path: size for path, size in disk.files().items() if size and self.file in ("", path)}

    def from_end(self, disk: FaultDisk) -> Self:
        """Return the same fault with `place` counted from the end, so that it is unaffected by changes to earlier data."""
        places = self.places(self.choice(disk))
        return msgspec.structs.replace(self, place=self.place % places - places) if places else self

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Damage the target's disk.  Do nothing if it has no matching data."""
        machine = world.machines.get(self.target) or world.resolve(self.target)
        if machine is None:
            return FaultOutcome("nothing")
        if not affords_damage(world, [machine.name]):
            return TOO_MANY_FAULTY
        if not affords(world, [machine.name]):
            return FaultOutcome("over-budget")
        if machine.instance is not None and isinstance(machine.disk, DiskImage):
            damaged = machine.instance.damage(machine.disk, self._kp_damage)
        else:
            damaged = self._kp_damage(machine.disk, ())
        if damaged is None:
            return FaultOutcome("nothing")
        machine.lost_durable_data = True
        if isinstance(machine.disk, DiskImage) and any(mapping.inode.damaged for mapping in machine.disk.mappings):
            machine.affected["damaged-read"] += 1  # a read through a map makes no call
        return FaultOutcome("struck", (machine.name,), damaged)

    def _kp_damage(self, disk: FaultDisk, spared: Collection[str]) -> str | None:
        files = {path: size for path, size in self.choice(disk).items() if path not in spared}
        return self.damage_file(disk, files) if files else None


class SlowDisk(_Disk, frozen=True):
    """Each disk operation takes `seconds` longer (a throttled volume, a rebuilding array).

    All properties except those about speed must still hold.
    """

    tags: ClassVar[Collection[str]] = ("delay",)
    affects: ClassVar[Collection[str]] = ("slow-disk",)
    seconds: float = 0.1

    def __post_init__(self) -> None:
        check_positive("seconds", self.seconds)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw an added latency of 1 ms to 1 s."""
        seconds = log_uniform(random, 0.001, 1.0, 4)
        return cls(target=target_of(random, cast), seconds=seconds, duration=duration_of(random))

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        if limits.max_delay is None:
            return fault
        return msgspec.structs.replace(fault, seconds=min(self.seconds, limits.max_delay))

    def trouble(self) -> DiskEffect:
        """Return the added latency."""
        return DiskEffect(slow=self.seconds)


class DiskFull(_Disk, frozen=True):
    """The disk is full: growing a file, filling a hole or creating a directory raises ENOSPC.

    Operations that need no space succeed: overwriting allocated blocks, truncating, renaming, removing, and creating empty files.  A write
    that only partly fits is cut short.  `os.write` then returns the shorter count, and `host.disk` raises ENOSPC.  The first `os.write`
    that needs space fills the disk, and the seed chooses where it is cut.

    Acknowledged data must survive, and data that was not written must not be acknowledged.
    """

    affects: ClassVar[Collection[str]] = ("disk-full",)

    def trouble(self) -> DiskEffect:
        """Return an effect that fails operations which need space."""
        return DiskEffect(fails="full")


class ReadError(_Disk, frozen=True):
    """`read` raises EIO (a bad sector, a loose cable).

    The data is intact, so a program must not treat an unreadable file as missing.
    """

    affects: ClassVar[Collection[str]] = ("read",)

    def trouble(self) -> DiskEffect:
        """Return an effect that fails reads."""
        return DiskEffect(fails="read")


class WriteError(_Disk, frozen=True):
    """`write`, `append` and `truncate` raise EIO and change nothing."""

    affects: ClassVar[Collection[str]] = ("write", "append", "truncate")

    def trouble(self) -> DiskEffect:
        """Return an effect that fails writes."""
        return DiskEffect(fails="write")


class FsyncError(_Disk, frozen=True):
    """`fsync` raises EIO and the data is never written, because the kernel marks the pages clean, as Linux does.

    Reads still return the data, and the next `fsync` succeeds without writing it.  A program that merely retries therefore loses the data
    in a power loss (Rebello et al., "Can Applications Recover from fsync Failures?", 2020).  Every other descriptor that had the file open
    gets the error once, at its next `fsync`.
    """

    affects: ClassVar[Collection[str]] = ("fsync", "fsync_directory")

    def trouble(self) -> DiskEffect:
        """Return an effect that fails syncs."""
        return DiskEffect(fails="fsync")


class LostFsync(_Disk, frozen=True):
    """`fsync` reports success but does nothing (a drive or hypervisor that ignores flushes).

    A single host cannot defend against this.  Only data that is stored on a majority can be expected to survive.
    """

    affects: ClassVar[Collection[str]] = ("fsync", "fsync_directory")

    def trouble(self) -> DiskEffect:
        """Return an effect that ignores syncs."""
        return DiskEffect(lies=True)


class BitRot(Scar, frozen=True):
    """One bit of a file flips permanently, both on the disk and in the cache.

    `place` selects the bit, and `file` optionally selects the file.  A program must detect the damage and not serve the data.  `duration`
    is ignored.
    """

    def places(self, files: Mapping[str, int]) -> int:
        """Return the number of bits in the files."""
        return 8 * sum(files.values())

    def damage_file(self, disk: FaultDisk, files: Mapping[str, int]) -> str:
        """Flip the bit."""
        bit, paths = self.place % self.places(files), list(files)
        while bit >= 8 * files[paths[0]]:
            bit -= 8 * files[paths.pop(0)]
        disk.flip_bit(paths[0], bit)
        return f"bit {bit % 8} of byte {bit // 8} of {paths[0]}"


class MisdirectedWrite(_Disk, frozen=True):
    """Writes report success but land one sector too far (a firmware or driver bug).

    The intended sector keeps its old data, and its neighbour is overwritten.  A checksum that does not cover the position cannot detect
    this.
    """

    affects: ClassVar[Collection[str]] = ("write", "append")

    def trouble(self) -> DiskEffect:
        """Return an effect that shifts writes by one sector."""
        return DiskEffect(write_offset=SECTOR)


class TruncatedFile(Scar, frozen=True):
    """A file permanently loses its second half (a file system repair, an interrupted restore).

    `place` or `file` selects the file.  `duration` is ignored.
    """

    def places(self, files: Mapping[str, int]) -> int:
        """Return the number of files."""
        return len(files)

    def damage_file(self, disk: FaultDisk, files: Mapping[str, int]) -> str:
        """Cut the file."""
        path = list(files)[self.place % len(files)]
        disk.cut(path, files[path] // 2)
        return f"{path} lost {files[path] - files[path] // 2} bytes"


# -- mixes ------------------------------------------------------------------------------------------


def slow_disks(*, hosts: Hosts = None, longest: float | None = None, max_delay: float | None = None) -> FaultMix:
    """Return a mix of `SlowDisk` faults that add up to a second per operation."""
    return SlowDisk.mix().limit(hosts=hosts, longest=longest, max_delay=max_delay)


def full_disks(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `DiskFull` faults."""
    return DiskFull.mix().limit(hosts=hosts, longest=longest)


def disk_errors(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `ReadError`, `WriteError` and `FsyncError` faults."""
    mix = ReadError.mix() | WriteError.mix() | FsyncError.mix()
    return mix.limit(hosts=hosts, longest=longest)


def fsync_errors(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `FsyncError` faults that last 0.3 to 3 seconds, long enough to hit some writes."""

    def draw(random: Random, cast: Cast) -> Fault:
        return FsyncError(target=target_of(random, cast), duration=duration_of(random, least=0.3, most=3.0))

    return FaultMix([("fsync-error", draw)]).limit(hosts=hosts, longest=longest)


def lost_fsyncs(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `LostFsync` faults."""
    return LostFsync.mix().limit(hosts=hosts, longest=longest)


def bit_rot(*, hosts: Hosts = None) -> FaultMix:
    """Return a mix of `BitRot` faults."""
    return BitRot.mix().limit(hosts=hosts)


def misdirected_writes(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `MisdirectedWrite` faults."""
    return MisdirectedWrite.mix().limit(hosts=hosts, longest=longest)


def truncated_files(*, hosts: Hosts = None) -> FaultMix:
    """Return a mix of `TruncatedFile` faults."""
    return TruncatedFile.mix().limit(hosts=hosts)
