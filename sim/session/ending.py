"""The plan for the end of a run: the steps of its recovery phase, and the properties that it owes.

Simulated and real runs wait and call in different ways.  Both take their decisions from here, so that their verdicts agree.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from ...properties.invariants.safety import add_no_crash
from ...properties.verdict import Property
from ..budget import impaired
from ..fault_world import FaultMachine, FaultWorld
from ..scenario import OperationSpec, Scenario
from ..scenario.keys import list_read_back
from ..scenario.models import bind_models
from ..schedule import QUORUM_SAFE, Inject, Schedule, follows_read_back

__all__ = ["LINGER", "choose_late_properties", "choose_properties", "has_survived", "list_failovers", "revive_hosts", "take_steps"]

LINGER = 1.0
"""The virtual seconds between the last action and the recovery phase.

Without them, the last fault would end as it begins, and an armed fault would never reach its boundary.  Schedules do not store this
number, so changing it would change the run of every saved schedule.
"""


class Steps[Result](Protocol):
    """The steps of a recovery phase.  A simulated run performs each at once, and a real run returns an awaitable."""

    def is_stopped(self) -> bool:
        """Return True if the run has ended early."""

    def mark_start(self) -> Result:
        """Record in the history that the phase begins now."""

    def recover(self, *, is_last: bool) -> Result:
        """End all faults, restart the dead hosts, and give the system its time."""

    def await_programs(self) -> Result:
        """Wait for the programs that are to return."""

    def read_keys(self, *, is_last: bool) -> Result:
        """Read the written keys back."""

    def strike(self, number: int, seconds: float) -> Result:
        """Inject the waiting fault at a position of the schedule, and let time pass."""

    def read_final_state(self) -> Result:
        """Call the final operations."""


def take_steps[Result](steps: Steps[Result], scenario: Scenario, header: Schedule, failovers: Mapping[int, Inject]) -> Iterator[Result]:
    """Call the steps of the recovery phase in order, and yield the result of each."""
    for number, action in failovers.items():
        yield steps.recover(is_last=False)
        yield steps.read_keys(is_last=False)
        if not steps.is_stopped():
            yield steps.strike(number, action.fault.duration or LINGER)
        if steps.is_stopped():
            return
    yield steps.mark_start()
    yield steps.recover(is_last=True)
    if header.until_return and scenario.run_for is None:
        yield steps.await_programs()
    yield steps.read_keys(is_last=True)
    yield steps.read_final_state()


def list_failovers(waiting: Mapping[int, Inject], operations: Mapping[str, OperationSpec]) -> dict[int, Inject]:
    """Return the faults that wait for a read-back by their positions, if the scenario has a read-back."""
    failovers = {number: action for number, action in waiting.items() if follows_read_back(action)}
    if failovers and list_read_back(operations):
        return failovers
    return {}


def revive_hosts[MachineT: FaultMachine](world: FaultWorld[MachineT], finished: Container[str]) -> None:
    """Resume the paused hosts, and restart the dead ones whose programs have not finished."""
    jobs = world.membership.jobs
    for machine in list(world.machines.values()):  # a resumed host may reach the injection point of a twin
        world.resume(machine)
        if machine.name in jobs and machine.name in world.membership.list_returned():
            continue
        if machine.name not in finished:
            world.restart(machine)


def has_survived[MachineT: FaultMachine](world: FaultWorld[MachineT], scenario: Scenario, booting: Iterable[str] = ()) -> bool:
    """Return True if the system tolerates the damage that remains after all faults have ended.  `booting` hosts count as healthy."""
    return len(impaired(world).difference(booting)) <= scenario._kp_count_tolerated(world.membership.jobs)


def choose_properties(scenario: Scenario | type[Scenario], budget: str) -> list[Property]:
    """Return the properties to check from the start.  Only a quorum-safe run is known in advance to owe liveness."""
    properties = add_no_crash(bind_models(scenario.properties, scenario))
    if budget == QUORUM_SAFE:
        properties += scenario.liveness
    return properties


def choose_late_properties(scenario: Scenario, budget: str, *, survived: bool) -> Sequence[Property]:
    """Return the further properties that a run turns out to owe once its faults have ended."""
    if budget != QUORUM_SAFE and scenario.survives_outages and survived:
        return scenario.liveness
    return ()
