"""The fault that pauses a process and resumes it later."""

from collections.abc import Collection
from functools import partial
from typing import ClassVar

from ..base.limits import Hosts
from ..budget import strike_hosts
from ..cpu.timing import resume_incarnation
from ..fault import Fault, FaultMix, FaultOutcome
from .effects import watch_machine
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["Pause", "pauses"]


class Pause(Fault, frozen=True):
    """The process is paused and later resumed (SIGSTOP, a long garbage collection, a suspended virtual machine).

    Messages to it are queued and its clocks keep running.  After resuming it may act on stale state, such as an expired lease.  All safety
    properties must still hold.
    """

    tags: ClassVar[Collection[str]] = ("halt", "delay")
    for_real: ClassVar[bool] = True
    target: str

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Pause for `duration` seconds."""

        def pause(machine: MachineT) -> None:
            end = watch_machine(world, machine, ["delayed"], partial(resume_incarnation, world.resume, machine, machine.incarnation))
            world.pause(machine, world.strike_index)
            world.end_later(self.duration, end)

        machines = world.resolve_several(self.target, world.strike_action)
        return strike_hosts(world, [machine for machine in machines if not machine.paused], pause)


def pauses(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Pause` faults."""
    return Pause.mix().limit(hosts=hosts, longest=longest)
