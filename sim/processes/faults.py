"""The faults that cannot apply to a process host, because it uses real files and real memory."""

from typing import TYPE_CHECKING

from .. import faults
from ..disk import CAPACITY
from .instance import Instance
from .program import ProcessProgram

if TYPE_CHECKING:
    from ..fault import Fault, FaultMix
    from ..world import World

__all__ = ["find_refusal", "list_refused_kinds"]

_REFUSED = (
    *(faults.DiskLoss, faults.DiskSwap, faults.MemoryLimit, faults.OutOfMemory),
    *(faults.DiskFull, faults.FsyncError, faults.LostFsync, faults.MisdirectedWrite, faults.ReadError, faults.WriteError),
)


def find_refusal(fault: Fault, world: World) -> str | None:
    """Return the reason why a fault must not be injected now, or None."""
    if not isinstance(fault, (*_REFUSED, faults.PowerLoss)):
        return None
    hosts = [machine for machine in world.machines.values() if isinstance(machine.program, ProcessProgram)]
    if not hosts:
        return None
    names = [machine.name for machine in world.resolve_several(fault.target, world.strike_action)]
    if isinstance(fault, faults.DiskSwap):
        names.append(fault.other)
    for machine in hosts:
        if machine.name not in names:
            continue
        if not isinstance(fault, faults.PowerLoss):  # the text is part of the digest
            return f"{machine.name} has real processes, whose disk and memory are not simulated"
        if not isinstance(machine.instance, Instance):
            continue
        if machine.instance.shadow is not None and machine.instance.shadow.oversized:
            return f"{machine.name} has had a file of more than {CAPACITY >> 20} MiB, whose syncs are not modelled"
        if machine.instance.unmodelled_sync:
            return f"{machine.name} has synced with {machine.instance.unmodelled_sync}, which is not modelled, so the loss could be false"
    return None


def list_refused_kinds(mix: FaultMix) -> list[str]:
    """Return the kinds of a mix that are never injected into a process host."""
    refused = {kind.kind() for kind in _REFUSED}
    return [name for name in dict.fromkeys(mix.names()) if name in refused]
