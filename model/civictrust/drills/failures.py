"""Faults that only CivicTrust's drills inject."""

from typing import ClassVar

from ....sim.fault import Fault, FaultOutcome
lazy from ....sim.fault_world import FaultMachine, FaultWorld

__all__ = ["MalformedInput", "ToldAgain"]


class MalformedInput(Fault, frozen=True):
    """Marks the moment at which clients start to send malformed requests.

    The requests themselves are `malformed` calls in the same schedule.  All properties must still hold.
    """

    for_real: ClassVar[bool] = True

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:  # noqa: ARG002  # the interface of faults
        """Report the fault as injected without changing anything."""
        return FaultOutcome("struck")


class ToldAgain(Fault, frozen=True):
    """Notifies an interrupted operator of a stolen key again, so that the runbook restarts from its first step.

    Every step is idempotent, so all properties must still hold.
    """

    for_real: ClassVar[bool] = True
    issuer: str

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Notify the operator again."""
        world.membership.notice(self.issuer)
        return FaultOutcome("struck")
