"""Join the equal steps of a failure, and rank them for the timeline.

Each step has a `Reason`.  The steps of `needed.py` are always shown.  The other reasons alternate, so that none fills the report alone.
The steps of one reason are taken from both ends, because the first write and the last often explain those in between.  The further steps
of the long form follow, the rarest first.
"""

import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence

from msgspec.structs import replace

from ....report.failures.story import MOST_NEEDED, StoryRow
from ....report.formatting import clean
from ..table.events import Span
from .context import Context
from .needed import mark_needed
from .steps import RARE, Reason, Step, StepFinder
from .traced_run import TracedRun

__all__ = ["choose_steps"]

_MOST_STEPS, _MOST_DETAILS = 40, 20
"""More steps than a short report has lines, and the further steps of the long form."""
_NUMBERED = re.compile(r"[\w.-]*\d[\w.-]*")
_LAST_REPEATS = 2
"""The last steps of one shape that keep their reason, besides the first.  Three attempts show a pattern."""
_TOGETHER = 0.05
"""The seconds within which hosts that do the same share a row.  That covers a round trip, but not an election or a restart."""
_TEXT = 600
"""The most characters of a text.  A row wraps to at most four lines."""


def choose_steps(context: Context, traced: TracedRun | None, *, is_complete: bool) -> list[StoryRow]:
    """Return the ranked steps of a failure in order, masked.  Without `traced`, they lack causes, and there are no requests or exceptions."""
    finder = StepFinder(context, traced, is_complete=is_complete)
    found = mark_needed(finder.list_steps(), context, traced)
    steps = _demote_repeats(_join_equal([step for step in found if step.reason < Reason.RELATED], context))
    chosen = []
    for step, rank in zip(steps, _rank_steps(steps, finder.roots), strict=True):
        if rank <= _MOST_STEPS or is_complete:
            row = replace(step.row, rank=rank, is_context=step.reason >= Reason.TREE, is_detail=rank > _MOST_STEPS)
            chosen.append(step._replace(row=row))
    details = _order_details([step for step in found if step.reason >= Reason.RELATED], context, is_complete=is_complete)
    for rank, step in enumerate(details, len(steps) + 1):
        chosen.append(step._replace(row=replace(step.row, rank=rank, is_context=True, is_detail=True)))
    rows = [step.row for step in sorted(chosen, key=_locate)]
    return list(map(_clean, rows))


def _clean(row: StoryRow) -> StoryRow:
    texts = {name: clean(getattr(row, name), _TEXT) for name in ("text", "outcome", "result", "remark")}
    return replace(row, reaction=clean(row.reaction), **texts)


def _locate(step: Step) -> tuple[float, int, float]:
    """Return the key that sorts steps as they happened."""
    return step.row.time, step.row.index, step.order


def _rank_steps(steps: Sequence[Step], roots: Mapping[Span | None, int]) -> list[int]:
    """Return the rank of each step: 0 if it is always shown, and otherwise from 1."""
    series: defaultdict[Hashable, list[int]] = defaultdict(list)
    for place, (reason, _, root, _) in enumerate(steps):
        series[reason, root if reason in (Reason.TREE, Reason.OTHER_TREE) else None].append(place)
    keys = {}
    for places in series.values():
        for earlier, place in enumerate(places):
            reason, _, root, _ = steps[place]
            turn = min(2 * (len(places) - 1 - earlier), 2 * earlier + 1)
            if reason > Reason.ATTEMPT or turn >= MOST_NEEDED:
                keys[place] = max(reason, Reason.ROLE), 0 if reason is Reason.SHARED_ROLE else turn, reason, roots.get(root, len(roots))
    ranks = {place: rank for rank, place in enumerate(sorted(keys, key=keys.__getitem__), 1)}
    return [ranks.get(place, 0) for place in range(len(steps))]


def _order_details(steps: Sequence[Step], context: Context, *, is_complete: bool) -> list[Step]:
    """Return the related steps, and then the rarest and latest.  Those before the first action come last, because every run has them."""

    def identify(row: StoryRow) -> Hashable:
        words = row.stack[:3] if row.kind == "change" else _NUMBERED.sub("#", f"{row.text} {row.outcome}")
        return row.kind, row.sources, words

    counts = Counter(identify(step.row) for step in steps)
    wanted = [step for step in steps if is_complete or step.reason is Reason.RELATED or counts[identify(step.row)] <= RARE]
    joined = _join_equal(wanted, context)
    joined.sort(key=lambda step: (step.reason, step.row.index < context.first_action, counts[identify(step.row)], -step.row.index))
    return joined if is_complete else joined[:_MOST_DETAILS]


def _join_equal(steps: Iterable[Step], context: Context) -> list[Step]:
    """Return the steps in order, each with the equal steps that follow it before the next action.

    Equal attempts may have had different effects, so any write, restart or needed step between them also separates them.
    """
    steps = sorted(steps, key=_locate)
    actions = [event.index for event in context.trace if event.kind in ("strike", "invoke")]
    effects = [step.row.index for step in steps if step.reason <= Reason.RESTART and step.reason not in (Reason.ATTEMPT, Reason.ERROR)]
    effects = sorted(actions + effects)
    groups: list[list[Step]] = []
    latest: dict[Hashable, list[Step]] = {}
    for step in steps:
        row, bounds = step.row, effects if step.reason is Reason.ATTEMPT else actions
        sender = row.host if row.receivers else ""
        key = bisect_right(bounds, row.index), sender, row.kind, row.text, row.outcome, row.operation, row.sources
        group = latest.get(key, [])
        is_repeat = row.kind != "role" and any((other.row.host, other.row.receivers) == (row.host, row.receivers) for other in group)
        is_together = bool(group) and (row.kind == "observation" or row.time - group[0].row.time <= _TOGETHER)
        if not is_repeat and not is_together:
            group = latest[key] = []
            groups.append(group)
        group.append(step)
    joined = []
    for group in groups:
        hosts = dict.fromkeys(step.row.host for step in group)
        receivers = dict.fromkeys(name for step in group for name in step.row.receivers)
        count = len(group) if len(group) > max(len(hosts), len(receivers)) else 1
        events = tuple(index for step in group for index in step.row.events)
        row = replace(group[0].row, others=tuple(hosts)[1:], receivers=tuple(receivers), count=count, events=events)
        joined.append(group[0]._replace(reason=min(step.reason for step in group), row=row))
    return joined


def _demote_repeats(steps: Sequence[Step]) -> list[Step]:
    """Give the last reason to the steps in the middle of a series, such as the heartbeats that carry a value again and again."""
    series: defaultdict[Hashable, list[int]] = defaultdict(list)
    for place, (reason, row, _, _) in enumerate(steps):
        host = row.host if row.kind in ("role", "restart") else ""
        series[reason, row.kind, host, row.operation, row.sources or row.text.partition(" ")[0]].append(place)
    repeats = {place for places in series.values() for place in places[1:-_LAST_REPEATS] if steps[place].reason > Reason.ATTEMPT}
    return [step._replace(reason=Reason.REPEAT) if place in repeats else step for place, step in enumerate(steps)]
