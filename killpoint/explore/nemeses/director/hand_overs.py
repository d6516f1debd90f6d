"""Hand the work over from one bare majority to the next.

A hand-over lets the excluded hosts return and excludes others, usually the leader.  The two majorities then have one **shared host**, on
whose memory the system depends.  That host often restarts.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from ....sim.budget import affords
from ....sim.fault import AT_ONCE, Fault
from ....sim.faults import Hold, Partition
from ....sim.schedule import Boundary
from ..context import Context
from . import tuning
from .allowed_faults import AllowedFaults
from .live_run import LiveRun
from .style import Style

__all__ = ["HandOvers", "Sides"]

_RESTART_SECONDS = 2 * AT_ONCE
"""Long enough for a host that restarts at once to be up again."""
_FALLBACKS = "halt", "crash", "cut"
"""The tags of the faults that exclude a host when the mix allows no split."""


class Sides(NamedTuple):
    """The division of the hosts after a hand-over.

    Attributes:
        majority: The system hosts that should keep working.
        excluded: The other system hosts.
        stranded: The clients that reach only the excluded hosts.
        shielded: The clients that reach only the majority.
        has_deposed: Whether the leader is among the excluded hosts.
    """

    majority: tuple[str, ...]
    excluded: tuple[str, ...] = ()
    stranded: tuple[str, ...] = ()
    shielded: tuple[str, ...] = ()
    has_deposed: bool = False


class HandOvers:
    """Injects the faults of a directed run.  `unit` is the failover time in seconds."""

    def __init__(self, ctx: Context, run: LiveRun, style: Style, unit: float) -> None:
        self._ctx = ctx
        self._random = ctx.random
        self._run = run
        self._world = run.world
        self._style = style
        self._unit = unit
        self._faults = AllowedFaults(ctx.kinds, ctx.cast, ctx.random)
        self.sides = Sides(tuple(run.world.membership.members))
        self._exclusions: list[int | None] = []
        self._theft: int | None = None
        self._crashed: str | None = None
        self._stalls: Counter[str] = Counter()
        """How often in a row the system has served nothing while each host was excluded.  A controller or a single store soon stands out."""

    def hand_over(self, leader: str | None, *, is_new: bool) -> None:
        """Change the majority.  A leader that `is_new` is nearly always deposed."""
        random = self._random
        shared = self._choose_suspect()
        before = self.sides
        excluded = self._choose_excluded(leader, shared, depose=tuning.DEPOSE_NEW_CHANCE if is_new else tuning.DEPOSE_CHANCE)
        majority = tuple(name for name in self._world.membership.members if name not in excluded)
        self.sides = Sides(majority, excluded, has_deposed=leader in excluded)
        is_unlimited = self._world.tolerates is None
        overlaps = is_unlimited and random.random() < tuning.OVERLAP_CHANCE
        self._run.end(self._exclusions, after=random.uniform(*tuning.OVERLAP_UNITS) * self._unit if overlaps else 0.0)
        if is_unlimited:
            self._exclude()
            self._restart(shared, before)
        else:  # the budget has no room for a restart beside the excluded hosts
            self._restart(shared, before)
            self._run.wait(_RESTART_SECONDS, lambda: affords(self._world, excluded))
            self._exclude()
        if random.random() < tuning.OTHER_FAULT_CHANCE:
            # A single server is never excluded, so it gets its pauses and partitions here.
            self._inject(self._faults.draw_other(random.choice(excluded or majority), may_impair=not excluded))

    def reunite(self) -> None:
        """Let the excluded hosts return, and exclude no others."""
        suspect, before = self._choose_suspect(), self.sides
        self._run.end(self._exclusions)
        self.sides = Sides(tuple(self._world.membership.members))
        self._restart(suspect, before)

    def note_stall(self) -> None:
        """Record that the majority has served nothing."""
        self._stalls.update(self.sides.excluded)

    def note_service(self) -> None:
        """Record that the majority has served a call."""
        for name in self.sides.excluded:
            del self._stalls[name]

    @property
    def expects_stall(self) -> bool:
        """True if the system has served nothing when one of the excluded hosts was last excluded."""
        return any(self._stalls[name] for name in self.sides.excluded)

    def crash_at(self, boundary: Boundary) -> None:
        """Crash the host that is reaching a boundary, and restart it at once."""
        fault = self._faults.draw_for(boundary.host, "crash", AT_ONCE)
        if fault is not None and affords(self._world, [boundary.host]):
            self._run.inject_here(fault, boundary)
            self._crashed = boundary.host

    def advance_theft(self) -> bool:
        """Steal a key, or let the last theft be noticed.  Return False if the scenario has no thefts."""
        if self._theft is not None:
            self._run.end([self._theft])
            self._theft = None
            return True
        fault = self._faults.draw_theft()
        if fault is not None:
            self._theft = self._run.begin(fault)
        return fault is not None

    def list_unsynced(self) -> list[str]:
        """Return the hosts of the majority that a power loss would damage."""
        if all(name != "power-loss" for name, _ in self._ctx.kinds):
            return []
        return [name for name in self.sides.majority if self._world.targeting.has_unsynced(self._world.machines[name])]

    # -- choosing hosts ---------------------------------------------------------------------------

    def _choose_suspect(self) -> str | None:
        """Return a host whose state may be damaged, and which should therefore be the shared one."""
        suspects = self.list_unsynced() if self._style.restart or self._style.crash else []
        if not suspects and self._crashed is not None:
            suspects = [self._crashed]
        self._crashed = None
        if suspects and self._random.random() < tuning.SHARE_SUSPECT_CHANCE:
            return self._random.choice(suspects)
        return None

    def _choose_excluded(self, leader: str | None, shared: str | None, depose: float) -> tuple[str, ...]:
        random, hosts = self._random, self._world.membership.members
        size = (len(hosts) - 1) // 2
        if not size or random.random() < tuning.EXCLUDE_HALF_CHANCE:
            size = len(hosts) // 2
        if self._world.tolerates is not None:
            size = min(size, self._world.tolerates)
        candidates = [name for name in hosts if name != shared]
        candidates.sort(key=lambda name: random.random() * (1 + tuning.STALL_PENALTY * self._stalls[name]))
        if leader is not None and leader in candidates:
            candidates.remove(leader)
            candidates.insert(0 if random.random() < depose else len(candidates), leader)
        if random.random() < tuning.ROTATE_CHANCE:
            candidates.sort(key=self.sides.excluded.__contains__)
        return tuple(candidates[:size])

    # -- injecting --------------------------------------------------------------------------------

    def _exclude(self) -> None:
        """Exclude the chosen hosts, in a way of this run's style if the mix allows that."""
        self._exclusions = []
        if not self.sides.excluded:
            return
        for way in (self._random.choice(self._style.exclusions), "split", *self._random.sample(_FALLBACKS, len(_FALLBACKS))):
            faults = self._draw_exclusion(way, self.sides.excluded)
            if faults:
                self._exclusions = [self._run.begin(fault) for fault in faults]
                return
        self.sides = Sides(tuple(self._world.membership.members))

    def _draw_exclusion(self, way: str, hosts: Sequence[str]) -> list[Fault]:
        if way == "split":
            return [self._draw_split(hosts)] if self._faults.can_split(hosts) else []
        if way == "hold" and self._ctx.adds_faults and self._faults.can_split(hosts):
            return [Hold(target=name) for name in hosts]
        duration = round(self._random.uniform(*tuning.EXCLUSION_UNITS) * self._unit, 4)
        drawn = [self._faults.draw_for(name, way, duration) for name in hosts]
        return [fault for fault in drawn if fault is not None]

    def _draw_split(self, hosts: Sequence[str]) -> Partition:
        """Return a partition of these hosts, and record in `sides` which clients it separates."""
        random, clients = self._random, self._world.clients
        if self._faults.cuts_clients and random.random() < self._style.take_clients:
            order = tuple(random.sample(clients, len(clients)))
            if self.sides.has_deposed:  # taking all clients is rarest, because it leaves the majority without work
                count = random.choice([0, 0, len(order) - 1, len(order) - 1, len(order)])
            else:
                count = random.choice(tuning.CLIENTS_WITH_FOLLOWER_CHOICES)
            self.sides = self.sides._replace(stranded=order[:count], shielded=order[count : count + 1])
        outsiders = self._faults.cuts_outsiders and random.random() < tuning.CUT_OUTSIDERS_CHANCE
        companions = (*hosts[1:], *sorted(self.sides.stranded))
        return Partition(target=hosts[0], outsiders=outsiders, companions=companions, lost_clients=self.sides.shielded)

    def _restart(self, suspect: str | None, before: Sides) -> None:
        """Perhaps restart hosts of the new majority."""
        random, majority = self._random, self.sides.majority
        if suspect is not None and suspect in self.list_unsynced():
            if random.random() < tuning.POWER_LOSS_CHANCE:
                self._inject(self._faults.draw_for(suspect, "power-loss", AT_ONCE))
            return
        if random.random() >= self._style.restart:
            return
        shared = [name for name in majority if name in before.majority] or majority
        hosts: Sequence[str] = [random.choice(shared if random.random() < tuning.RESTART_SHARED_CHANCE else majority)]
        if random.random() < tuning.RESTART_MAJORITY_CHANCE and affords(self._world, majority):
            hosts = majority
        for delay in (0.0, tuning.SECOND_RESTART_SECONDS)[: random.choice(tuning.RESTART_COUNT_CHOICES)]:
            self._run.wait(delay)
            for name in hosts:
                self._inject(self._faults.draw_for(name, "crash", AT_ONCE))

    def _inject(self, fault: Fault | None) -> None:
        if fault is not None:
            self._run.inject(fault)
