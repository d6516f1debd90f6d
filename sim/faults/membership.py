"""Planned configuration changes: adding hosts, removing hosts and rolling restarts.

They are modelled as faults because they can break a running system just as accidents can.
"""

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from itertools import dropwhile
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts
from ..budget import affords
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, log_uniform, target_of
from .parameters import check_not_negative, check_positive
from .release import POLL_SECONDS, run_job, run_steps
from .shutdown import GRACE, restart_gracefully
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["AddHost", "RemoveHost", "RollingRestart", "additions", "reconfigurations", "removals", "rolling_restarts"]

TRIES = 10
"""How often a rolling restart checks whether the budget allows killing a host, before it skips that host."""


class AddHost(Fault, frozen=True):
    """A spare machine starts and joins the system permanently.

    `spare` names the machine, by default the first unused one in `Scenario.spares`.  Hosts that start later have it among their peers.
    `Scenario.added` can inform the running hosts.  All safety properties must still hold.  `duration` is ignored.
    """

    _kp_length_field: ClassVar[str | None] = None
    spare: str = ""
    for_real: ClassVar[bool] = True

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw the next unused spare or, half of the time, any one of several."""
        if len(cast.spares) > 1 and random.random() < 0.5:
            return cls(spare=random.choice(cast.spares))
        return cls()

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Add the spare and start it."""
        machine = world.membership.spare(self.spare)
        if machine is None:
            return FaultOutcome("nothing")
        world.membership.add(machine, world.strike_index)
        return FaultOutcome("struck", (machine.name,))


class RemoveHost(Fault, frozen=True):
    """A host and its disk are removed permanently (a decommissioned machine).

    The host counts as impaired for the rest of the run.  Acknowledged data must survive on the other hosts.  `duration` is ignored.

    The kill closes its connections, and then nothing answers at its address.  With `silent=False`, and in a real run, its kernel still
    refuses connections.  A schedule file without `silent` means False.
    """

    _kp_length_field: ClassVar[str | None] = None
    target: str
    silent: bool = True
    for_real: ClassVar[bool] = True
    if_not_stored: ClassVar[Mapping[str, object]] = {"silent": False}

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target."""
        return cls(target=target_of(random, cast))

    def describe(self) -> str:
        """Return a description such as `remove-host n1`."""
        return f"{self.kind()} {self.target}"

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Remove the target, unless it is the last host or the budget forbids it."""
        machine = world.resolve(self.target)
        if machine is None or machine.name not in world.membership.members or len(world.membership.members) == 1:
            return FaultOutcome("nothing")
        if not affords(world, [machine.name]):
            return FaultOutcome("over-budget")
        world.membership.remove(machine, world.strike_index)
        if self.silent:
            machine.disconnect()
        return FaultOutcome("struck", (machine.name,))


