"""Join the equal steps of a failure, and rank them for the timeline.

Each step has a `Reason`.  The reasons take turns, so that none fills the report alone.  The steps of one reason are taken from both
ends, because the first write and the last often explain those in between.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence

from msgspec.structs import replace

from ....report.failures.story import TimelineRow
from ....report.formatting import clean
from .places import TracedRun
from .selection import Context
from .steps import Reason, Step, StepFinder

__all__ = ["choose_steps"]

_MOST_STEPS = 40
"""More steps than a report has lines."""
_LAST_REPEATS = 2
"""The last steps of one shape that keep their reason, besides the first.  Three attempts show a pattern."""
_TOGETHER = 0.05
"""The seconds within which hosts that do the same share a row.  That covers a round trip, but not an election or a restart."""
_AFTER_EVENT = ("change", "decision", "error")
"""The kinds of step that are no events.  They follow the event whose index they have."""
_TEXT = 600
"""The most characters of a text.  A row wraps to at most four lines."""


def choose_steps(context: Context, traced: TracedRun | None) -> tuple[TimelineRow, ...]:
    """Return the ranked steps of a failure, masked.  Without `traced`, they lack their calls, and there are no requests or exceptions."""
    finder = StepFinder(context, traced)
    steps = _demote_repeats(_join_equal(finder.list_steps(), context))
    series: defaultdict[Hashable, list[int]] = defaultdict(list)
    for place, (reason, _, root) in enumerate(steps):
        series[reason, root if reason in (Reason.TREE, Reason.OTHER_TREE) else None].append(place)
    keys = {}
    for places in series.values():
        for earlier, place in enumerate(places):
            reason, _, root = steps[place]
            turn = min(2 * (len(places) - 1 - earlier), 2 * earlier + 1)
            keys[place] = max(reason, Reason.ROLE), turn, reason, finder.roots.get(root, len(finder.roots))
    ranks = {place: rank for rank, place in enumerate(sorted(keys, key=keys.__getitem__), 1)}
    rows = []
    for place, (reason, row, _) in enumerate(steps):
        rank = 0 if reason is Reason.VIOLATION else ranks[place]
        if rank <= _MOST_STEPS:
            text, outcome = clean(row.text, _TEXT), clean(row.outcome, _TEXT)
            rows.append(replace(row, text=text, outcome=outcome, rank=rank, is_context=reason >= Reason.TREE))
    return tuple(rows)


def _join_equal(steps: Iterable[Step], context: Context) -> list[Step]:
    """Return the steps in order, each with the equal steps that follow it before the next action."""
    bounds = [event.index for event in context.trace if event.kind in ("strike", "invoke")]
    groups: list[list[Step]] = []
    latest: dict[Hashable, list[Step]] = {}
    for step in sorted(steps, key=lambda step: (step.row.time, step.row.index, step.row.kind in _AFTER_EVENT)):
        row = step.row
        sender = row.host if row.receivers else ""
        key = bisect_right(bounds, row.index), sender, row.kind, row.text, row.outcome, row.operation, row.sources
        group = latest.get(key, [])
        is_repeat = row.kind != "role" and any((other.row.host, other.row.receivers) == (row.host, row.receivers) for other in group)
        if not is_repeat and not (group and row.time - group[0].row.time <= _TOGETHER):
            group = latest[key] = []
            groups.append(group)
        group.append(step)
    joined = []
    for group in groups:
        hosts = dict.fromkeys(step.row.host for step in group)
        receivers = dict.fromkeys(name for step in group for name in step.row.receivers)
        count = len(group) if len(group) > max(len(hosts), len(receivers)) else 1
        row = replace(group[0].row, others=tuple(hosts)[1:], receivers=tuple(receivers), count=count)
        joined.append(Step(min(step.reason for step in group), row, group[0].root))
    return joined


def _demote_repeats(steps: Sequence[Step]) -> list[Step]:
    """Give the last reason to the steps in the middle of a series, such as the heartbeats that carry a value again and again."""
    series: defaultdict[Hashable, list[int]] = defaultdict(list)
    for place, (reason, row, _) in enumerate(steps):
        host = row.host if row.kind in ("role", "restart") else ""
        series[reason, row.kind, host, row.operation, row.sources or row.text.partition(" ")[0]].append(place)
    repeats = {place for places in series.values() for place in places[1:-_LAST_REPEATS]}
    return [step._replace(reason=Reason.REPEAT) if place in repeats else step for place, step in enumerate(steps)]
