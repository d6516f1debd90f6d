"""Play a schedule so that no more hosts lose their memory between two recoveries than the scenario tolerates.

Such a run owes recovery.  A schedule does not show which hosts will crash, because of roles, boundaries and rolling restarts.  So each
crash is intercepted as it happens.  Up to the first change, the run is the same as the original one.

A plan may instead keep the crashes up to some time, and then pause the other hosts.  `experiment.py` says what that shows.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from ..fault import Fault
from ..faults import GracefulStop, OutOfMemory, RollingRestart
from ..faults.shutdown import GRACE, restart_gracefully
from ..machine import Machine
from ..schedule import Action, Inject, Schedule
from ..world import World
from .caller import Caller, Probe

__all__ = ["Plan", "Spacer", "only_crashes"]


class Plan(NamedTuple):
    """The changes to a run.

    Attributes:
        schedule: The schedule, without triggers or rules.
        limit: The number of hosts that may crash between two recoveries.
        spared: The hosts that never crash.
        breaks: The times of the schedule at which a recovery is inserted.
        waits: The virtual seconds of the parts of each recovery.  Without any, a crash beyond the limit is left out.
        traffic: The calls before each part, because a host may catch up only when it is used.
        downtimes: The virtual seconds for which each host stays down after a postponed crash.
        pauses: The times of the schedule at which the hosts that have not crashed are paused, and the virtual seconds of each pause.
            No host crashes after the first one.
    """

    schedule: Schedule
    limit: int
    spared: Sequence[str] = ()
    breaks: Sequence[float] = ()
    waits: Sequence[float] = ()
    traffic: Sequence[Probe] = ()
    downtimes: Mapping[str, float] = {}
    pauses: Sequence[tuple[float, float]] = ()


class _Postponed(NamedTuple):
    machine: Machine
    program: Callable[..., object]
    version: str
    crash: Callable[[], object]


def only_crashes(fault: Fault) -> bool:
    """Return True if a fault does nothing else to the hosts that it stops, such as replacing their disks."""
    return "crash" in fault.tagged() or isinstance(fault, RollingRestart | OutOfMemory)


class Spacer:
    """Plays one plan in a new run.  `end_faults` ends the run's active faults, and restarts its dead hosts.

    Attributes:
        delay: The virtual seconds that have been inserted.
        is_hurried: Whether a limit on work has cut a recovery short.
    """

    def __init__(self, plan: Plan, caller: Caller, end_faults: Callable[[], None]) -> None:
        self._plan = plan
        self._caller = caller
        self._world = caller.world
        self._end_faults = end_faults
        self._breaks = list(plan.breaks)
        self._pauses = list(plan.pauses)
        self._has_paused = False
        self._crashed: set[str] = set()
        self._postponed: list[_Postponed] = []
        self._is_recovering = False
        self._is_over_limit = False
        self.delay = 0.0
        self.is_hurried = False
        caller.reserve_unique(plan.schedule.actions)
        caller.world.intercept_crashes(self._kill, self._terminate)

    @property
    def is_tolerated(self) -> bool:
        """True if the run has kept to the limit, and has left no deployment half done."""
        return not self._is_over_limit and not any(each.version for each in self._postponed)

    def play(self, apply: Callable[[Action], None]) -> None:
        """Apply the actions, with the recoveries between them."""
        for action in self._plan.schedule.actions:
            while self._breaks and self._breaks[0] <= action.at:
                self._take_break()
            while self._pauses and self._pauses[0][0] < action.at:  # a crash at the same time comes first
                self._pause_survivors()
            apply(replace(action, at=max(action.at + self.delay, self._world.now)))
        while self._breaks:
            self._take_break()
        while self._pauses:
            self._pause_survivors()

    def finish(self) -> None:
        """Make the crashes that are still postponed.  Ending a rolling restart can add some."""
        if self._plan.waits:
            self._end_faults()
            if self._postponed:
                self._catch_up()

    def _take_break(self) -> None:
        time = self._breaks.pop(0)
        self._world.run_to(time + self.delay)
        # A needless break would only move the run further from the original.
        if self._crashed:
            self._catch_up()
        self.delay = self._world.now - time

    def _pause_survivors(self) -> None:
        world = self._world
        time, seconds = self._pauses.pop(0)
        world.run_to(time + self.delay, last=True)
        self._has_paused = True
        others = [machine for name, machine in world.machines.items() if name not in self._crashed and name not in world.clients]
        survivors = [machine for machine in others if machine.alive and not machine.paused]  # a fault ends its own pause
        for machine in survivors:
            world.pause(machine)
        self.is_hurried |= not self._caller.wait(seconds)
        for machine in survivors:
            world.resume(machine)
        self.delay = world.now - time

    def _catch_up(self) -> None:
        """Let the system recover, and again after each postponed crash.  Armed faults wait for the schedule's own calls."""
        machines = self._world.machines.values()
        armed = [dict(machine.armed) for machine in machines]
        for machine in machines:
            machine.armed.clear()
        self._recover()
        while self._postponed and not self.is_hurried:
            machine, program, version, crash = self._postponed.pop(0)
            if machine.alive and self._admits(machine):
                # The crash may have been a step of a deployment.
                machine.install(program, version)
                crash()
                self._caller.wait(self._plan.downtimes.get(machine.name, 0.0))
                self._recover()
        for machine, faults in zip(machines, armed, strict=True):
            machine.armed.update(faults)

    def _recover(self) -> None:
        if self.is_hurried:
            return
        self._is_recovering = True
        self._end_faults()
        for seconds in self._plan.waits:
            for probe in self._plan.traffic:
                self._caller.call(probe)
            self.is_hurried |= not self._caller.wait(seconds)
        self._is_recovering = False
        self._crashed.difference_update(self._world.membership.members)  # a removed host never recovers

    def _admits(self, machine: Machine) -> bool:
        """Return True if a host may crash now, and count it."""
        # `tolerates` does not count clients, outsiders or jobs.
        if machine.name not in self._world.membership.services:
            return True
        if self._is_recovering or self._has_paused or machine.name in self._plan.spared:
            return False
        if len(self._crashed | {machine.name}) > self._plan.limit:
            return False
        self._crashed.add(machine.name)
        return True

    def _kill(self, machine: Machine, *, keep: str | None = None, cause: int | None = None) -> str:
        kill = partial(World.kill, self._world, machine, keep=keep, cause=cause)
        # A kill that ends a shutdown was counted at its SIGTERM.
        if machine.stopping is not None or self._admits(machine):
            return kill()
        fault = self._world.striking
        # Such a fault goes on to change the host, which must be dead by then.
        if isinstance(fault, Fault) and not only_crashes(fault):
            self._is_over_limit = True
            return kill()
        self._postponed.append(_Postponed(machine, machine.program, machine.version, kill))
        return ""

    def _terminate(self, machine: Machine, cause: int | None = None) -> None:
        if self._admits(machine):
            World.terminate(self._world, machine, cause)
            return
        machine.stopping = None
        faults = [action.fault for action in self._plan.schedule.actions if isinstance(action, Inject)]
        grace = max((fault.grace for fault in faults if isinstance(fault, GracefulStop | RollingRestart)), default=GRACE)
        stop = partial(restart_gracefully, self._world, machine, grace, 0.0, 0, cause)
        self._postponed.append(_Postponed(machine, machine.program, machine.version, stop))