class RollingRestart(Fault, frozen=True):
    """The hosts restart one after another, `gap` seconds apart, and each is down for `downtime` seconds (a deployment).

    Each host gets SIGTERM, and SIGKILL after `grace` seconds, as in a graceful stop.  With a `grace` of 0 it is killed without warning.  A
    schedule file without `grace` means 0.

    If `version` names an entry of `Scenario.versions`, the hosts restart with its programs.  Two versions then run side by side for a
    while, and the new one reads the old one's files.  A nonzero `duration` starts a rollback after that many seconds.  All properties must
    still hold, including progress.  Restarts that remain when the recovery phase starts happen at once.

    A host in the scenario's `release_jobs` is a job, such as a migration.  It runs at its turn, and the later hosts and the recovery
    phase wait for its success.  A rollback runs no job.
    """

    tags: ClassVar[Collection[str]] = ("restart",)
    _kp_length_field: ClassVar[str | None] = "downtime"
    version: str = ""
    gap: float = 0.5
    downtime: float = 0.1
    grace: float = GRACE
    for_real: ClassVar[bool] = True
    if_not_stored: ClassVar[Mapping[str, object]] = {"grace": 0.0}

    def __post_init__(self) -> None:
        check_positive("gap", self.gap)
        check_positive("downtime", self.downtime)
        check_not_negative("grace", self.grace)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a version, a gap of 50 ms to 1 s and a downtime.  Half of the faults roll back."""
        version = random.choice(("", *cast.versions)) if cast.versions else ""
        gap = log_uniform(random, 0.05, 1.0, 3)
        back = duration_of(random, least=0.5, most=3.0) if random.random() < 0.5 else 0.0
        return cls(version=version, gap=gap, downtime=duration_of(random, most=0.3), duration=back)

    def describe(self) -> str:
        """Return a description such as `rolling-restart v2 0.5 0.1, SIGKILL after 10 s`."""
        text = " ".join(filter(None, [self.kind(), self.version, str(self.gap), str(self.downtime)]))
        if self.grace:
            text += f", SIGKILL after {self.grace:g} s"
        return text

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Schedule the restart of each host, and the rollback if there is one."""
        if self.version and (world.scenario is None or self.version not in world.scenario.versions):
            return FaultOutcome("nothing", detail=f"there is no version {self.version}")
        hosts = world.membership.members
        jobs = world.membership.find_jobs(self.version)
        if world.membership.deploying:
            return FaultOutcome("nothing", detail="another release is under way")
        cause, action = world.strike_index, world.strike_action
        world.fault_ends.mark_ineffective(action)  # until it stops a host or runs a job
        if jobs:
            run_steps(world, self._kp_release(world, jobs, cause, action))
        else:
            if world.tolerates == 0:
                world.fault_ends.mark_held_back(action)
            self._kp_roll(world, self.version, world.now, cause, action)
            if self.duration:
                self._kp_roll(world, "", world.now + self.duration, cause, action)
        return FaultOutcome("struck", hosts, self.version)

    def _kp_release[MachineT: FaultMachine](
        self, world: FaultWorld[MachineT], jobs: Collection[str], cause: int | None, action: int
    ) -> Iterator[float]:
        """Run the jobs and restart the other hosts, strictly in order.  Stop at a host that cannot have its turn."""
        roster, rollback = world.membership, world.now + self.duration
        for name in world.system:
            machine = world.machines[name]
            roster.deploying = name
            yield 0.0  # the fault may have been injected in the middle of a host's slice
            if name in jobs:
                world.fault_ends.mark_effective(action)
                if not (yield from run_job(world, machine, self.version, cause)):
                    break
                yield self.gap
            elif name not in roster.jobs:
                for _ in range(TRIES):
                    if not affords(world, [name]):
                        yield self.gap
                if not affords(world, [name]):
                    if world.tolerates == 0 and self._kp_has_programs_from(world, name):
                        world.fault_ends.mark_held_back(action)
                    break
                self._kp_restart(world, name, self.version, cause, action)
                while machine.stopping is not None:
                    yield POLL_SECONDS
                yield self.downtime + self.gap
                while machine.coming_up:
                    yield POLL_SECONDS
        if self.duration:
            self._kp_roll(world, "", max(rollback, world.now), cause, action)

    def _kp_has_programs_from[MachineT: FaultMachine](self, world: FaultWorld[MachineT], name: str) -> bool:
        """Return True if the version has a program for this host or a later one."""
        assert world.scenario is not None
        remaining = dropwhile(lambda host: host != name, world.system)
        return any(host in world.scenario.versions[self.version] for host in remaining)

    def _kp_roll[MachineT: FaultMachine](
        self, world: FaultWorld[MachineT], version: str, start: float, cause: int | None, action: int
    ) -> None:
        hosts = [name for name in world.membership.members if name not in world.membership.jobs]
        for place, name in enumerate(hosts):
            restart = partial(self._kp_restart, world, name, version, cause, action)
            world.schedule_end(start + place * self.gap, action, restart)

    def _kp_restart[MachineT: FaultMachine](
        self, world: FaultWorld[MachineT], name: str, version: str, cause: int | None, action: int, tries: int = TRIES
    ) -> None:
        """Install `version` on one host, and restart the host when the budget allows.  A host that is down gets the version at its next
        start.
        """
        machine = world.machines[name]
        if name not in world.membership.members:
            return
        if world.scenario is not None:
            world.membership.install(machine, version)
        if not machine.alive or machine.stopping is not None:
            return
        if affords(world, [name]):
            world.fault_ends.mark_effective(action)
            if self.grace:
                restart_gracefully(world, machine, self.grace, self.downtime, action, cause)
            else:
                world.kill(machine, cause=cause)
                world.schedule_end(world.now + self.downtime, action, lambda: world.restart(machine))
            return
        # The previous host may still be down.  Wait for it, as an operator would.  A shutdown always ends, so it uses up no try.
        if all(other.stopping is None for other in world.machines.values()):
            tries -= 1
        if tries:
            world.schedule_end(world.now + self.gap, action, partial(self._kp_restart, world, name, version, cause, action, tries))


# -- mixes ------------------------------------------------------------------------------------------


def additions() -> FaultMix:
    """Return a mix of `AddHost` faults."""
    return AddHost.mix()


def removals(*, hosts: Hosts = None) -> FaultMix:
    """Return a mix of `RemoveHost` faults."""
    return RemoveHost.mix().limit(hosts=hosts)


def reconfigurations() -> FaultMix:
    """Return a mix of `AddHost` and `RemoveHost` faults."""
    return additions() | removals()


def rolling_restarts(grace: float = GRACE, *, longest: float | None = None) -> FaultMix:
    """Return a mix of `RollingRestart` faults, to the same code or to one of the scenario's `versions`.

    They allow `grace` seconds for each shutdown.
    """

    def draw(random: Random, cast: Cast) -> Fault:
        return msgspec.structs.replace(RollingRestart.draw(random, cast), grace=grace)

    return FaultMix([("rolling-restart", draw)]).limit(longest=longest)
