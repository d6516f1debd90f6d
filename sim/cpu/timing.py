"""Timing effects on a whole machine: blocking calls, CPU starvation and clock drift."""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..fault_world import FaultMachine
    from ..machine import Machine, MachineWorld

__all__ = ["resume_incarnation", "set_clock_rate", "stall_machine"]


def stall_machine(world: MachineWorld, machine: Machine) -> None:
    """Pause a machine after a slice for the time that it spent blocked or starved of CPU.  Messages to it wait."""
    seconds = machine.clock.unblock() + machine.slow
    if not machine.paused:
        machine.paused = True
        world.schedule_timer(world.now + seconds, machine, partial(resume_incarnation, world.resume, machine, machine.incarnation))


def resume_incarnation[MachineT: FaultMachine](resume: Callable[[MachineT], None], machine: MachineT, incarnation: int) -> None:
    """Resume a machine, unless the incarnation that was paused has died."""
    if machine.incarnation == incarnation and machine.alive:
        resume(machine)


def set_clock_rate(world: MachineWorld, machine: Machine, rate: float) -> None:
    """Change the rate of a machine's clocks and reschedule its wake-up."""
    machine.clock.run_at(rate)
    machine.bound = -inf  # makes the world reschedule the machine after its slice
    if machine.engine is not None and not machine.paused and world.running is not machine:
        world.wake(machine, max(world.now, machine.clock.in_world(machine.engine.next_deadline())))
