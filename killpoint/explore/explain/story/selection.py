"""Choose rows by weight, and prefer those that show something new."""

from __future__ import annotations

import heapq
import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from ....properties.history import Operation
from ....report.failures.story import SourceLine, StoryRow
from ....report.failures.story_connections import ConnectionRow, describe_connections
from ....report.formatting import seconds
from ....report.messages import Arrow, arrows
from ....report.segments import carries_data
from ....report.wire import HttpRequest, read_http_requests
from ....sim.base.frames import is_installed
from ....sim.record import Record
from ....sim.recording.trace import TraceEvent
from ..changes import Change, Recording
from ..changes.recorder import Output
from ..items import Items

__all__ = [
    "ESSENTIAL",
    "FAULT",
    "ITEM",
    "LAST_TOUCH",
    "RARE",
    "UNSYNCED",
    "Candidate",
    "Context",
    "fold_hosts",
    "fold_starts",
    "select_rows",
]

ESSENTIAL, FAULT, ITEM, RARE = 1000.0, 60.0, 6.0, 4.0
"""The weights of an event that the verdict names, a fault, the arrival of one of the violation's values, and a unique change."""
LAST_TOUCH = "last touch"
"""The topic of the last statement or write that touched a lost item."""
UNSYNCED = "unsynced"
"""The topic of a write that had no sync before a power loss."""
_FLOOR = 0.4
"""The weight below which a row is left out even if there is room."""
_MANY_HOSTS = 3
"""The fewest hosts that share a row.  Two hosts that do the same are often the bug, as two leaders are."""


class Candidate(NamedTuple):
    """A possible row, and the weight of each topic that it shows.  A topic weighs less with each chosen row that has it."""

    row: StoryRow
    topics: Mapping[Hashable, float]


@dataclass
class Context:
    """The input of a source of candidates.  `trace` ends at the violation, and `named` has the events of its evidence."""

    record: Record
    trace: Sequence[TraceEvent]
    named: frozenset[int]
    items: Items
    recording: Recording | None
    forgotten: Change | None = None
    """The last write of a variable whose loss in a restart causes the failure."""

    @cached_property
    def flights(self) -> list[Arrow]:
        """The messages of the trace."""
        return arrows(self.trace)

    @cached_property
    def callers(self) -> dict[int, str | None]:
        """The host of each call, by the event that invoked it."""
        return {event.index: event.host for event in self.trace if event.kind == "invoke"}

    @cached_property
    def clients(self) -> frozenset[str | None]:
        """The hosts that make calls."""
        return frozenset(self.callers.values())

    @cached_property
    def calls(self) -> list[Operation]:
        """The calls that the evidence names, or that pass one of the violation's values."""
        calls = [call for call in self.record.history.operations if call.invoked in self.callers]
        return [call for call in calls if self.named & {call.invoked, call.completed} or self.items.has_value(call.argument)]

    @cached_property
    def connections(self) -> list[list[ConnectionRow]]:
        """The rows of each troubled connection."""
        return list(describe_connections(self.trace))

    @cached_property
    def requests(self) -> list[HttpRequest]:
        """The HTTP requests of the trace."""
        return read_http_requests(self.trace)

    @cached_property
    def first_action(self) -> int:
        """The index of the first fault or call, or 0."""
        return next((event.index for event in self.trace if event.kind in ("strike", "invoke")), 0)

    @cached_property
    def stacks(self) -> dict[int, tuple[SourceLine, ...]]:
        """The stack of each event that belongs to a reaction of the hosts' code."""
        effects = self.recording.effects if self.recording else ()
        return {effect.event.index: effect.stack for effect in effects if isinstance(effect, Output) and effect.stack}

    def find_interrupted(self, moments: Sequence[tuple[str | None, float]]) -> set[float]:
        """Return the last position before each fault at which its host acted.  `moments` has hosts and positions, in order."""
        found = set()
        for strike in self.record.strikes:
            if strike.struck:
                found.update([position for host, position in moments if host in strike.hosts and position < strike.index][-1:])
        return found

    def find_stack(self, index: int) -> tuple[SourceLine, ...]:
        """Return the user's own frames that caused an event, if they were recorded."""
        return tuple(line for line in self.stacks.get(index, ()) if not is_installed(line.file))


