"""Kinds of fault of one host's disk.

A program may handle the errors that they raise, as it would for real (`OSError` with its `errno`); who does not handle them crashes,
and `NoCrash` says where.  Power losses and what they tear stand in `__init__.py`.

A host whose disk is in trouble counts as impaired while that lasts, and one whose disk lied, rotted or lost what it was to sync counts
to the end of the run: what a majority has may be gone if each of its members forgets in turn.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial
from random import Random
from typing import TYPE_CHECKING, ClassVar, Self

import msgspec

from ..budget import affords, strike_hosts
from ..disk import SECTOR, DiskImage
from ..disk.errors import DiskTrouble
from ..fault import Fault, FaultOutcome
from ..mix import Cast, FaultMix, duration_of, target_of

if TYPE_CHECKING:
    from ..machine import Machine
    from ..world import World

__all__ = ["BitRot", "DiskFull", "FsyncError", "LostFsync", "MisdirectedWrite", "ReadError", "SlowDisk", "TruncatedFile", "WriteError"]
__all__ += ["bit_rot", "disk_errors", "fsync_errors", "full_disks", "lost_fsyncs", "misdirected_writes", "slow_disks", "truncated_files"]


class _Disk(Fault, frozen=True):
    """What they have in common; `duration` is how long it lasts."""

    target: str

    def trouble(self) -> DiskTrouble:
        """What it does to the disk."""
        raise NotImplementedError

    def strike(self, world: World) -> FaultOutcome:
        """Trouble the target's disk for `duration` seconds, whether its program dies meanwhile or not."""
        trouble = self.trouble()

        def begin(machine: Machine) -> None:
            machine.spoiled = machine.spoiled or trouble.lies or trouble.fails == "fsync" or trouble.astray > 0
            machine.disk_troubles.add(trouble)
            world.end_later(self.duration, partial(machine.disk_troubles.remove, trouble))

        return strike_hosts(world, world.resolve_several(self.target, world.strike_action), begin)


class Scar(Fault, frozen=True):
    """What is wrong with a file from one moment on, for good; `place` chooses where, in `file` if that is given.

    Places are counted around, and a negative one from the end.
    """

    for_real: ClassVar[bool] = True
    target: str
    place: int = 0
    file: str = ""

    def places(self, files: Mapping[str, int]) -> int:
        """How many places there are in these files, of which the sizes are given."""
        raise NotImplementedError

    def scar(self, disk: DiskImage, files: Mapping[str, int]) -> str:
        """Damage one of these files, all of which have content, and say what was damaged."""
        raise NotImplementedError

    def choice(self, disk: DiskImage) -> dict[str, int]:
        """The files that it may damage, and their sizes."""
        return {path: size for path, size in disk.files().items() if size and self.file in ("", path)}

    def from_end(self, disk: DiskImage) -> Self:
        """The same damage, with its place counted from the end: there it stays when what was written before it changes."""
        places = self.places(self.choice(disk))
        return msgspec.structs.replace(self, place=self.place % places - places) if places else self

    def strike(self, world: World) -> FaultOutcome:
        """Damage the target's disk; nothing happens to an empty one."""
        machine = world.machines.get(self.target) or world.resolve(self.target)
        if machine is not None and not affords(world, [machine.name]):
            return FaultOutcome("over-budget")
        files = {} if machine is None else self.choice(machine.disk)
        if machine is None or not files:
            return FaultOutcome("nothing")
        damaged = self.scar(machine.disk, files)
        machine.spoiled = True
        return FaultOutcome("struck", (machine.name,), damaged)


class SlowDisk(_Disk, frozen=True):
    """Each operation takes `seconds` longer (a throttled volume, a rebuilding array).  Every property may be asserted but speed."""

    tags: ClassVar[Collection[str]] = ("delay",)
    seconds: float = 0.1

    def __post_init__(self) -> None:
        if not 0.0 < self.seconds < float("inf"):
            raise ValueError(f"seconds is {self.seconds!r}: it must be above 0, and finite")

    def trouble(self) -> DiskTrouble:
        """Time."""
        return DiskTrouble(slow=self.seconds)


class DiskFull(_Disk, frozen=True):
    """There is no space left: what makes a file longer, fills a hole in one or makes a directory raises ENOSPC.

    What needs no space succeeds: writing where something is or was allocated, cutting, renaming and removing files, and making empty ones.
    Of a write that needs some for its end only the beginning is written, so `os.write` says how much, and `host.disk` raises ENOSPC.
    The first `os.write` that needs space is the one that fills the disk: it is cut short at a place that the seed chooses.
    What was acknowledged before must stay, and nothing may be acknowledged that was not written.
    """

    def trouble(self) -> DiskTrouble:
        """No space."""
        return DiskTrouble(fails="full")


class ReadError(_Disk, frozen=True):
    """`read` raises EIO (a bad sector, a cable).  It says nothing of what is stored: an unreadable file is not a missing one."""

    def trouble(self) -> DiskTrouble:
        """Reads fail."""
        return DiskTrouble(fails="read")


