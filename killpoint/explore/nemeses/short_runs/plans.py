"""Draw the choices of a short run.  They are independent, because fixed families find only the bugs that their author knows."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from enum import StrEnum
from random import Random
from typing import NamedTuple

from ....sim.schedule import UNLIMITED
from ...inspection.reactions import REVOCATION, Point, Reactions
from ..context import Context
from ..director.calls import divide_operations
from .caller import list_operations
from .outages import ALL, LOST_REPLY, list_outages

__all__ = ["Length", "Outage", "Plan", "PlanDrawer"]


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
    """The choices of one run.  An operation is a name, `REVOCATION`, or "" for none.

    Attributes:
        before: The operation that ends before the outage.
        trigger: The operation at whose point the outage begins.
        early: The operation that begins with the outage.
        late: The operation that begins when the system has reacted.
        idle_writes: Whether the idle client then writes before it reads.
        second: An outage that begins as the first host returns, or at a point of a reaction.
        overlaps: Whether that point belongs to the reaction to the first outage, and not to the return.
        at_once: Whether calls follow the last return at once.  Otherwise they wait until the system is quiet.
    """

    before: str
    trigger: str
    first: Outage
    early: str
    late: str
    idle_writes: bool
    second: Outage | None
    overlaps: bool
    at_once: bool

    def list_choices(self) -> list[Hashable]:
        """Return the choices whose pairs the list covers.  A point counts by its sort."""
        first, second = self.first, self.second
        choices: dict[str, Hashable] = {"host": first.host, "kind": first.kind, "length": first.length}
        choices |= {"before": self.before, "early": self.early, "late": self.late, "idle writes": self.idle_writes}
        choices["start"] = first.point and (self.trigger, first.point.sort, first.point.is_background)
        choices["end"] = second and (second.host, second.point is not None, self.overlaps)
        choices["second"] = second and (second.kind, second.length)
        choices["at once"] = self.at_once
        return list(choices.items())


class PlanDrawer:
    """Draws plans for the hosts that the mix can take out.

    Attributes:
        hosts: All such hosts.
        leading: The first of each part among them.
    """

    def __init__(self, ctx: Context, reactions: Reactions) -> None:
        self._reactions = reactions
        names = [host for part in reactions.parts for host in part.hosts]
        self._kinds = {host: list(list_outages(ctx, host)) for host in (*names, ALL)}
        self._parts = [hosts for part in reactions.parts if (hosts := [host for host in part.hosts if self._kinds[host]])]
        self.hosts = [host for hosts in self._parts for host in hosts]
        self.leading = [hosts[0] for hosts in self._parts]
        self._may_exceed = ctx.budget_is_free or ctx.header.budget == UNLIMITED
        self._may_crash_all = self._may_exceed and len(ctx.hosts) > 1 and bool(self._kinds[ALL])
        operations = list_operations(ctx)
        effects = {name: effect for name, effect in reactions.calls if name in operations or name == REVOCATION}
        self._writes = [spec.name for spec in divide_operations(operations)[0]] + [name for name in effects if name == REVOCATION]
        self._starts = {host: [(name, each.points) for name, each in effects.items()] for host in self.hosts}

    def draw(self, random: Random, host: str) -> Plan:
        """Draw a plan whose first outage hits this host."""
        trigger, point = self._draw_start(random, host)
        kinds = [kind for kind in self._kinds[host] if kind != LOST_REPLY]
        if point is not None and point.sort == "reply" and LOST_REPLY in self._kinds[host] and (not kinds or random.random() < 0.5):
            first = Outage(host, LOST_REPLY, Length.REACTED, point)
        else:
            (length,) = random.choices(list(Length), (3, 5, 1))
            first = Outage(host, random.choice(kinds or [LOST_REPLY]), length, point)
        before, early, late = (random.choice([*self._writes, ""]) for _ in range(3))
        if first.length is Length.SHORT:
            late = ""
        second, overlaps = self._draw_second(random, first)
        return Plan(before, trigger, first, early, late, random.random() < 0.5, second, overlaps, random.random() < 0.5)

    def _draw_start(self, random: Random, host: str) -> tuple[str, Point | None]:
        starts = [(name, own) for name, points in self._starts[host] if (own := [each for each in points if each.host == host])]
        if not starts or random.random() < 0.4:
            return "", None
        (name, points), *_ = random.choices(starts, [len(points) for _, points in starts])
        return name, random.choice(points)

    def _draw_second(self, random: Random, first: Outage) -> tuple[Outage | None, bool]:
        """Return the second outage, and whether it overlaps the first."""
        part = self._reactions.find_part(first.host)
        choice = random.random()
        if choice < 0.35:
            return None, False
        if choice < 0.45 and self._may_crash_all:
            return Outage(ALL, random.choice(self._kinds[ALL]), Length.SHORT), False
        overlaps = choice > 0.9 and self._may_exceed and first.length is not Length.SHORT
        points: Sequence[Point] = part.outage.points if overlaps else part.recovery.points
        points = [point for point in points if point.host in self.hosts and not (overlaps and point.host == first.host)]
        point = random.choice(points) if points and choice > 0.75 else None
        others = [next((host for host in hosts if host != first.host), first.host) for hosts in self._parts]
        host = random.choice(others) if point is None else point.host
        kinds = [kind for kind in self._kinds[host] if kind != LOST_REPLY]
        if not kinds:
            return None, False
        return Outage(host, random.choice(kinds), random.choice((Length.SHORT, Length.REACTED)), point), overlaps and point is not None
