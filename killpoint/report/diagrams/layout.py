"""Lay out a space-time diagram: choose the lanes, and place events on a compressed vertical time axis.

A cluster may be idle for 40 ms and then do thirty things in 5 ms.  A linear axis (as in Jepsen's timeline) cannot show both, and one row
per event (as in ShiViz) loses time.  Here the height of a gap is proportional to the square root of its duration.  Bursts expand and idle
periods shrink, while ticks show the actual time.

Events at the same instant are spread over a few pixels in causal order.  Each is one row below its cause and below its host's previous
event, so every arrow points down.  Consecutive sends of one host share a row.

The page's script spaces the lanes to fit the window.  It also zooms, and folds periods without notable events.

Cost: one pass over the events.  Heights are in pixels.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from math import sqrt

import msgspec

from ...sim.recording.trace import TraceEvent
from ..formatting import CONNECTION_FAULTS

__all__ = ["DiagramLayout", "Lane", "arrange"]

TOP = 26.0
ROW = 4.0
"""Height of one row of causally ordered events within an instant."""
LABEL = 13.0
"""The least vertical distance between two labels."""
_ROWS_PER_INSTANT = 30
_STRETCH = ((200, 15.0), (12_000, 9.0))
"""Pairs of (most events, pixels per square root of a millisecond).  Longer traces get 5 pixels."""
_SHARES_ROW = frozenset({"observe", "log", "drop", "strike", "cut", "heal", "calm"})
_LABELLED = frozenset(
    {"invoke", "complete", "kill", "power-loss", "rollback", "restart", "crash", "pause", "resume", "suspend", *CONNECTION_FAULTS}
)


class Lane(msgspec.Struct, frozen=True):
    """One host's column; `client` is True for hosts that call operations."""

    name: str
    client: bool


class DiagramLayout(msgspec.Struct, frozen=True):
    """The positions in a diagram.  `y` has one entry per event, and `height` is the total height."""

    lanes: tuple[Lane, ...]
    y: tuple[float, ...]
    height: float


def arrange(events: Sequence[TraceEvent], hosts: Sequence[str], ended: float) -> DiagramLayout:
    """Place the events of a trace up to `ended` (virtual seconds).  `hosts` gives the order of the lanes.

    A host whose only event is its start gets no lane.
    """
    y, end = _place(events, ended)
    return DiagramLayout(tuple(_lanes(events, hosts)), tuple(y), height=round(end + 30, 1))


def _lanes(events: Sequence[TraceEvent], hosts: Sequence[str]) -> Iterator[Lane]:
    clients = {event.host for event in events if event.kind == "invoke"}
    busy = dict.fromkeys(event.host for event in events if event.host is not None and event.kind != "start")
    for name in [name for name in dict.fromkeys([*hosts, *busy]) if name in busy] or list(hosts):
        yield Lane(name, name in clients)


def _ranks(instant: Sequence[tuple[int, TraceEvent]]) -> dict[int, int]:
    """Return the row of each event of one instant, by event index."""
    rank: dict[int, int] = {}
    latest: dict[str | None, tuple[int, str]] = {}
    for _, event in instant:
        row, kind = latest.get(event.host, (-1, "observe"))
        fan = event.kind == kind == "send"
        own = max(row, 0) if fan or event.kind in _SHARES_ROW else row + 1
        caused = rank.get(event.cause, -1) + 1 if event.cause is not None else 0
        rank[event.index] = max(own, caused)
        if event.host is not None:
            latest[event.host] = (rank[event.index], kind if event.kind in _SHARES_ROW else event.kind)
    return rank


def _place(events: Sequence[TraceEvent], ended: float) -> tuple[list[float], float]:
    """Return the y of each event, and the y of the end of the run."""
    stretch = next((pixels for most, pixels in _STRETCH if len(events) <= most), 5.0)
    y: list[float] = []
    before, bottom = 0.0, TOP
    free: dict[str, float] = {}
    for time, group in groupby(enumerate(events), key=lambda item: item[1].time):
        instant = list(group)
        rank = _ranks(instant)
        row = min(ROW, ROW * _ROWS_PER_INSTANT / max(rank.values(), default=1)) if max(rank.values()) else ROW
        top = bottom + _gap(time - before, stretch)
        for _, event in instant:
            top = max(top, free.get(_column(event), 0.0) - rank[event.index] * row)
        for _, event in instant:
            y.append(round(top + rank[event.index] * row, 1))
            if event.kind == "strike" or event.kind in _LABELLED:
                free[_column(event)] = y[-1] + (3 * LABEL if event.kind == "strike" else LABEL)
        before, bottom = time, max(y[-len(instant) :])
    return y, bottom + _gap(ended - before, stretch)


def _gap(length: float, stretch: float) -> float:
    """Return the height of a gap of `length` seconds."""
    return min(max(stretch * sqrt(length * 1000.0), 1.5), 180.0) if length > 0 else 0.0


def _column(event: TraceEvent) -> str:
    """Return the column of an event's label.  Labels in one column must not overlap."""
    return "" if event.kind == "strike" or event.host is None else event.host
