"""The kinds of fault that every scenario can use.

Each kind is a noun, names the real event that it models and says what may still be asserted while it lasts.  Targets are hosts by
name, or a role such as `leader`, resolved when the fault strikes; what befalls single hosts can also befall a `minority`, a `majority` or
`all` of the system, or a number of its hosts, at the same moment.  A fault that would impair more hosts than the system promises to
survive is over budget and does nothing; that is decided at the moment of striking, so that moving actions about (as shrinking does)
cannot make an illegal pair out of two legal faults.

`kills()`, `partitions()`, ... are **mixes**: how a generator draws faults of a kind (`sim/mix.py`).  Mixes are joined with `|`.  Kinds that
trouble messages stand in `packet.py`, those of disks in `disk.py`, of clocks in `clock.py`, partitions in
`partition.py`, what befalls a process or its machine besides dying in `process.py`,
and changes of the configuration in `membership.py`.
"""

from __future__ import annotations

from ..fault import Fault, FaultError, FaultOutcome
from ..mix import Cast, FaultMix
from .clock import ClockDrift, ClockFreeze, ClockJump, ClockSkew, ClockStrobe, clocks
from .crash import Kill, PowerLoss, kills, outages, power_losses
from .disk import (
    BitRot,
    DiskFull,
    FsyncError,
    LostFsync,
    MisdirectedWrite,
    ReadError,
    SlowDisk,
    TruncatedFile,
    WriteError,
    bit_rot,
    disk_errors,
    fsync_errors,
    full_disks,
    lost_fsyncs,
    misdirected_writes,
    slow_disks,
    truncated_files,
)
from .installed import INSTALLED, installed_mix
from .keys import CompromiseKey, key_compromise
from .membership import AddHost, RemoveHost, RollingRestart, additions, reconfigurations, removals, rolling_restarts
from .packet import (
    Corrupt,
    Delay,
    Duplicate,
    Hold,
    Loss,
    PartialBroadcast,
    Reorder,
    Throttle,
    corruptions,
    delays,
    duplicates,
    holds,
    losses,
    packets,
    partial_broadcasts,
    reorderings,
    throttles,
)
from .partition import Flap, Partition, Swizzle, flaps, partitions, shapes, swizzles
from .pause import Pause, pauses
from .process import (
    DiskLoss,
    DiskSwap,
    MemoryLimit,
    OutOfMemory,
    SlowCpu,
    disk_losses,
    disk_swaps,
    memory_limits,
    memory_shortages,
    slow_cpus,
)
from .scripted import Heal, NoticeTheft, Restart, Resume, Split

__all__ = ["Cast", "CompromiseKey", "Delay", "Duplicate", "Fault", "FaultMix", "FaultOutcome", "Hold", "Kill", "Loss", "Partition"]
__all__ += ["Pause", "PowerLoss", "Reorder", "Throttle", "delays", "duplicates", "holds", "key_compromise", "kills", "losses"]
__all__ += ["Corrupt", "MisdirectedWrite", "TruncatedFile", "corruptions", "misdirected_writes", "outages", "truncated_files"]
__all__ += ["BitRot", "DiskFull", "FsyncError", "LostFsync", "ReadError", "SlowDisk", "WriteError"]
__all__ += ["bit_rot", "disk_errors", "fsync_errors", "full_disks", "lost_fsyncs", "slow_disks"]
__all__ += ["ClockDrift", "ClockFreeze", "ClockJump", "ClockSkew", "ClockStrobe", "clocks"]
__all__ += ["DiskLoss", "DiskSwap", "Flap", "MemoryLimit", "OutOfMemory", "SlowCpu", "Swizzle"]
__all__ += ["disk_losses", "disk_swaps", "flaps", "memory_limits", "memory_shortages", "shapes", "slow_cpus", "swizzles"]
__all__ += ["AddHost", "RemoveHost", "RollingRestart", "additions", "chosen", "every", "reconfigurations", "removals", "rolling_restarts"]
__all__ += ["PartialBroadcast", "packets", "partial_broadcasts", "partitions", "pauses", "power_losses", "reorderings", "throttles"]
__all__ += ["Heal", "NoticeTheft", "Restart", "Resume", "Split"]


def every(cast: Cast) -> FaultMix:
    """All kinds at once, as far as a scenario has what they need."""
    mixes = [kills(), power_losses(), pauses(), outages(), partitions(), shapes(), flaps(), swizzles(), packets(), corruptions(), clocks()]
    mixes += [slow_cpus(), memory_shortages(), disk_losses(), disk_swaps(), slow_disks(), full_disks(), disk_errors(), lost_fsyncs()]
    mixes += [memory_limits(), bit_rot(), misdirected_writes(), truncated_files(), removals(), rolling_restarts()]
    mixes += [partial_broadcasts()] if len(cast.hosts) > 2 else []
    mixes += [key_compromise()] if cast.keys else []
    mixes += [additions()] if cast.spares else []
    return FaultMix([kind for mix in mixes for kind in mix])


def chosen(names: str, cast: Cast) -> FaultMix:
    """`all`, or kinds by name, with commas between.

    Raises:
        FaultError: there is no such kind, or the scenario has not what it needs.
    """
    mix = every(cast)
    if names == "all":
        return mix
    wanted = [name.strip() for name in names.split(",")]
    mix |= installed_mix([name for name in wanted if name not in mix.names()])
    for name in wanted:
        if name not in mix.names():
            there_are = ", ".join(dict.fromkeys([*mix.names(), *INSTALLED.names()]))
            raise FaultError(f"no faults of the kind {name!r} can be drawn for this scenario; there are all, {there_are}")
    return FaultMix([kind for kind in mix if kind[0] in wanted])
