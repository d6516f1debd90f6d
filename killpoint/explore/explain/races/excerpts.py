"""Choose the few line visits of a timeline that show a race, and turn them into an `Interleaving`."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from types import CodeType

from ....report.failures.races import InnerPoint, Interleaving, Interruption, Place, RaceLine, SharedVariable
from ....sim.base.frames import is_installed
from .attribution import format_location, list_turns
from .conflicts import Conflict, Gap, find_conflicts, find_gap, find_indivisible, find_lock_users, overlap
from .files import shorten_path
from .names import name_variable, quote_operand, read_source_line
from .timeline import WHOLE, Access, Actor, Disturbance, Timeline

__all__ = ["Focus", "build_interleaving", "examine", "examine_end"]

SHOWN_VISITS = 14
"""The number of visits up to which an interleaving is filled with context."""
VARIABLES = 3
"""The most variables that an interleaving names."""
_TAIL = 200
"""How many of the last visits are searched for a conflict if nothing has disturbed the run."""
_TURNS = 3
"""How many turns of actors after a delay are shown."""
_FRAMES = 3
"""How many functions of a cancelled task are shown."""
_SOON = 12
"""How many visits after a gap are searched for an exception."""
_CHECK_REACH = 5_000
"""How many visits before an access are searched for a read of the same variable."""
_CONTEXT = 3
"""How far from an essential visit the context reaches, in visits."""


@dataclass(eq=False)
class Focus:
    """A gap that may explain the failure.

    Attributes:
        essential: The positions of the visits that show it, apart from its conflicts.
        outcome: The positions of further visits, which show its result and need no context.
    """

    timeline: Timeline
    disturbance: Disturbance | None
    gap: Gap
    conflicts: list[Conflict]
    essential: list[int]
    outcome: list[int]

    @property
    def span(self) -> tuple[int, int]:
        """The first and the last position that it concerns."""
        positions = [self.gap.start, *self.essential]
        positions += [each.position for conflict in self.conflicts[:VARIABLES] for each in conflict.accesses]
        return min(positions), max(positions)


def examine(timeline: Timeline, disturbance: Disturbance) -> Focus:
    """Return the conflicts across a disturbance, and the visits at which the actors stopped and continued."""
    gap = _find_disturbed_gap(timeline, disturbance)
    essential = [*gap.before[-1:], *gap.after[:1]]
    if disturbance.submission is not None and disturbance.submission.position is not None:
        essential.append(disturbance.submission.position)
    if disturbance.kind not in ("preemption", "order", "cancellation", "mock", "collection"):
        # A delay changes which actors continue next.
        for position in islice(list_turns(timeline, disturbance.position), _TURNS):
            essential += [position, *find_gap(timeline, timeline.visits[position].actor, position).before[-1:]]
    if disturbance.kind in ("cancellation", "timeout", "job"):
        essential += _list_abandoned_work(timeline, gap)
    if disturbance.kind == "collection":  # the thread itself runs the finalizers
        essential += [*gap.before[-_CONTEXT:], *gap.after[:_CONTEXT]]
    for other in disturbance.ahead:
        waited = find_gap(timeline, other, disturbance.position)
        essential += [*waited.before[-1:], *waited.after[:1]]
    conflicts = find_conflicts(timeline, gap)
    if gap.actor is not disturbance.actor:  # the job itself may share a variable with other jobs
        conflicts += find_conflicts(timeline, find_gap(timeline, disturbance.actor, disturbance.position))
        conflicts.sort(key=lambda conflict: conflict.rank)
    outcome = _find_exception(timeline, gap)
    if not conflicts:
        for position in find_lock_users(timeline, gap)[:2]:
            essential += [position, *find_gap(timeline, timeline.visits[position].actor, position).before[-1:]]
        if all(timeline.visits[position].actor is gap.actor for position in essential):
            essential += _list_last_visits(timeline, range(gap.start, gap.end))[-3:]
    return Focus(timeline, disturbance, gap, conflicts, essential, outcome)


def _list_cancelled_awaits(timeline: Timeline, gap: Gap) -> list[int]:
    """Return the positions of the user's awaits through which a cancellation passes right after a gap, the innermost first."""
    visits = timeline.visits
    soon = [position for position in gap.after[:_SOON] if visits[position].time == visits[gap.after[0]].time]
    return [position for position in soon if visits[position].cancelled and not is_installed(visits[position].code.co_filename)]


