"""The built-in kinds of fault, and the mixes that draw them.

Each class models a real event.  Its `target` is a host name or a role such as `leader`, resolved at injection time.  Most faults of single
hosts also accept `minority`, `majority`, `all` or a number of hosts.

In a quorum-safe run, a fault that would impair more hosts than the system tolerates is over budget and does nothing.  This is decided at
injection time, so moving actions during shrinking cannot break the budget.

Functions such as `kills()` and `partitions()` return **mixes**, which tell the generator how to draw faults.  Join them with `|` and assign
the result to a scenario's `faults`.  Their keywords, such as `hosts` and `longest`, are the limits of `FaultMix.limit`.

Example:
    >>> list((kills() | pauses()).names())
    ['kill', 'pause']
"""

from ..fault import Cast, Fault, FaultError, FaultMix, FaultOutcome, LimitedDraw
from .cancellation import Cancellation, cancellations
from .clock import ClockDrift, ClockFreeze, ClockJump, ClockSkew, ClockStrobe, clocks
from .connection import ConnectionDrop, ConnectionReset, connections
from .contract import select_entries
from .crash import Kill, KillChild, PowerLoss, child_kills, kills, outages, power_losses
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
from .forks import DiskRollback, Twin, disk_rollbacks, twins
from .installed import INSTALLED as INSTALLED
from .installed import installed_mix
from .keys import CompromiseKey, key_compromise
from .membership import AddHost, RemoveHost, RollingRestart, additions, reconfigurations, removals, rolling_restarts
from .names import AddressChange, LookupFailure, address_changes, lookup_failures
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
from .preemption import Preemption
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
from .shutdown import GracefulStop, graceful_stops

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
__all__ += ["Cancellation", "Heal", "NoticeTheft", "Preemption", "Restart", "Resume", "Split", "cancellations"]
__all__ += ["GracefulStop", "KillChild", "child_kills", "graceful_stops"]
__all__ += ["ConnectionDrop", "ConnectionReset", "connections"]
__all__ += ["DiskRollback", "Twin", "disk_rollbacks", "twins"]
__all__ += ["AddressChange", "LookupFailure", "address_changes", "lookup_failures"]


def every(cast: Cast) -> FaultMix:
    """Return a mix of the built-in kinds that can be drawn at random for the scenario that `cast` describes.

    Cancellations are left out.  They test the code of the clients and not the system, so a scenario must ask for them.  So are
    kills of children, which most hosts do not have, faults of connections and names, which need sockets, and twins and rollbacks, which
    few systems promise to survive.
    """
    mixes = [kills(), power_losses(), pauses(), outages(), partitions(), shapes(), flaps(), swizzles(), packets(), corruptions(), clocks()]
    mixes += [slow_cpus(), memory_shortages(), disk_losses(), disk_swaps(), slow_disks(), full_disks(), disk_errors(), lost_fsyncs()]
    mixes += [memory_limits(), bit_rot(), misdirected_writes(), truncated_files(), removals(), rolling_restarts(), graceful_stops()]
    mixes += [partial_broadcasts()] if len(cast.hosts) > 2 else []
    mixes += [key_compromise()] if cast.keys else []
    mixes += [additions()] if cast.spares else []
    return FaultMix([kind for mix in mixes for kind in mix])


def chosen(names: str, cast: Cast, own: FaultMix | None = None) -> FaultMix:
    """Return a mix of the named kinds.

    Args:
        names: `all`, or kind names separated by commas.
        cast: The scenario's hosts, roles and keys, from `Scenario.cast`.
        own: The scenario's mix, which may have kinds that it defines itself.  A kind for which it states limits keeps them.

    Raises:
        FaultError: A kind does not exist or does not apply to the scenario.
    """
    mix = every(cast)
    if names == "all":
        return _keep_limits(mix, own or FaultMix(), cast)
    # The scenario's own mix says whether its handlers may be cancelled.
    mix |= FaultMix([kind for kind in own or () if kind[0] == Cancellation.kind()]) or cancellations()
    mix |= child_kills() | connections() | twins() | disk_rollbacks() | lookup_failures() | address_changes()
    wanted = [name.strip() for name in names.split(",")]
    mix |= installed_mix([name for name in wanted if name not in mix.names()])
    mix |= FaultMix([kind for kind in own or () if kind[0] not in mix.names()])
    for name in wanted:
        if name not in mix.names():
            there_are = ", ".join(dict.fromkeys([*mix.names(), *INSTALLED.names()]))
            raise FaultError(f"no faults of the kind {name!r} can be drawn for this scenario; choose from all, {there_are}")
    return _keep_limits(FaultMix([kind for kind in mix if kind[0] in wanted]), own or FaultMix(), cast)


def _keep_limits(mix: FaultMix, own: FaultMix, cast: Cast) -> FaultMix:
    """Return `mix` with the entries of `own` for each kind that has limits there."""
    limited = {name for name, draw in own if isinstance(draw, LimitedDraw) and name in mix.names()}
    return FaultMix([kind for kind in mix if kind[0] not in limited]) | select_entries(own, limited, cast)
