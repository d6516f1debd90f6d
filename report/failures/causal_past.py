"""Summarise the causal past of a violation in a few lines.

A causal past (`properties/graph.py`) is exact but long: an election, a recovery from disk and half a second of heartbeats are hundreds of
events.  Lines are therefore chosen by their weight and by their distance from the violation.  The weights are, heaviest first:

1. events that the verdict names
2. faults injected before the last of those events, and their effects: kills, restarts, cuts
3. client operations
4. messages to and from clients, and lost messages
5. other messages with new content, and changes of role or phase
6. everything else: heartbeats and their replies, TCP handshakes, disk operations, kill points

A line's distance is the number of events between it and the violation, or the next event that the verdict names.  Heavier lines have their
distance divided by a larger factor (`_REACH`).  So a heartbeat just before the violation displaces the election at the start of the run,
but not the fault there.

Irregular deliveries (`messages.py`) get their own lines, and rank below only the first weight.  Any other message is shown as its delivery.
Repeats on a link share one line with a count, until a line of the first three weights intervenes.

By default the listing does not open with heartbeats.  They are left out until both a fault or operation and another message have been
listed.  A heartbeat stays if it was lost or irregular after a fault, or if it is one of a few irregular deliveries.

Faults are listed although most are not causes in Lamport's sense: they act by preventing events.

Cost: one pass over the trace, and sorting the lines.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ..formatting import event_text, format_count, instant, kept_text, value_text
from ..messages import Arrow, arrows
from ..segments import segment_of

__all__ = ["fault_events", "past_lines"]

_FAULTS = frozenset({"strike", "kill", "power-loss", "restart", "pause", "resume", "cut", "heal", "crash", "exit", "calm"})
NUMBER = re.compile(r"\d+(?:\.\d+)?(?:e-?\d+)?")
_HANDSHAKE = ("syn", "syn-ack", "ack")
_STATE_KEYS = frozenset({"role", "phase"})
_OWN, _FAULT, _OPERATION, _NOTABLE, _NEW, _REST = range(6)
_REACH = {_FAULT: 1024, _OPERATION: 64, _NOTABLE: 16, _NEW: 4, _REST: 1}
"""The divisor of a line's distance, by weight."""
_FEW_IRREGULAR = 5
"""The most irregular deliveries in a past for which each may be the cause.  More of them, before any fault, are the network's noise."""
_HORIZON = 2
"""Lines of the two lightest weights are dropped beyond a weighted distance of this many times the limit, even if there is room."""


def fault_events(record: Record, past: Collection[int]) -> list[int]:
    """Return the indices of the faults injected up to the last event of `past`, and of their direct effects, in order."""
    assert record.trace is not None
    last = max(past, default=-1)
    struck = {strike.index for strike in record.strikes if strike.struck}
    return [event.index for event in record.trace if event.index <= last and (event.index in struck or event.cause in struck)]


@dataclass
class _Line:
    """A line that may be printed for a causal past.  It summarizes `events` events, and `weight` is its priority.

    It may merge `count` messages, the last at time `until`.  `alike` is False if their texts differ.
    """

    event: TraceEvent
    weight: int
    text: str
    events: int = 1
    count: int = 1
    until: float = 0.0
    alike: bool = True
    irregular: bool = False
    last: int = 0
    """The index of the last event merged into this line."""
    arrow: Arrow | None = None

    def __str__(self) -> str:
        like = "" if self.alike else ", and the like"
        more = f"{like}   ({self.count} times until {instant(self.until)})" if self.count > 1 else ""
        return f"{self.event.time:12.6f} s  {self.event.host or '-':6} {self.text}{more}".rstrip()


