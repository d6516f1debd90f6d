"""Find the variables that an actor shares with the actors that ran while it was held back."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from ....sim.base.frames import is_installed
from .timeline import LOCK, WHOLE, Access, Actor, Timeline, Variable

__all__ = ["Conflict", "Gap", "PlacedAccess", "find_conflicts", "find_gap", "find_indivisible", "find_lock_users", "overlap"]

REACH = 60
"""How many of the actor's visits on each side of a gap are examined."""
MAX_GAP = 20_000
"""How many visits of other actors are examined."""


class PlacedAccess(NamedTuple):
    """An access, and the position of its visit."""

    position: int
    access: Access


class Gap(NamedTuple):
    """The visits from `start` up to `end`, during which `actor` did not run.

    `before` and `after` are the positions of the actor's nearest visits on each side, in order.
    """

    actor: Actor
    start: int
    end: int
    before: list[int]
    after: list[int]


@dataclass(eq=False)
class Conflict:
    """The accesses to one variable around a gap, of which at least one is a write.

    Attributes:
        before: The actor's last access before the gap that conflicts with one inside it.
        inside: The accesses of other actors inside the gap that are worth showing.
        after: The actor's first such access after the gap.
        write: The write that gives the variable its name.
        rank: The sort key.  The likeliest cause of the failure has the lowest.
    """

    variable: Variable
    before: PlacedAccess | None
    inside: list[PlacedAccess]
    after: PlacedAccess | None
    write: PlacedAccess
    rank: tuple[int, ...]

    @property
    def surrounds(self) -> bool:
        """Whether the actor accesses the variable on both sides of the gap."""
        return self.before is not None and self.after is not None

    @property
    def accesses(self) -> list[PlacedAccess]:
        """All accesses, in order."""
        return [each for each in (self.before, *self.inside, self.after) if each is not None]


def overlap(first: Variable, second: Variable) -> bool:
    """Return True if two variables are the same, or one is a container and the other is its item."""
    if first.owner != second.owner:
        return False
    return first.member == second.member or {first.member[0], second.member[0]} == {"whole", "item"}


def find_gap(timeline: Timeline, actor: Actor, start: int) -> Gap:
    """Return the gap that begins at the position `start` and lasts until the actor's next visit."""
    own = actor.visits
    tasks = [other for other in timeline.actors if other.thread is actor]
    if tasks:
        own = sorted(position for each in (actor, *tasks) for position in each.visits)
    place = bisect_left(own, start)
    after = own[place : place + REACH]
    return Gap(actor, start, after[0] if after else len(timeline.visits), own[max(place - REACH, 0) : place], after)


def _list_accesses(timeline: Timeline, positions: Iterable[int]) -> Iterator[PlacedAccess]:
    for position in positions:
        for access in timeline.visits[position].accesses:
            yield PlacedAccess(position, access)


def _group_by_owner(accesses: Iterable[PlacedAccess]) -> dict[int, list[PlacedAccess]]:
    groups = defaultdict(list)
    for each in accesses:
        if each.access.variable.member != LOCK:
            groups[each.access.variable.owner].append(each)
    return groups


def find_conflicts(timeline: Timeline, gap: Gap) -> list[Conflict]:
    """Return the conflicts across a gap, the likeliest cause of a failure first."""
    own = _group_by_owner(_list_accesses(timeline, (*gap.before, *gap.after)))
    foreign = _group_by_owner(_list_accesses(timeline, range(gap.start, min(gap.end, gap.start + MAX_GAP))))
    conflicts = []
    for owner, accesses in own.items():
        for variable in dict.fromkeys(each.access.variable for each in accesses):
            inside = [each for each in foreign.get(owner, ()) if overlap(each.access.variable, variable)]
            if inside and (conflict := _find_conflict(timeline, gap, variable, accesses, inside)):
                conflicts.append(conflict)
    conflicts.sort(key=lambda conflict: conflict.rank)
    distinct: list[Conflict] = []
    for conflict in conflicts:
        if not any(overlap(conflict.variable, other.variable) for other in distinct):
            distinct.append(conflict)
    return distinct


