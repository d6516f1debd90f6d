"""Draw the choices of a short run.  They are independent, because fixed families find only the bugs that their author knows."""

from collections.abc import Collection, Hashable, Sequence
from enum import StrEnum
from random import Random
from typing import NamedTuple

from ....sim.scenario.replicas import group_replicas
from ....sim.schedule import UNLIMITED
from ...inspection.reactions import REVOCATION, Effect, Point, Reactions
from ..context import Context
from ..director.calls import divide_operations
from .caller import choose_main, list_operations
from .outages import ALL, CRASH, LOST_REPLY, list_outages

__all__ = ["Length", "Outage", "Plan", "PlanDrawer"]

_MOST_WRITES = 3
"""The most writes of one phase beside the main one."""


class Length(StrEnum):
    """The end of an outage."""

    SHORT = "short"
    REACTED = "until the system has reacted"
    TIMERS = "beyond all timers"


class Outage(NamedTuple):
    """One outage.  It begins at `point`, or between calls if that is None."""

    host: str
    kind: str
    length: Length
    point: Point | None = None


class Plan(NamedTuple):
    """The choices of one run.  Calls are listed by the names of their operations, and `REVOCATION` counts as one.

    Attributes:
        before: The calls that end before the first outage.
        trigger: The call at whose point that outage begins, or "".
        early: The calls that begin with the outage.
        late: The calls that begin when the system has reacted.
        idle_writes: Whether the idle client then writes before it reads.
        second: An outage that begins as the first host returns, or at a point of the reaction to that return.
        overlaps: Whether it begins while the first host is still out instead.
        at_once: Whether calls follow the last return at once.  Otherwise they wait until the system is quiet.
        restart: The target of a brief crash between those calls, or "".  Hosts then know only what they have stored.
    """

    before: tuple[str, ...]
    trigger: str
    first: Outage
    early: tuple[str, ...]
    late: tuple[str, ...]
    idle_writes: bool
    second: Outage | None
    overlaps: bool
    at_once: bool
    restart: str

    def list_choices(self, leading: Collection[str]) -> list[Hashable]:
        """Return the choices whose pairs the list covers.  A point counts by its sort, and the hosts that are not `leading` as one."""
        first, second = self.first, self.second
        choices: dict[str, Hashable] = {"host": first.host in leading and first.host, "kind": first.kind, "length": first.length}
        choices["start"] = first.point and (self.trigger, first.point.sort, first.point.is_background)
        choices["end"] = second and (second.host in leading and second.host, second.point is not None, self.overlaps)
        choices["second"] = second and (second.kind, second.length)
        choices |= {"idle writes": self.idle_writes, "at once": self.at_once, "restart": (bool(self.restart), self.restart == ALL)}
        # A write can hide a loss, so an outage without any is a choice too.
        choices["writes"] = first.length is not Length.SHORT and (bool(self.early), bool(self.late) or self.idle_writes)
        phases = {"before": self.before, "early": self.early, "late": self.late}
        return [*choices.items(), *((phase, name) for phase, names in phases.items() for name in sorted(set(names)))]