def past_lines(
    record: Record, past: Collection[int], own: Collection[int] = (), limit: int | None = 40, *, all_irregular: bool = False
) -> list[str]:
    """Return the lines for the events whose indices are in `past`, after one line that counts the events left out.

    Args:
        record: the run, with its trace.
        past: indices of the events of the past.
        own: indices of the events that the verdict names.
        limit: the maximum number of lines, or None for no limit.
        all_irregular: list irregular deliveries without counting them against the limit, and leave out the opening heartbeats.

    Raises:
        ValueError: `limit` is less than 1.
    """
    if limit is not None and limit < 1:
        raise ValueError(f"a causal past cannot be shown in {limit} lines: give a limit of at least 1, or None for no limit")
    assert record.trace is not None
    builder = _LineBuilder(record.trace, past, own)
    lines = builder.lines
    candidates = _skip_opening_heartbeats(lines, builder.heartbeats) if all_irregular else lines
    chosen = lines if limit is None else _choose(candidates, sorted(past), sorted(own), limit, all_irregular)
    left = sum(line.events for line in lines) - sum(line.events for line in chosen)
    hidden = sum(line.irregular for line in lines) - sum(line.irregular for line in chosen)
    warning = f", among them {hidden} late, duplicated or delivered across a pause: raise the limit" if hidden else ""
    told = [str(line) for line in sorted(chosen, key=lambda line: line.event.index)]
    return [*([f"({format_count(left, 'event')} of less weight left out{warning})"] if left else []), *told]


def _skip_opening_heartbeats(lines: Sequence[_Line], heartbeats: Collection[tuple[str, str, str]]) -> list[_Line]:
    """Return the lines without the heartbeats at the start.  `heartbeats` holds the sender, receiver and type of each series."""
    kept: list[_Line] = []
    noisy = sum(line.irregular for line in lines) > _FEW_IRREGULAR
    faulted = acted = spoke = False
    for place, line in enumerate(lines):
        if line.weight == _OWN and line.event.kind not in ("invoke", "complete"):
            # The message just before an observation or a crash may be its cause, even if it is a heartbeat.
            start = place - 1 if place and lines[place - 1] not in kept else place
            return [*kept, *lines[start:]]
        if acted and spoke:
            return [*kept, *lines[place:]]
        arrow = line.arrow
        if arrow is None:
            faulted = faulted or line.weight == _FAULT
            acted = acted or line.weight <= _OPERATION
        elif (arrow.sender, arrow.to, arrow.type) not in heartbeats:
            spoke = True
        elif line.irregular:
            if noisy and not faulted:
                continue
        elif not (faulted and arrow.why):
            continue
        kept.append(line)
    return kept


def _find_heartbeats(flights: Sequence[Arrow]) -> set[tuple[str, str, str]]:
    """Return the sender, receiver and type of each series of messages that are mostly routine."""
    total = Counter((arrow.sender, arrow.to, arrow.type) for arrow in flights)
    routine = Counter((arrow.sender, arrow.to, arrow.type) for arrow in flights if arrow.routine)
    return {series for series, count in routine.items() if 2 * count > total[series]}


def _choose(lines: Sequence[_Line], past: Sequence[int], own: Sequence[int], limit: int, all_irregular: bool) -> list[_Line]:
    """Return the highest-ranked lines that fit in `limit`.  `past` and `own` must be sorted."""

    def distance(line: _Line) -> float:
        if line.weight == _OWN:
            return 0.0
        index = max(line.last, line.event.index)
        place, following = bisect_left(past, index), bisect_left(own, index)
        to_end = len(past) - place
        # The causes of earlier evidence count too, but less than the causes of the violation itself.
        to_own = 4 * (bisect_left(past, own[following]) - place + 1) if following < len(own) else to_end
        return min(to_end, to_own) / _REACH[line.weight]

    ranked = sorted(lines, key=lambda line: (line.weight != _OWN, not line.irregular, distance(line), -line.event.index))
    near = [line for line in ranked if line.weight <= _NOTABLE or distance(line) <= _HORIZON * limit]
    if not all_irregular:
        return near[:limit]
    return [line for line in near if line.irregular] + [line for line in near if not line.irregular][:limit]