def _list_abandoned_work(timeline: Timeline, gap: Gap) -> list[int]:
    """Return the positions of the cancelled awaits, and of the lines before them in their functions, whose effects may remain."""
    positions = []
    for position in _list_cancelled_awaits(timeline, gap)[:_FRAMES]:
        code = timeline.visits[position].code
        positions += [position, *[each for each in gap.before if timeline.visits[each].code is code][-_CONTEXT:]]
    return positions


def _find_disturbed_gap(timeline: Timeline, disturbance: Disturbance) -> Gap:
    """Return the gap of the actor that waits because of a disturbance.  For the job of a task, that is the task and not the worker."""
    submission = disturbance.submission
    if submission is None or submission.actor.kind != "task":
        return find_gap(timeline, disturbance.actor, disturbance.position)
    return find_gap(timeline, submission.actor, disturbance.position)


def _find_exception(timeline: Timeline, gap: Gap) -> list[int]:
    """Return the position of the first exception of the user's code in a gap or soon after it, or nothing."""
    for position in range(gap.start, min(gap.end + _SOON, len(timeline.visits))):
        visit = timeline.visits[position]
        if visit.raised and not is_installed(visit.code.co_filename):
            return [position]
    return []


def examine_end(timeline: Timeline) -> Focus:
    """Return the last visits of a timeline, and the last variable that changed while an actor that used it was waiting."""
    visits = timeline.visits
    end = len(visits)
    while end > 1 and visits[end - 1].raised and visits[end - 2].raised and visits[end - 1].actor is visits[end - 2].actor:
        end -= 1  # the exception only passes through this line
    tail = range(max(end - _TAIL, 0), end)
    ending = _list_last_visits(timeline, tail)[-4:]
    for position in reversed(tail[1:]):
        waiting = visits[position - 1].actor
        if waiting is visits[position].actor:
            continue
        gap = find_gap(timeline, waiting, position)
        conflicts = [each for each in find_conflicts(timeline, gap) if _is_stale_read(each)]
        if conflicts:
            return Focus(timeline, None, gap, conflicts, [position - 1], ending)
    last_turn = max(list_turns(timeline, tail.start))
    gap = find_gap(timeline, visits[last_turn].actor, last_turn)
    return Focus(timeline, None, gap, [], [*ending, *gap.before[-1:]], [])


def _is_stale_read(conflict: Conflict) -> bool:
    """Return True if an actor reads a variable, waits while another writes it, and then uses it again."""
    if conflict.before is None or conflict.before.access.writes:
        return False
    return conflict.after is not None


def _list_last_visits(timeline: Timeline, positions: range) -> list[int]:
    """Return the position of each actor's last visit among `positions`, in order."""
    return sorted({timeline.visits[position].actor: position for position in positions}.values())


def build_interleaving(foci: Sequence[Focus]) -> Interleaving:
    """Return the interleaving of some overlapping foci of one timeline."""
    timeline = foci[0].timeline
    conflicts = _choose_conflicts(foci)
    names = [_name_conflict(timeline, conflict) for conflict in conflicts]
    essential = {position for focus in foci for position in focus.essential}
    essential |= {each.position for conflict in conflicts for each in conflict.accesses}
    essential |= {position for conflict in conflicts[:1] for position in _find_earlier_reads(timeline, conflict)}
    essential |= {caller for position in essential if (caller := _find_own_visit(timeline, position)) is not None}
    shown = sorted(_add_context(timeline, essential).union(*(focus.outcome for focus in foci)))
    labels = _label_actors(timeline.actors)
    disturbances = _choose_disturbances(foci, shown)
    rows: list[tuple[int, RaceLine | Interruption]] = [(each.position, _describe(timeline, each, labels)) for each in disturbances]
    for previous, position in zip([None, *shown], shown, strict=False):
        skipped = 0 if previous is None else position - previous - 1
        rows.append((position, _describe_visit(timeline, position, labels, zip(conflicts, names, strict=True), skipped)))
    rows.sort(key=lambda row: row[0])
    variables = [_describe_variable(timeline, conflict, name, labels) for conflict, name in zip(conflicts, names, strict=True)]
    free_threaded, indivisible = _decide_build(foci)
    return Interleaving(
        host=timeline.host,
        rows=tuple(row for _, row in rows),
        variables=tuple(variables),
        free_threaded=free_threaded,
        indivisible=tuple(_place_visit(timeline, position) for position in indivisible),
    )


