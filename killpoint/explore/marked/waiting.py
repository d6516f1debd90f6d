"""Run the world of a marked test until the test returns, or report why it does not.

Without servers, a test is stuck when no event is left.  The timers of servers never end, so silence stands in for that.
"""

from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING

from ...sim.engines import Wait
from ...sim.workload.stuck import CycleWatch, report_busy, report_stuck
from .overlap import runs_loop, select_program_frames

if TYPE_CHECKING:
    from ...sim.machine import Machine
    from ...sim.world import World

__all__ = ["wait_for_return"]

MAX_WAKE_UPS = 50_000
"""The number of distinct instants at which a test may run.  It bounds a test that polls for ever."""

MAX_INSTANTS = 100_000
"""The same for a test and its servers together.  An idle Redis runs ten times in a second."""

SILENCE = 300.0
"""The virtual seconds after which a test hangs, if only a server could wake it."""

_CHECK_EVERY = 200
_SILENT = f"No server has answered for {SILENCE:g} virtual seconds.  If one may take longer, give that wait a timeout."


def wait_for_return(world: World, machine: Machine) -> None:
    """Process events until the host of a test has ended, or the run has stopped."""
    servers = [other for other in world.machines.values() if other is not machine]
    cycles = CycleWatch(machine)
    wake_ups = 0
    woken_at = sent_at = world.now
    for count in range(1, MAX_INSTANTS + 1):
        if world.stopped or machine.engine is None:
            return
        if not world.heap:
            report_stuck(machine, *servers)
            return
        if servers and world.now - woken_at >= SILENCE and machine.engine.next_deadline() == inf:
            report_stuck(machine, *servers, advice=_SILENT)
            return
        if count % _CHECK_EVERY == 0:
            if cycles.check():
                return
            if servers and world.now - sent_at >= SILENCE and _only_polls(machine.engine.list_waits()):
                report_stuck(machine, *servers, advice=_SILENT)
                return
        if wake_ups == MAX_WAKE_UPS:
            report_busy(machine, f"it has woken up {MAX_WAKE_UPS:,} times, which is the limit for one run of a test")
            return
        slices, sends = machine.slices, machine.sends
        world.run_to(max(world.now, world.heap[0][0]), last=True)
        if machine.slices != slices or not servers:
            wake_ups, woken_at = wake_ups + 1, world.now
        if machine.sends != sends:
            sent_at = world.now
    if machine.alive and not world.stopped:
        report_busy(machine, f"it and its servers have woken up {MAX_INSTANTS:,} times, which is the limit for one run of a test")


def _only_polls(waits: Sequence[Wait]) -> bool:
    """Return True if all timers belong to psycopg, which wakes ten times a second while it waits for a reply."""
    has_query = False
    for wait in waits:
        frames = select_program_frames(wait.frames)
        if not frames:
            continue
        module, function = frames[-1].f_globals.get("__name__", ""), frames[-1].f_code.co_name
        if module.startswith("psycopg.") and function.startswith("wait"):
            has_query = True
        elif wait.is_timed and not runs_loop(wait.frames):
            return False
    return has_query