class _LineBuilder:
    """A builder that makes one pass over a trace and creates the lines for the events in `past`."""

    def __init__(self, trace: Sequence[TraceEvent], past: Collection[int], own: Collection[int]) -> None:
        self._own = own
        self._lost = _unsynced_at_power_loss(trace)
        self._clients = {event.host for event in trace if event.kind == "invoke"}
        flights = arrows(trace)
        self.heartbeats = _find_heartbeats(flights)
        self._flights = {trace[arrow.end].index: arrow for arrow in flights if arrow.end is not None}
        self._sends = {trace[arrow.start].index: arrow for arrow in reversed(flights)}
        # Show a message by its delivery or drop, if that event is in the past.
        told = {event.cause for event in trace if event.index in past and event.kind in ("deliver", "drop")}
        self.lines: list[_Line] = []
        self._open: dict[tuple[object, ...], _Line] = {}
        for event in trace:
            if event.index not in past:
                continue
            if event.kind == "send" and event.index in told and event.index not in own:
                continue
            self._add_event(event)

    def _add_event(self, event: TraceEvent) -> None:
        arrow = self._flights.get(event.index) or self._sends.get(event.index)
        irregular = arrow.irregular if arrow is not None and event.kind == "deliver" else ""
        if irregular:
            weight = _OWN if event.index in self._own else _NOTABLE
            line = _Line(event, weight, f"{_describe_event(event)}   ({irregular})", irregular=True, arrow=arrow)
            # A merged line is placed at its first message, so later repeats would seem to precede this delivery.
            self._open = {key: shared for key, shared in self._open.items() if key[:2] != (event.detail.get("sender"), event.host)}
        elif event.index in self._own:
            line = _Line(event, _OWN, _describe_event(event))
        elif arrow is not None:
            self._message(event, arrow)
            return
        else:
            line = _Line(event, self._weight(event), _describe_event(event))
        if line.weight <= _OPERATION:
            self._open.clear()
        self.lines.append(line)

    def _message(self, event: TraceEvent, arrow: Arrow) -> None:
        words = _describe_event(event) + (f": {arrow.why}" if arrow.why and event.kind == "send" else "")
        link = (arrow.sender, arrow.to, event.kind)
        if not arrow.routine:  # later routine messages repeat this one
            self._open.pop((*link, arrow.type, True), None)
        # Messages that are lost repeatedly on a cut link usually differ only in their numbers.
        pattern = NUMBER.sub("0", words) if arrow.why or event.kind == "drop" else words
        key = (*link, arrow.type if arrow.routine else pattern, arrow.routine)
        line = self._open.get(key)
        if line is None:
            self._open[key] = line = _Line(event, self._message_weight(event, arrow), words, events=0, count=0, arrow=arrow)
            self.lines.append(line)
        line.events, line.count, line.until = line.events + 1, line.count + 1, event.time
        line.last = event.index
        line.alike = line.alike and line.text == words

    def _message_weight(self, event: TraceEvent, arrow: Arrow) -> int:
        """Return the priority of a message's line, which decides whether it is printed when lines are limited."""
        if arrow.routine:
            return _REST
        lost = bool(arrow.why) or event.kind == "drop"
        segment = segment_of(event.detail)
        if segment is not None and segment.kind in _HANDSHAKE and not lost:
            return _REST
        if lost or arrow.sender in self._clients or arrow.to in self._clients:
            return _NOTABLE
        # A message that was delivered outside the causal past did not influence the violation.
        return _REST if event.kind == "send" else _NEW

    def _weight(self, event: TraceEvent) -> int:
        if event.kind in _FAULTS or event.index in self._lost or "failed" in event.detail:
            return _FAULT
        if event.kind in ("invoke", "complete"):
            return _OPERATION
        if event.kind == "suspend" or ("step" in event.detail and event.detail.get("delay")):
            return _NOTABLE
        return _NEW if event.kind == "observe" and not _STATE_KEYS.isdisjoint(event.detail) else _REST


def _unsynced_at_power_loss(trace: Sequence[TraceEvent]) -> set[int]:
    """Return the indices of the disk operations that were unsynced when their host lost power."""
    pending: dict[tuple[str | None, object], list[int]] = {}
    found: set[int] = set()
    for event in trace:
        file = event.host, event.detail.get("path")
        if event.kind == "disk" and event.detail["operation"] in ("write", "append", "truncate"):
            pending.setdefault(file, []).append(event.index)
        elif event.kind == "disk" and event.detail["operation"] == "fsync" and "failed" not in event.detail:
            pending.pop(file, None)
        elif event.kind == "power-loss":
            for other in [key for key in pending if key[0] == event.host]:
                found.update(pending.pop(other))
    return found


def _describe_event(event: TraceEvent) -> str:
    words = event_text(event)
    if event.kind == "strike":
        words = f"{value_text(event.detail.get('fault'))} {value_text(event.detail.get('target') or '')}"
    elif event.kind == "power-loss":
        words = kept_text(event.detail)
    return f"{event.kind}  {words}".rstrip()
