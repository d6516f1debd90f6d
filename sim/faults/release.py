"""A deployment that runs jobs, such as a migration.

Its steps wait for each other: a job may rely on the hosts before it, and the hosts after it may rely on the job.
So the steps are timers and not ends of a fault, which the recovery phase would call all at once.
"""

from collections.abc import Generator, Iterator
from functools import partial

from ..injecting.membership import REMOVED
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["POLL_SECONDS", "run_job", "run_steps"]

POLL_SECONDS = 0.05
"""The time between two looks at a host that a release waits for."""


def run_steps[MachineT: FaultMachine](world: FaultWorld[MachineT], steps: Iterator[float]) -> None:
    """Run a release, which yields the seconds to wait after each of its steps."""
    seconds = next(steps, None)
    if seconds is None:
        world.membership.deploying = ""
        return
    resume = world.fault_ends.track(world, partial(run_steps, world, steps))
    world.schedule_timer(world.now + seconds, world.machines[world.membership.deploying], resume)


def run_job[MachineT: FaultMachine](
    world: FaultWorld[MachineT], machine: MachineT, version: str, cause: int | None
) -> Generator[float, None, bool]:
    """Run a version's job after its previous run, and wait for its success.  Return False if the host is removed first."""
    yield from _await_success(world, machine)
    world.membership.install(machine, version)
    world.restart(machine, cause)
    yield from _await_success(world, machine)
    return machine.role != REMOVED


def _await_success[MachineT: FaultMachine](world: FaultWorld[MachineT], machine: MachineT) -> Iterator[float]:
    """Wait until a job returns.

    After any other end, its fault, its restart policy or the recovery phase starts it again.
    """
    roster = world.membership
    examined = 0
    while machine.role != REMOVED and machine.name in roster.jobs:
        if roster.guess is not None and roster.guess.accept_server(machine):
            return
        has_ended = not machine.alive and not machine.coming_up
        if has_ended and machine.incarnation != examined:  # the test below reads the whole history
            examined = machine.incarnation
            if machine.name in roster.list_returned():
                return
        yield POLL_SECONDS
