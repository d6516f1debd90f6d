"""Actions for scripted runs: a partition of chosen hosts, and the actions that end a fault before its time.

Generators give each fault a duration instead.  A script does not know in advance when it will end a fault, so it records the end as an
action of its own.  Like any fault, these do nothing if they do not apply, so every subset of a schedule stays valid.
"""

from collections.abc import Collection
from typing import ClassVar

from ..fault import Fault, FaultOutcome
from .partition import cut_off
lazy from ..fault_world import FaultMachine, FaultWorld
lazy from ..world import World

__all__ = ["Heal", "NoticeTheft", "Restart", "Resume", "Split"]


class Split(Fault, frozen=True):
    """The network splits in two: `hosts` reach each other and all clients, but no other host of the system."""

    for_real: ClassVar[bool] = True
    tags: ClassVar[Collection[str]] = ("cut",)
    hosts: tuple[str, ...]

    def describe(self) -> str:
        """Return for example `split n1 n2`."""
        return f"{self.kind()} {' '.join(self.hosts)}"

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Cut the links for `duration` seconds."""
        return cut_off(world, [name for name in self.hosts if name in world.system], self.duration)


class Restart(Fault, frozen=True):
    """A host that is down starts again now, with the files that its disk kept."""

    target: str

    def strike(self, world: World) -> FaultOutcome:
        """End the crashes of this host alone, and start it."""
        machine = world.machines.get(self.target)
        if machine is None or machine.alive:
            return FaultOutcome("nothing")
        world.end_early(lambda fault, hosts: "crash" in fault.tagged() and hosts == (self.target,))
        world.restart(machine, world.strike_index)  # it may have crashed together with others, or by itself
        return FaultOutcome("struck", (self.target,)) if machine.alive else FaultOutcome("nothing")


class Resume(Fault, frozen=True):
    """A paused host continues now (SIGCONT)."""

    target: str

    def strike(self, world: World) -> FaultOutcome:
        """End the pauses of this host alone, and resume it."""
        machine = world.machines.get(self.target)
        if machine is None or not machine.paused:
            return FaultOutcome("nothing")
        world.end_early(lambda fault, hosts: fault.kind() == "pause" and hosts == (self.target,))
        if machine.paused and not world.stopped:
            world.resume(machine, world.strike_index)
        return FaultOutcome("struck", (self.target,))


class Heal(Fault, frozen=True):
    """Every partition ends now."""

    def strike(self, world: World) -> FaultOutcome:
        """End all faults that are tagged `cut`."""
        hosts = world.end_early(lambda fault, _hosts: "cut" in fault.tagged())
        return FaultOutcome("struck", hosts) if hosts else FaultOutcome("nothing")


class NoticeTheft(Fault, frozen=True):
    """The theft of a key is noticed now, so the scenario's `notice` method can revoke it."""

    issuer: str

    def strike(self, world: World) -> FaultOutcome:
        """End the thefts of this key."""
        hosts = world.end_early(lambda fault, _hosts: "theft" in fault.tagged() and getattr(fault, "issuer", None) == self.issuer)
        return FaultOutcome("struck", hosts) if hosts else FaultOutcome("nothing")