def _find_conflict(
    timeline: Timeline, gap: Gap, variable: Variable, own: list[PlacedAccess], inside: list[PlacedAccess]
) -> Conflict | None:
    """Return the conflict between the actor's nearest accesses to a variable and the accesses inside a gap, or None."""
    # The first read and write of each item by each actor stand for the others, because a gap may have thousands.
    distinct = {(timeline.visits[each.position].actor, each.access.variable, each.access.writes): each for each in reversed(inside)}
    own = [each for each in own if overlap(each.access.variable, variable)]
    own = [each for each in own if any(_conflict(timeline, each, other) for other in distinct.values())]
    if not own:
        return None
    before = next((each for each in reversed(own) if each.position < gap.start), None)
    after = next((each for each in own if each.position >= gap.end), None)
    nearest = [each for each in (before, after) if each is not None]
    inside = [each for each in inside if any(overlap(each.access.variable, other.access.variable) for other in nearest)]
    last_write = next((each for each in reversed(inside) if each.access.writes), None)
    shown = [inside[0]]
    if last_write is not None and last_write is not inside[0]:
        shown.append(last_write)
    write = next(each for each in (*nearest, *shown) if each.access.writes)
    distances = [len(gap.before) - gap.before.index(before.position)] if before else []
    distances += [gap.after.index(after.position)] if after else []
    installed = is_installed(timeline.visits[write.position].code.co_filename)
    is_read = any(not each.access.writes for each in (*nearest, *inside))
    rank = -len(nearest), not is_read, last_write is None, sum(distances), installed, variable.member == WHOLE
    return Conflict(variable, before, shown, after, write, rank)


def _conflict(timeline: Timeline, own: PlacedAccess, foreign: PlacedAccess) -> bool:
    """Return True if the order of two accesses matters.  An actor may safely prepare a variable for another that it starts later."""
    if not foreign.access.writes and timeline.visits[foreign.position].actor.starts_after(timeline.visits[own.position], own.position):
        return False
    return (own.access.writes or foreign.access.writes) and overlap(own.access.variable, foreign.access.variable)


def find_lock_users(timeline: Timeline, gap: Gap) -> list[int]:
    """Return the positions inside a gap at which another actor uses one of the locks that the actor uses around it."""
    locks = {each.access.variable for each in _list_accesses(timeline, (*gap.before, *gap.after)) if each.access.variable.member == LOCK}
    inside = _list_accesses(timeline, range(gap.start, min(gap.end, gap.start + MAX_GAP)))
    return [each.position for each in inside if each.access.variable in locks]


def find_indivisible(timeline: Timeline, gap: Gap, conflicts: list[Conflict]) -> tuple[int, int] | None:
    """Return the positions of two visits around a preemption between which CPython with the GIL cannot switch threads, or None.

    A preemption has the same effect anywhere between the thread's nearest conflicting accesses or uses of a lock.  So the GIL allows
    the interleaving if that stretch contains a call, the start of a function or a backward jump.
    """
    if any(conflict.surrounds for conflict in conflicts):
        # The order of two writes without a read between them, such as two appends to a log, is not part of such a race.
        conflicts = [each for each in conflicts if each.surrounds or not all(placed.access.writes for placed in each.accesses)]
    locks = [each for each in _list_accesses(timeline, (*gap.before, *gap.after)) if each.access.variable.member == LOCK]
    bounds = [*locks, *(each for conflict in conflicts for each in (conflict.before, conflict.after) if each is not None)]
    earlier = [each for each in bounds if each.position < gap.start]
    later = [each for each in bounds if each.position >= gap.end]
    if not earlier or not later:
        return None
    last = max(earlier, key=lambda each: (each.access.switches, each.position))
    first = min(later, key=lambda each: (each.access.switches, each.position))
    return (last.position, first.position) if last.access.switches == first.access.switches else None
