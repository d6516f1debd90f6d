"""Faults that **fork** a host, which gives it a second history: a running copy, or a disk that returns to an earlier state.

Either makes a correct program break its promises, such as by voting twice.  Only a system that tolerates Byzantine hosts, or that detects
the fork, can survive them.  A forked host stays impaired for the rest of the run, and counts towards `Scenario.max_faulty_hosts`.
"""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from random import Random
from typing import ClassVar, Self

from ..base.limits import Hosts
from ..budget import TOO_MANY_FAULTY, affords, affords_damage, strike_hosts
from ..fault import Cast, Fault, FaultError, FaultMix, FaultOutcome, duration_of, target_of, vary_fault
from ..fs.nodes import Directory, Symlink, walk
from ..injecting.targeting import TWIN, name_twin
from ..net.twins import Pair, Sides
from .effects import watch_count
lazy from ..disk import DiskImage
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["DiskRollback", "Twin", "disk_rollbacks", "redraw_fork", "twins"]

_DURABLE_SHARE = 0.25
"""The share of drawn copies that lack the unsynced changes.  Only a snapshot of a running host's block device is like that."""


class _Copy(Fault, frozen=True, kw_only=True):
    """The keyword-only field of a fork.  The positional fields of a user's subclass do not have to follow it."""

    durable_only: bool = False
    if_not_stored: ClassVar[Mapping[str, object]] = {"durable_only": True}

    def _kp_copy_disk(self, machine: Machine) -> DiskImage:
        """Return a disk on which the copied files are durable."""
        if self.durable_only:
            return machine.disk.durable_copy()
        disk = machine.disk.copy()
        disk.sync_all()
        return disk


class _Fork(_Copy, frozen=True):
    tags: ClassVar[Collection[str]] = ("fork",)
    target: str

    def _kp_strike_hosts(self, world: World, fork: Callable[[Machine], None]) -> FaultOutcome:
        """Call `fork` with each target, unless that exceeds a budget.

        Raises:
            FaultError: A target cannot be forked.
        """
        machines = world.resolve_several(self.target, world.strike_action)
        for machine in machines:
            if reason := self._kp_find_obstacle(world, machine):
                raise FaultError(f"the fault {self.kind()} cannot hit {machine.name}: {reason}")
        names = [machine.name for machine in machines]
        if names and not affords_damage(world, names, is_fork=True):
            return TOO_MANY_FAULTY
        if any(machine.role == "outsider" for machine in machines) and not affords(world, world.membership.services):  # see `impaired`
            return FaultOutcome("over-budget")

        def hit(machine: Machine) -> None:
            machine.is_forked = machine.lost_durable_data = True
            fork(machine)

        return strike_hosts(world, machines, hit)

    def _kp_find_obstacle(self, world: World, machine: Machine) -> str:  # noqa: ARG002  # `Twin` needs the world
        """Return the reason why a machine can never have this fault, or ""."""
        if machine.processes is not None:
            return "it runs in real processes, whose files are not simulated.  Limit the fault to in-process hosts with `hosts=`"
        if machine.role in ("client", TWIN):
            return f"it is a {machine.role}.  Aim the fault at a system host or an outsider"
        return ""