def _decide_build(foci: Sequence[Focus]) -> tuple[bool | None, tuple[int, ...]]:
    """Return `Interleaving.free_threaded`, and the positions of the two visits between which the GIL prevents a switch, if they are known."""
    needed = None
    for focus in foci:
        if focus.disturbance is None or focus.disturbance.kind != "preemption":
            continue
        needed = bool(needed)
        if focus.disturbance.gil_switches:
            continue
        indivisible = find_indivisible(focus.timeline, focus.gap, focus.conflicts)
        if indivisible is not None:
            return True, indivisible
        if not focus.conflicts and not find_lock_users(focus.timeline, focus.gap):  # so nothing shows that another place would do
            needed = True
    return needed, ()


def _choose_conflicts(foci: Sequence[Focus]) -> list[Conflict]:
    """Return the best conflict on each of the likeliest variables."""
    chosen: list[Conflict] = []
    for conflict in sorted((each for focus in foci for each in focus.conflicts), key=lambda each: each.rank):
        if not any(overlap(conflict.variable, other.variable) for other in chosen):
            chosen.append(conflict)
    return chosen[:VARIABLES]


def _find_earlier_reads(timeline: Timeline, conflict: Conflict) -> Iterator[int]:
    """Yield the positions of the reads on which the writes inside a gap, and the access after it, may have been based."""
    accesses = [each for each in conflict.inside if each.access.writes]
    if conflict.before is None and conflict.after is not None:
        accesses.append(conflict.after)
    for each in accesses:
        own = timeline.visits[each.position].actor.visits
        earlier = own[: bisect_left(own, each.position)]
        for position in reversed(earlier[-_CHECK_REACH:]):
            if any(overlap(access.variable, conflict.variable) and not access.writes for access in timeline.visits[position].accesses):
                yield position
                break


def _choose_disturbances(foci: Sequence[Focus], shown: Sequence[int]) -> list[Disturbance]:
    """Return the disturbances of the foci, and the other preemptions of a thread between two of its shown visits."""
    timeline = foci[0].timeline
    chosen = {focus.disturbance for focus in foci}
    for each in timeline.disturbances:
        if each.kind == "preemption" and shown[0] < each.position <= shown[-1]:
            gap = find_gap(timeline, each.actor, each.position)
            if gap.before and gap.before[-1] in shown and gap.end in shown:
                chosen.add(each)
    return [each for each in timeline.disturbances if each in chosen]


def _find_own_visit(timeline: Timeline, position: int) -> int | None:
    """Return the actor's last visit outside installed packages, up to `position`.  That is the line that called the package."""
    own = timeline.visits[position].actor.visits
    for place in range(bisect_left(own, position), -1, -1):
        if not is_installed(timeline.visits[own[place]].code.co_filename):
            return own[place]
    return None


def _add_context(timeline: Timeline, essential: set[int]) -> set[int]:
    """Return the essential positions and their nearest neighbours in the same actors and functions, up to `SHOWN_VISITS` in all."""
    visits, shown = timeline.visits, set(essential)
    actors = {visits[position].actor for position in essential}
    functions = {id(visits[position].code) for position in essential}
    first = min(essential)
    for distance in range(1, _CONTEXT + 1):
        for position in sorted((each + way * distance for each in essential for way in (1, -1)), reverse=True):
            if len(shown) >= SHOWN_VISITS or not max(first - 1, 0) <= position < len(visits) or visits[position].actor not in actors:
                continue
            if id(visits[position].code) in functions:
                shown.add(position)
    # A single visit takes no more room than the note that it is left out.
    return shown | {position + 1 for position in shown if position + 2 in shown}


