"""Changes to the set of system hosts and to the programs that they run.

A scenario's `spares` are machines that do not run until a fault adds them.  An added spare counts as a system host for faults and for the
budget.  A removed host never restarts and counts as impaired for the rest of the run.

A program learns its peers when it starts, as if from a configuration file.  Running programs keep their old list.  A scenario that must
announce a change through its own protocol does so in `Scenario.added` and `Scenario.removed`.

A **job** is a host that a version names and whose program returns, such as a migration.  It is not part of any quorum.  A **new service**
looks like a job at first, because its program in `hosts` is a placeholder that returns.  But the version's program keeps serving.
"""

from collections.abc import Callable, Collection, Mapping
from functools import cached_property
from typing import Any, Protocol

from ..base.user_errors import AuthorError
from .targeting import Aim, Target

__all__ = ["REMOVED", "SPARE", "Hooks", "Member", "Membership", "Roster"]

SPARE, REMOVED = "spare", "removed"
"""Roles of machines that run no program."""


class Hooks(Protocol):
    """The members of `Scenario` that a world uses.  `Scenario` documents them."""

    hosts: Mapping[str, Callable[[Any], object]]
    spares: Mapping[str, Callable[[Any], object]]
    versions: Mapping[str, Mapping[str, Callable[[Any], object]]]

    def added(self, world: Any, host: str) -> None: ...  # noqa: D102
    def removed(self, world: Any, host: str) -> None: ...  # noqa: D102
    def compromise(self, world: Any, key: str) -> tuple[str, ...]: ...  # noqa: D102
    def notice(self, world: Any, key: str) -> None: ...  # noqa: D102


class Member(Target, Protocol):
    """The attributes of a machine that membership changes need."""

    def install(self, program: Callable[[Any], Any], version: str) -> None:
        """Set the program that the next incarnation runs."""
        ...


class _World[Machine: Member](Protocol):
    machines: dict[str, Machine]
    system: tuple[str, ...]
    scenario: Hooks | None

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Any) -> int: ...
    def start(self, machine: Machine) -> None: ...
    def kill(self, machine: Machine, *, keep: str | None = None, cause: int | None = None) -> str: ...


class JobGuess(Protocol):
    """The guess of `session/guessed_jobs.py`.  `services` are the hosts that counted as jobs until their new programs kept serving."""

    services: set[str]

    def accept_server(self, machine: Any) -> bool: ...
    def accept_stalled(self, machine: Any, seconds: float) -> bool: ...


class Roster[Machine: Member]:
    """Adds, removes and upgrades the system hosts of a world, and calls the scenario's hooks for these changes."""

    def __init__(self, world: _World[Machine]) -> None:
        self.owner = world
        self.jobs: frozenset[str] = frozenset()
        self.deploying = ""
        """The host whose turn it is in a release with jobs, or "" if no such release is under way."""
        self.guess: JobGuess | None = None
        """Replaces the declaration of jobs when an older file is replayed."""
        self._has_declared_jobs = False
        self._list_returned: Callable[[Any], Collection[str]] = lambda _world: ()

    def expect_jobs(self, jobs: Collection[str] | None, list_returned: Callable[[Any], Collection[str]]) -> None:
        """Set the jobs as in `Schedule.jobs`, and the function that finds the returned hosts of a world."""
        self.jobs = frozenset(jobs or ())
        self._has_declared_jobs = jobs is not None
        self._list_returned = list_returned

    def list_returned(self) -> Collection[str]:
        """Return the hosts whose programs have ended with success, unasked.  Cost: one pass over the history."""
        return self._list_returned(self.owner)

    def find_jobs(self, version: str) -> frozenset[str]:
        """Return the jobs of a version.  Raise AuthorError if one of its hosts has returned, and the jobs are not declared."""
        if not version or self.owner.scenario is None:
            return frozenset()
        named = frozenset(self.owner.scenario.versions[version])
        if self._has_declared_jobs:
            return self.jobs & named
        returned = named.intersection(self.list_returned())
        if self.guess is not None:
            self.jobs |= returned - self.guess.services
        elif returned:
            raise AuthorError(
                f"version {version!r} replaces a program that has returned, on {', '.join(sorted(returned))}.  If that is a job, add "
                f"`release_jobs = {sorted(returned)}` to the scenario.  If it is the placeholder of a new service, keep it running"
            )
        return self.jobs & named

    def is_started_by_release(self, name: str) -> bool:
        """Return True if a release has started a job, so that a script's restart has nothing left to do."""
        return name == self.deploying and name in self.jobs and self.owner.machines[name].alive

    @property
    def services(self) -> tuple[str, ...]:
        """The names of the past and present system hosts, except the jobs."""
        return tuple(name for name in self.owner.system if name not in self.jobs)

    @cached_property
    def members(self) -> tuple[str, ...]:
        """The names of the system hosts that have not been removed."""
        return tuple(name for name in self.owner.system if self.owner.machines[name].role != REMOVED)

    def note_change(self) -> None:
        """Recompute `members` at its next use, because a host was added or removed."""
        vars(self).pop("members", None)

    def spare(self, name: str = "") -> Machine | None:
        """Return the unused spare called `name`, or the first unused spare if `name` is empty.  Return None if there is none."""
        spares = [machine for machine in self.owner.machines.values() if machine.role == SPARE]
        return next((machine for machine in spares if not name or machine.name == name), None)

    def add(self, machine: Machine, cause: int | None = None) -> None:
        """Add a spare machine to the system and start it."""
        machine.role = "system"
        self.owner.system = (*self.owner.system, machine.name)
        self.note_change()
        self.owner.incident("add", machine.name, cause)
        self.owner.start(machine)
        if self.owner.scenario is not None:
            self.owner.scenario.added(self.owner, machine.name)

    def remove(self, machine: Machine, cause: int | None = None) -> None:
        """Kill a machine and remove it from the system permanently."""
        self.owner.kill(machine, cause=cause)
        machine.role = REMOVED
        self.note_change()
        self.owner.incident("remove", machine.name, cause)
        if self.owner.scenario is not None:
            self.owner.scenario.removed(self.owner, machine.name)

    def install(self, machine: Machine, version: str) -> None:
        """Select the scenario version that a machine runs at its next start.  An empty `version` selects the original program."""
        scenario = self.owner.scenario
        assert scenario is not None
        programs = scenario.versions[version] if version else {**scenario.hosts, **scenario.spares}
        if machine.name in programs:
            machine.install(programs[machine.name], version)

    def compromise(self, key: str) -> tuple[str, ...]:
        """Call `Scenario.compromise` for a stolen key and return the affected hosts."""
        return self.owner.scenario.compromise(self.owner, key) if self.owner.scenario is not None else ()

    def notice(self, key: str) -> None:
        """Call `Scenario.notice` to report that the theft of a key was detected."""
        if self.owner.scenario is not None:
            self.owner.scenario.notice(self.owner, key)


class Membership[Machine: Member](Roster[Machine], Aim[Machine]):
    """Base class for a world that inherits the methods of `Roster` and `Targeting` instead of holding them.

    `system` names the past and present system hosts.
    """

    def __init__(self) -> None:
        Aim.__init__(self)
        Roster.__init__(self, self)
        self.system: tuple[str, ...] = ()
        self.scenario: Hooks | None = None

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Any) -> int:
        """Record an incident and return its index."""
        raise NotImplementedError

    def start(self, machine: Machine) -> None:
        """Start a machine's program for the first time."""
        raise NotImplementedError

    def kill(self, machine: Machine, *, keep: str | None = None, cause: int | None = None) -> str:
        """Kill a host."""
        raise NotImplementedError