class Twin(_Fork, frozen=True):
    """A second machine runs the host's program with its name, address and files (a stolen node key, a cloned machine).

    The twin starts like a restarted host, with random numbers of its own, and is killed after `duration` seconds.  Reports call it
    `n1-twin`.  Twin faults of one host that overlap share one twin, and the latest decides who reaches it.  The fault is effective once
    the twin has had traffic.

    Attributes:
        peers: The hosts and clients whose requests, new connections and datagrams reach the twin.  Those of all others reach the
            original.  Plain messages of hosts reach both copies, and a reply reaches the copy that asked.
        apart: Whether each system host has a link only to its own copy.
        same_pid: Whether the twin has its original's process id, as cloned containers do.
        durable_only: Whether the twin gets only what a power loss would leave.  Otherwise it gets the files as the host sees them.
    """

    peers: tuple[str, ...] = ()
    apart: bool = False
    same_pid: bool = False

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target, the two sides, the kind of copy, and a lifetime of 0.3 to 5 seconds, which spans the usual election timeouts."""
        return redraw_fork(cls(target=target_of(random, cast), duration=duration_of(random, least=0.3, most=5.0)), random, cast)

    def describe(self) -> str:
        """Return a description such as `twin n1 for n2 c1, apart`."""
        peers = f" for {' '.join(self.peers)}" if self.peers else ""
        traits = {"apart": self.apart, "same pid": self.same_pid, "durable files only": self.durable_only}
        return ", ".join([f"{self.kind()} {self.target}{peers}", *(name for name, is_set in traits.items() if is_set)])

    def strike(self, world: World) -> FaultOutcome:
        """Start the twin, or change its sides if it runs."""
        return self._kp_strike_hosts(world, partial(self._kp_start, world))

    def _kp_find_obstacle(self, world: World, machine: Machine) -> str:
        namesake = world.machines.get(name_twin(machine.name))
        if namesake is not None and namesake.original is None:
            return f"another host is called {namesake.name}.  Rename that host"
        return super()._kp_find_obstacle(world, machine)

    def _kp_start(self, world: World, original: Machine) -> None:
        twin = world.find_twin(original)
        pair = world.network.route_twin(twin)
        if not pair.sides:
            twin.cloned_pid = original.pid if self.same_pid else None
            world.start_twin(twin, self._kp_copy_disk(original))
        pair.sides[world.strike_action] = Sides(frozenset(self.peers), self.apart)
        pair.askers.clear()
        end = partial(_end_twin, world, pair, world.strike_action)
        world.end_later(self.duration, watch_count(world, lambda: pair.traffic, end))


def _end_twin(world: World, pair: Pair, action: int) -> None:
    del pair.sides[action]
    pair.askers.clear()
    if not pair.sides:
        world.end_twin(pair.twin)


def redraw_fork[Kind: Fault](fault: Kind, random: Random, cast: Cast) -> Kind:
    """Draw the kind of copy of a twin or a rollback again, and the sides of a twin.  Return any other fault unchanged."""
    changes: dict[str, object] = {}
    if isinstance(fault, Twin):  # no kind is known to find more, so all are equally likely
        changes.update(peers=_draw_peers(random, cast, fault.target), apart=random.random() < 0.5, same_pid=random.random() < 0.5)
    if isinstance(fault, _Copy):
        changes.update(durable_only=random.random() < _DURABLE_SHARE)
    return vary_fault(fault, **changes)


def _draw_peers(random: Random, cast: Cast, target: str) -> tuple[str, ...]:
    """Draw the twin's side: half of the other hosts, half of the outsiders and half of the clients.  Odd counts round either way."""
    peers: list[str] = []
    for group in (cast.hosts, cast.outsiders, cast.clients):
        others = [name for name in group if name != target]
        chosen = random.sample(others, (len(others) + random.randrange(2)) // 2)
        peers += [name for name in others if name in chosen]
    return tuple(peers)


class DiskRollback(_Fork, frozen=True):
    """The files are copied now, and the host restarts from that copy after `duration` seconds (a restored backup or snapshot).

    The files are consistent and the host's own, so only other hosts can show that they are old.  A host that is down at the time finds
    them at its next start.  The fault is effective if a file, a link or a directory has changed in between.

    Attributes:
        durable_only: Whether the copy has only what a power loss would leave.  Otherwise it has the files as the host sees them.
    """

    tags: ClassVar[Collection[str]] = ("fork", "restart")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target, the kind of copy, and its age from 0.1 to 3 seconds, which spans one to many writes."""
        return redraw_fork(cls(target=target_of(random, cast), duration=duration_of(random, least=0.1, most=3.0)), random, cast)

    def describe(self) -> str:
        """Return a description such as `disk-rollback n1, durable files only`."""
        return f"{self.kind()} {self.target}{', durable files only' if self.durable_only else ''}"

    def strike(self, world: World) -> FaultOutcome:
        """Copy the target's files, and schedule their restore."""
        return self._kp_strike_hosts(world, partial(self._kp_back_up, world))

    def _kp_back_up(self, world: World, machine: Machine) -> None:
        backup, installed = self._kp_copy_disk(machine), machine.installed
        folders = _list_folders(machine.disk)  # a copy of the durable files may lack some, which the program has not changed since
        action, cause = world.strike_action, world.strike_index
        world.fault_ends.mark_ineffective(action)

        def restore() -> None:
            was_alive = machine.alive
            if was_alive:
                world.kill(machine, cause=cause)
            if _has_changed(machine.disk, backup, folders):
                world.fault_ends.mark_effective(action)
                machine.may_notice_fork = True
            machine.disk, machine.installed = backup, installed
            index = world.incident("rollback", machine.name, cause)
            if was_alive:
                world.restart(machine, index)

        world.end_later(self.duration, restore)


def _has_changed(disk: DiskImage, backup: DiskImage, folders: set[str]) -> bool:
    """Return True if a disk has other files or links than its backup, or other directories than `folders`."""
    nodes = dict(walk(disk.root))
    files, old_files = _read_files(disk), _read_files(backup)
    present, loaded = _list_folders(disk), set()
    for absolute in disk.mirrored - backup.mirrored:  # the disk gets a path of the project at its first use, which is no change
        path = absolute.removeprefix("/")
        node = nodes.get(path)
        if path in present:
            loaded.add(path)
        elif node is None or not node.origin or node.changed != node.born:
            return True
        else:
            files.pop(path, None)
            old_files.pop(path, None)
    return files != old_files or present != folders | loaded


def _read_files(disk: DiskImage) -> dict[str, bytes | str]:
    """Return by path the bytes of each file, and the target of each symbolic link."""
    links = {path: node.target for path, node in walk(disk.root) if isinstance(node, Symlink)}
    return {**links, **{path: bytes(inode.data) for path, inode in disk.named().items()}}


def _list_folders(disk: DiskImage) -> set[str]:
    """Return the paths of the directories.  The system's are left out, because a disk gets them at its first system call."""
    return {path for path, node in walk(disk.root) if isinstance(node, Directory) and node.in_use and not node.system}


def twins(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Twin` faults."""
    return Twin.mix().limit(hosts=hosts, longest=longest)


def disk_rollbacks(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `DiskRollback` faults."""
    return DiskRollback.mix().limit(hosts=hosts, longest=longest)