class WriteError(_Disk, frozen=True):
    """`write`, `append` and `truncate` raise EIO and change nothing."""

    def trouble(self) -> DiskTrouble:
        """Writes fail."""
        return DiskTrouble(fails="write")


class FsyncError(_Disk, frozen=True):
    """`fsync` raises EIO, and what was to be synced will never be: the kernel marks the pages clean, as Linux does.

    Programs still read what they wrote, and the next `fsync` succeeds without having anything to do.  So a program that only tries
    again believes to be durable what a power loss takes (Rebello et al., "Can Applications Recover from fsync Failures?", 2020).
    Every other descriptor that had the file open gets the error once, at its next `fsync`.
    """

    def trouble(self) -> DiskTrouble:
        """Syncing fails."""
        return DiskTrouble(fails="fsync")


class LostFsync(_Disk, frozen=True):
    """`fsync` says that it succeeded and does nothing (a drive that lies about its cache, a hypervisor that ignores flushes).

    No single host can defend itself: durability may be asserted only of what a majority has.
    """

    def trouble(self) -> DiskTrouble:
        """Syncing is a lie."""
        return DiskTrouble(lies=True)


class BitRot(Scar, frozen=True):
    """One bit of one file is flipped, on the platter and in the cache, for good; `place` chooses which, `file` in which file.

    A program that checks what it reads notices, and must not serve it.  `duration` means nothing.
    """

    def places(self, files: Mapping[str, int]) -> int:
        """Each bit is one."""
        return 8 * sum(files.values())

    def scar(self, disk: DiskImage, files: Mapping[str, int]) -> str:
        """Flip the bit."""
        bit, paths = self.place % self.places(files), list(files)
        while bit >= 8 * files[paths[0]]:
            bit -= 8 * files[paths.pop(0)]
        disk.flip_bit(paths[0], bit)
        return f"bit {bit % 8} of byte {bit // 8} of {paths[0]}"


class MisdirectedWrite(_Disk, frozen=True):
    """What is written lands one sector too far (a firmware bug, a wrong offset in a driver), and says that it succeeded.

    What should have been overwritten is still there, and what is there instead was not meant to be: checksums that do not know where
    they belong do not notice.
    """

    def trouble(self) -> DiskTrouble:
        """Writes go astray."""
        return DiskTrouble(astray=SECTOR)


class TruncatedFile(Scar, frozen=True):
    """A file loses its second half, for good (a file system check, a restore that stopped); `place` or `file` chooses which.

    A program that checks what it reads notices.  `duration` means nothing.
    """

    def places(self, files: Mapping[str, int]) -> int:
        """Each file is one."""
        return len(files)

    def scar(self, disk: DiskImage, files: Mapping[str, int]) -> str:
        """Cut the file."""
        path = list(files)[self.place % len(files)]
        disk.cut(path, files[path] // 2)
        return f"{path} lost {files[path] - files[path] // 2} bytes"


# -- mixes ------------------------------------------------------------------------------------------


def slow_disks() -> FaultMix:
    """Operations take up to a second longer."""

    def draw(random: Random, cast: Cast) -> Fault:
        seconds = round(0.001 * 1000.0 ** random.random(), 4)
        return SlowDisk(target=target_of(random, cast), seconds=seconds, duration=duration_of(random))

    return FaultMix([("slow-disk", draw)])


def full_disks() -> FaultMix:
    """Disks are full for a while."""
    return FaultMix([("disk-full", lambda random, cast: DiskFull(target=target_of(random, cast), duration=duration_of(random)))])


def disk_errors() -> FaultMix:
    """Reading, writing or syncing fails."""
    return FaultMix(
        [
            ("read-error", lambda random, cast: ReadError(target=target_of(random, cast), duration=duration_of(random))),
            ("write-error", lambda random, cast: WriteError(target=target_of(random, cast), duration=duration_of(random))),
            ("fsync-error", lambda random, cast: FsyncError(target=target_of(random, cast), duration=duration_of(random))),
        ]
    )


def fsync_errors() -> FaultMix:
    """Disks cannot make durable what was written, for long enough to meet some writes; reading and writing go on."""

    def draw(random: Random, cast: Cast) -> Fault:
        return FsyncError(target=target_of(random, cast), duration=duration_of(random, least=0.3, most=3.0))

    return FaultMix([("fsync-error", draw)])


def lost_fsyncs() -> FaultMix:
    """Disks lie about having synced."""
    return FaultMix([("lost-fsync", lambda random, cast: LostFsync(target=target_of(random, cast), duration=duration_of(random)))])


def bit_rot() -> FaultMix:
    """Single bits flip."""
    return FaultMix([("bit-rot", lambda random, cast: BitRot(target=target_of(random, cast), place=random.randrange(2**32)))])


def misdirected_writes() -> FaultMix:
    """Writes land elsewhere."""

    def draw(random: Random, cast: Cast) -> Fault:
        return MisdirectedWrite(target=target_of(random, cast), duration=duration_of(random))

    return FaultMix([("misdirected-write", draw)])


def truncated_files() -> FaultMix:
    """Files lose their second half."""
    return FaultMix([("truncated-file", lambda random, cast: TruncatedFile(target=target_of(random, cast), place=random.randrange(2**32)))])