def select_rows(candidates: Sequence[Candidate], limit: int | None) -> list[StoryRow]:
    """Return at most `limit` rows in the order of time, or all for None.  A row is left out if chosen rows have all of its events."""
    uses: Counter[Hashable] = Counter()
    shown: set[int] = set()
    said: set[tuple[str, str]] = set()
    chosen: list[int] = []
    heap = [(-_weigh(candidate, uses), -place) for place, candidate in enumerate(candidates)]
    heapq.heapify(heap)
    while heap and len(chosen) != limit:
        place = -heapq.heappop(heap)[1]
        row, topics = candidates[place]
        if row.events and not row.stack and shown.issuperset(row.events):
            continue
        if limit is not None:
            weight = _weigh(candidates[place], uses)
            if weight < _FLOOR:
                continue
            if row.kind == "decision" and (row.host, row.text) in said:
                continue
            if heap and (-weight, -place) > heap[0]:  # of equal rows, the latest is chosen
                heapq.heappush(heap, (-weight, -place))
                continue
        chosen.append(place)
        shown.update(row.events)
        said.add((row.host, row.text))
        uses.update(topics.keys())
    ranks = {place: rank for rank, place in enumerate(chosen)}
    rows = [replace(candidates[place].row, rank=ranks[place]) for place in sorted(chosen)]
    return sorted(rows, key=lambda row: (row.time, row.index))


def fold_starts(context: Context, candidates: Sequence[Candidate]) -> list[Candidate]:
    """Merge the routine rows of each start into one.  A later step is routine if the host also took it before the first action."""
    rows = dict(enumerate(candidates))
    steps = {
        place: (row.host, re.sub(r"\d+", "", row.text) if row.kind == "process" else row.text)  # process ids differ between starts
        for place, (row, topics) in rows.items()
        if row.kind in ("process", "file") and max(topics.values()) <= ITEM
    }
    usual = {step for place, step in steps.items() if candidates[place].row.index < context.first_action}
    routine = {place: candidates[place].row for place, step in steps.items() if step in usual}
    for start, end in _list_starts(context.trace):
        places = [place for place, row in routine.items() if row.host == start.host and start.index <= row.index < end]
        if len(places) > 1:
            until = max(rows.pop(place).row.time for place in places)
            text = f"{start.kind}s, with {len(places)} routine steps until {seconds(until)}"
            rows[places[0]] = Candidate(StoryRow(start.time, start.index, str(start.host), "folded", text=text), {"start": RARE / 2})
    return list(rows.values())


def _list_starts(trace: Sequence[TraceEvent]) -> Iterator[tuple[TraceEvent, int]]:
    """Yield each start after which its host received data, with the index of that delivery."""
    starting: dict[str | None, TraceEvent] = {}
    for event in trace:
        if event.kind in ("start", "restart"):
            starting[event.host] = event
        elif event.kind == "deliver" and event.host in starting and event.detail["sender"] != event.host and carries_data(event):
            yield starting.pop(event.host), event.index


def fold_hosts(candidates: Sequence[Candidate]) -> list[Candidate]:
    """Merge the rows in which many hosts do the same into the earliest one.  No row is merged across a fault or a host's repetition."""
    faults = sorted(row.index for row, _ in candidates if row.kind == "fault")
    repeats: Counter[Hashable] = Counter()
    groups: defaultdict[Hashable, list[Candidate]] = defaultdict(list)
    for candidate in candidates:
        row = candidate.row
        deed = bisect_right(faults, row.index), row.reaction, row.text, row.stack
        repeats[row.host, deed] += 1
        groups[deed, repeats[row.host, deed]].append(candidate)
    folded = []
    for group in groups.values():
        folded += [_merge(group)] if len(group) >= _MANY_HOSTS else group
    return folded


def _merge(group: Sequence[Candidate]) -> Candidate:
    first, *others = sorted((row for row, _ in group), key=lambda row: (row.time, row.index))
    heaviest = max(group, key=lambda candidate: _weigh(candidate, Counter()))
    events = tuple(index for row in (first, *others) for index in row.events)
    return Candidate(replace(first, events=events, others=tuple(row.host for row in others)), heaviest.topics)


def _weigh(candidate: Candidate, uses: Counter[Hashable]) -> float:
    return sum(weight / (1 + uses[topic]) for topic, weight in candidate.topics.items())
