"""The faults that cannot apply to a real server, because its files and its memory are not simulated."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .. import faults
from .program import ServerProgram

if TYPE_CHECKING:
    from ..fault import Fault, FaultMix
    from ..world import World

__all__ = ["find_refusal", "list_refused_kinds"]

_REFUSED = (
    *(faults.PowerLoss, faults.DiskLoss, faults.DiskSwap, faults.MemoryLimit, faults.OutOfMemory),
    *(faults.BitRot, faults.DiskFull, faults.FsyncError, faults.LostFsync, faults.MisdirectedWrite),
    *(faults.ReadError, faults.SlowDisk, faults.TruncatedFile, faults.WriteError),
)


def find_refusal(fault: Fault, world: World) -> str | None:
    """Return the reason why a fault must not be injected now, or None."""
    if not isinstance(fault, _REFUSED):
        return None
    # The hosts of a run with real processes have no program here, and are never servers.
    servers = [machine for machine in world.machines.values() if isinstance(getattr(machine, "program", None), ServerProgram)]
    if not servers:
        return None
    targets = world.resolve_several(fault.target, world.strike_action)
    names = [machine.name for machine in targets]
    if isinstance(fault, faults.DiskSwap):
        names.append(fault.other)
    for machine in servers:
        if machine.name in names:
            return f"{machine.name} is a real server, whose disk and memory are not simulated"
    return None


def list_refused_kinds(mix: FaultMix) -> list[str]:
    """Return the kinds of a mix that are never injected into a real server."""
    refused = {kind.kind() for kind in _REFUSED}
    return [name for name in dict.fromkeys(mix.names()) if name in refused]