def _label_actors(actors: Sequence[Actor]) -> dict[Actor, str]:
    """Return the names of the actors, numbered where several have the same."""
    totals, seen = Counter(actor.name for actor in actors), Counter[str]()
    labels = {}
    for actor in actors:
        seen[actor.name] += 1
        labels[actor] = f"{actor.name} #{seen[actor.name]}" if totals[actor.name] > 1 else actor.name
    return labels


def _name_conflict(timeline: Timeline, conflict: Conflict) -> str:
    whole = any(each.access.variable.member == WHOLE for each in conflict.accesses)
    return name_variable(timeline.visits[conflict.write.position].code, conflict.write.access, whole=whole)


def _describe_variable(timeline: Timeline, conflict: Conflict, name: str, labels: dict[Actor, str]) -> SharedVariable:
    actors = dict.fromkeys(labels[timeline.visits[each.position].actor] for each in conflict.accesses)
    return SharedVariable(name, tuple(actors))


def _place(code: CodeType, line: int) -> Place:
    return Place(shorten_path(code.co_filename), line, code.co_name, read_source_line(code, line))


def _place_visit(timeline: Timeline, position: int) -> Place:
    return _place(timeline.visits[position].code, timeline.visits[position].line)


def _describe_visit(
    timeline: Timeline, position: int, labels: dict[Actor, str], named: Iterable[tuple[Conflict, str]], skipped: int
) -> RaceLine:
    visit = timeline.visits[position]
    reads, writes = [], []
    for conflict, name in named:
        accesses = [access for access in visit.accesses if overlap(access.variable, conflict.variable)]
        label = _add_alias(name, visit.code, accesses)
        if any(not access.writes for access in accesses):
            reads.append(label)
        if any(access.writes for access in accesses):
            writes.append(label)
    return RaceLine(
        labels[visit.actor],
        visit.actor.kind,
        visit.time,
        _place_visit(timeline, position),
        tuple(reads),
        tuple(writes),
        visit.raised,
        skipped,
    )


def _add_alias(name: str, code: CodeType, accesses: Sequence[Access]) -> str:
    """Return the name of an attribute, followed by the name that a line uses for it if that differs."""
    if not accesses or not accesses[0].instruction.name.endswith("_ATTR"):
        return name
    alias = name_variable(code, accesses[0], whole=False)
    return name if alias == name else f"{name} (here {alias})"


def _describe(timeline: Timeline, disturbance: Disturbance, labels: dict[Actor, str]) -> Interruption:
    actor, place = disturbance.actor, None
    gap = find_gap(timeline, actor, disturbance.position)
    last = max(gap.before, default=None)
    if disturbance.submission is not None:
        actor, last = disturbance.submission
    elif disturbance.kind == "cancellation":  # the last visit may be the body of an `async with`, and not an await
        last = next(iter(_list_cancelled_awaits(timeline, gap)), last)
    elif disturbance.kind == "mock":  # the last visits may belong to the mock's side effect
        lines = {format_location(timeline.visits[each].code.co_filename, timeline.visits[each].line): each for each in gap.before}
        last = lines.get(disturbance.origin, last)
    if disturbance.place is not None:
        place = _place(*disturbance.place)
    elif last is not None:
        own = _find_own_visit(timeline, last)
        place = _place_visit(timeline, last if own is None else own)
    ahead = tuple(labels[actor] for actor in disturbance.ahead)
    inside, operand = _describe_inner_point(disturbance)
    return Interruption(
        labels[actor], disturbance.kind, disturbance.time, disturbance.seconds, place, inside, operand, ahead, disturbance.origin
    )


def _describe_inner_point(disturbance: Disturbance) -> tuple[InnerPoint | None, str]:
    if disturbance.after_entry:
        return "after entry", ""
    if disturbance.place is not None and disturbance.after_call is not None:
        return "after call", quote_operand(disturbance.place[0], disturbance.after_call)
    if disturbance.place is not None and disturbance.before_store is not None:
        return "before store", quote_operand(disturbance.place[0], disturbance.before_store)
    return None, ""