class PlanDrawer:
    """Draws plans for the hosts that the mix can take out.

    Attributes:
        hosts: All such hosts.
        leading: The first of each part among them, unless the main write reaches only other hosts with its program.
    """

    def __init__(self, ctx: Context, reactions: Reactions) -> None:
        self._reactions = reactions
        names = [host for part in reactions.parts for host in part.hosts]
        self._kinds = {host: list(list_outages(ctx, host)) for host in (*names, ALL)}
        parts = [hosts for part in reactions.parts if (hosts := [host for host in part.hosts if self._kinds[host]])]
        self.hosts = [host for hosts in parts for host in hosts]
        self._may_exceed = ctx.budget_is_free or ctx.header.budget == UNLIMITED
        self._may_crash_all = self._may_exceed and len(ctx.hosts) > 1
        operations = list_operations(ctx)
        self._effects = {name: effect for name, effect in reactions.calls if name in operations or name == REVOCATION}
        self._writes = divide_operations(operations)[0]
        self._main = choose_main(self._writes).name
        reached = {point.host for point in self._effects.get(self._main, Effect()).points}
        groups = [group for group in group_replicas(ctx.scenario)[0] if not reached.isdisjoint(group)]
        aside = {host for group in groups for host in group} - reached
        self.leading = [hosts[0] for hosts in parts if hosts[0] not in aside] or self.hosts[:1]

    def draw(self, random: Random, host: str) -> Plan:
        """Draw a plan whose first outage hits this host."""
        has_theft = REVOCATION in self._effects and random.random() < 0.25
        trigger, point = self._draw_start(random, host, has_theft=has_theft)
        first = self._draw_outage(random, host, point, (3, 6, 1))
        phases = [self._draw_calls(random, 0.25), self._draw_calls(random, 0.8 if first.kind == LOST_REPLY else 0.4)]
        if first.length is not Length.SHORT and first.kind != LOST_REPLY:
            phases.append(self._draw_calls(random, 0.4))
        if has_theft and trigger != REVOCATION:
            calls = random.choice([phases[0], *phases])
            calls.insert(random.choice([len(calls), random.randint(0, len(calls))]), REVOCATION)
        before, early, late, *_ = map(tuple, [*phases, []])
        second, overlaps = self._draw_second(random, first)
        idle_writes, at_once = random.random() < 0.4, random.random() < 0.5
        return Plan(before, trigger, first, early, late, idle_writes, second, overlaps, at_once, self._draw_restart(random, host))

    def _draw_calls(self, random: Random, chance: float) -> list[str]:
        """Draw no write, or each with this chance.  The main one is usually among them, because most faults do harm only to a write."""
        if random.random() < 0.15:
            return []
        others = [spec.name for spec in self._writes if spec.name != self._main and random.random() < chance]
        names = random.sample(others, min(len(others), _MOST_WRITES))
        if random.random() < 0.85:
            names.insert(random.choice([0, random.randint(0, len(names))]), self._main)
        return names

    def _draw_start(self, random: Random, host: str, *, has_theft: bool) -> tuple[str, Point | None]:
        """Return a write and one of its points, or else a start between calls."""
        names = [self._main, *(spec.name for spec in self._writes), *([REVOCATION] * 2 * has_theft)]
        starts = [(name, point) for name in names for point in self._effects.get(name, Effect()).points if point.host == host]
        if not starts or random.random() < 0.4:
            return "", None
        # A write has many disk operations, and only one reply.
        sort = random.choice(sorted({(point.sort, point.is_background) for _, point in starts}))
        return random.choice([(name, point) for name, point in starts if (point.sort, point.is_background) == sort])

    def _draw_outage(self, random: Random, host: str, point: Point | None, weights: Sequence[float]) -> Outage:
        """Draw an outage, whose lengths have these weights."""
        kinds = [kind for kind in self._kinds[host] if kind != LOST_REPLY]
        may_lose_reply = point is not None and point.sort == "reply" and LOST_REPLY in self._kinds[host]
        if not kinds or (may_lose_reply and random.random() < 0.5):
            return Outage(host, LOST_REPLY, Length.REACTED, point)
        (length,) = random.choices(list(Length), weights)
        if length is Length.SHORT and CRASH in kinds and random.random() < 0.7:  # TCP hides most short cuts
            kinds = [CRASH]
        return Outage(host, random.choice(kinds), length, point)

    def _draw_second(self, random: Random, first: Outage) -> tuple[Outage | None, bool]:
        """Return the second outage, and whether it overlaps the first.  It usually hits a host that has reacted to the first."""
        if random.random() < 0.15:
            return None, False
        part = self._reactions.find_part(first.host)
        overlaps = self._may_exceed and first.length is not Length.SHORT and len(self.hosts) > 1 and random.random() < 0.2
        hosts = [host for host in self.hosts if host != first.host or not overlaps]
        points = [point for point in (part.outage if overlaps else part.recovery).points if point.host in hosts]
        if points and random.random() < 0.25:
            point = random.choice(points)
            return self._draw_outage(random, point.host, point, (1, 1, 0)), overlaps
        involved = {point.host for point in (*part.outage.points, *part.recovery.points)}
        near = [host for host in hosts if host in involved or host in self.leading]
        others = [host for host in near if host != first.host]
        host = random.choice(random.choice([hosts, near, others, others, others]) or hosts)
        return self._draw_outage(random, host, None, (1, 3, 0)), overlaps

    def _draw_restart(self, random: Random, host: str) -> str:
        target = random.choice(["", host, ALL if self._may_crash_all else random.choice(self.hosts)])
        return target if CRASH in self._kinds.get(target, ()) else ""
