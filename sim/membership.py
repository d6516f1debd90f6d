"""Who belongs to the system, and which program they run: what changes when a cluster is reconfigured or upgraded.

A scenario's `spares` are machines that are there and do not run until they are added.  What is added is one of the system's hosts from then
on, to faults and to the budget; what is removed counts as impaired to the end, since the others go on without it, and is never begun
again.  A program is told of its peers when it begins, as by a file of configuration that was changed meanwhile: those that run go on with
what they were told.  What else a system needs to be told (a command of its protocol) is said by `Scenario.added` and `Scenario.removed`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, cast

from .targeting import Aim, Target

if TYPE_CHECKING:
    from .scenario import Scenario
    from .world import World

__all__ = ["REMOVED", "SPARE", "Member", "Membership", "Roster"]

SPARE, REMOVED = "spare", "removed"
"""Roles of machines that run no program."""


class Member(Target, Protocol):
    """A machine, as far as belonging goes."""

    def install(self, program: Callable[[Any], Any], version: str) -> None:
        """What it begins next is another version."""
        ...


_Machine = TypeVar("_Machine", bound=Member)


class _World(Protocol[_Machine]):
    machines: dict[str, _Machine]
    system: tuple[str, ...]
    scenario: Scenario | None

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Any) -> int: ...
    def start(self, machine: _Machine) -> None: ...
    def kill(self, machine: _Machine, *, keep: str | None = None, cause: int | None = None) -> str: ...


class Roster(Generic[_Machine]):
    """Adds, removes and upgrades the system hosts of a world, and calls the scenario's hooks for these changes."""

    def __init__(self, world: _World[_Machine]) -> None:
        self.owner = world

    @property
    def members(self) -> tuple[str, ...]:
        """The names of the system hosts that have not been removed."""
        return tuple(name for name in self.owner.system if self.owner.machines[name].role != REMOVED)

    def spare(self, name: str = "") -> _Machine | None:
        """A machine that was not added yet, by name or the first; None if there is none."""
        spares = [machine for machine in self.owner.machines.values() if machine.role == SPARE]
        return next((machine for machine in spares if not name or machine.name == name), None)

    def add(self, machine: _Machine, cause: int | None = None) -> None:
        """A spare machine joins the system."""
        machine.role = "system"
        self.owner.system = (*self.owner.system, machine.name)
        self.owner.incident("add", machine.name, cause)
        self.owner.start(machine)
        if self.owner.scenario is not None:
            self.owner.scenario.added(self._as_world(), machine.name)

    def remove(self, machine: _Machine, cause: int | None = None) -> None:
        """A machine leaves the system for good, disk and all."""
        self.owner.kill(machine, cause=cause)
        machine.role = REMOVED
        self.owner.incident("remove", machine.name, cause)
        if self.owner.scenario is not None:
            self.owner.scenario.removed(self._as_world(), machine.name)

    def install(self, machine: _Machine, version: str) -> None:
        """What a machine begins next is the program of another version of the scenario; of the first for an empty name."""
        scenario = self.owner.scenario
        assert scenario is not None
        programs = scenario.versions[version] if version else {**scenario.hosts, **scenario.spares}
        if machine.name in programs:
            machine.install(programs[machine.name], version)

    def compromise(self, key: str) -> tuple[str, ...]:
        """A key was stolen; the scenario knows who profits."""
        return self.owner.scenario.compromise(self._as_world(), key) if self.owner.scenario is not None else ()

    def notice(self, key: str) -> None:
        """The theft was noticed; the scenario knows what is done about it."""
        if self.owner.scenario is not None:
            self.owner.scenario.notice(self._as_world(), key)

    def _as_world(self) -> World:
        return cast("World", self.owner)


class Membership(Roster[_Machine], Aim[_Machine]):
    """Base class for a world that inherits the methods of `Roster` and `Targeting` instead of holding them.

    `system` names the past and present system hosts.
    """

    def __init__(self) -> None:
        Aim.__init__(self)
        Roster.__init__(self, self)
        self.system: tuple[str, ...] = ()
        self.scenario: Scenario | None = None

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Any) -> int:
        """Record an incident and return its index."""
        raise NotImplementedError

    def start(self, machine: _Machine) -> None:
        """Start a machine's program for the first time."""
        raise NotImplementedError

    def kill(self, machine: _Machine, *, keep: str | None = None, cause: int | None = None) -> str:
        """Kill a host."""
        raise NotImplementedError
