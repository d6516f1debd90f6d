"""Render a drill report as one HTML page that needs no script or network, and works in print and in dark mode.

The markup is in `templates/drill.html`, and this module computes the coordinates of the diagram.  The page shows the diagram twice, as a
close-up and for the whole run, because recovery often takes less than a tenth of the run.
"""

from collections.abc import Iterator
from math import floor, log10

from ..formatting import clean
from ..page import render_template
from .result import DrillLane, DrillReport
from .text import COUNTS, KINDS, count_text, format_drill_seconds, identity, lost_text

__all__ = ["drill_page"]

WIDTH, LEFT, RIGHT = 1040, 130, 14
"""The width of the diagram and of its margins, in pixels.  The left margin holds the host names."""

LANE, PLOT = 22, 120
"""The height of a host's lane and of the latency plot, in pixels."""

MARKER = 20
"""The least distance between two numbered markers, in pixels.  Closer markers are stacked."""

LONGEST = 16
"""The most characters of a host name that fit in the margin."""

MOST = 4000
"""The number of calls above which successful calls are sampled.  Unsuccessful calls are always drawn."""

SHORTEST = 0.001
"""The latency at the bottom of the logarithmic plot, in seconds."""


def drill_page(report: DrillReport) -> str:
    """Return the report as a complete HTML page."""
    end = max(report.ended, 0.001)
    span = _close_up_span(report, end)
    return render_template(
        "drill.html",
        report=report,
        close_up=None if span is None else _Diagram(report, *span),
        overview=_Diagram(report, 0.0, end),
        counts={name: count_text(report.counts, name) for name in COUNTS},
        lost=lost_text(report),
        identity=identity(report),
        labels=KINDS,
        format_seconds=format_drill_seconds,
    )


def _close_up_span(report: DrillReport, ended: float) -> tuple[float, float] | None:
    """Return the times from just before the injection to just after the recovery, or None if that is most of the run."""
    injected = report.at("injected")
    if injected is None:
        return None
    later = [moment.time for moment in report.moments if moment.kind in ("symptom", "detected", "degraded", "failover", "recovered")]
    length = max(max(later, default=injected) - injected, 0.05)
    begin, end = max(injected - 0.3 * length, 0.0), min(injected + 1.3 * length, ended)
    return (begin, end) if end - begin < 0.7 * ended else None


class _Diagram:
    """The layout of the diagram from `begin` to `end`: hosts as lanes, calls as dots, and timeline entries as numbered markers."""

    width, left, right, lane_height = WIDTH, LEFT, WIDTH - RIGHT, LANE

    def __init__(self, report: DrillReport, begin: float, end: float) -> None:
        self.report = report
        self.begin, self.end = begin, end
        self.markers = [*self._place_markers()]
        self.top = max((y for _, _, _, y, _ in self.markers), default=12) + 14
        self.bottom = self.top + LANE * len(report.lanes) + 16 + PLOT
        self.height = self.bottom + 22
        longest = max((call.took for call in report.calls), default=0.0)
        self._decades = max(log10(max(longest, 0.01) / SHORTEST), 1.0)

    def _x(self, time: float) -> float:
        share = (min(max(time, self.begin), self.end) - self.begin) / (self.end - self.begin)
        return round(LEFT + share * (WIDTH - LEFT - RIGHT), 1)

    def _y(self, latency: float) -> float:
        share = min(log10(max(latency, SHORTEST) / SHORTEST) / self._decades, 1.0)
        return round(self.bottom - PLOT * share, 1)

    def _place_markers(self) -> Iterator[tuple[int, str, float, int, str]]:
        """Yield (number, kind, x, y, tooltip) for each visible timeline entry, in the first row where it overlaps no other."""
        rows: list[float] = []
        for number, moment in enumerate(self.report.timeline, 1):
            if not self.begin <= moment.time <= self.end:
                continue
            x = self._x(moment.time)
            row = next((row for row, last in enumerate(rows) if x - last >= MARKER), len(rows))
            rows[row : row + 1] = [x]
            yield number, moment.kind, x, MARKER * row + 12, f"{KINDS[moment.kind]}: {moment.text}"

    def time_ticks(self) -> Iterator[tuple[float, str]]:
        """Yield (x, label) for each tick of the time axis."""
        step = _tick_step(self.end - self.begin)
        index = floor(self.begin / step) + 1
        digits = max(-floor(log10(step)), 0)
        while index * step < self.end:
            yield self._x(index * step), f"{index * step:.{digits}f} s"
            index += 1

    def latency_ticks(self) -> Iterator[tuple[float, str]]:
        """Yield (y, label) for each power of ten on the latency axis."""
        for power in range(floor(self._decades) + 1):
            seconds = SHORTEST * 10**power
            yield self._y(seconds), f"{seconds:g} s" if seconds >= 1 else f"{seconds * 1000:g} ms"

    def lanes(self) -> Iterator[tuple[DrillLane, str, int]]:
        """Yield (lane, shortened host name, y) for each host."""
        for row, lane in enumerate(self.report.lanes):
            yield lane, _shorten_host(lane.host), self.top + row * LANE

    def bars(self, lane: DrillLane) -> Iterator[tuple[str, float, float, str, str]]:
        """Yield (CSS class, x, width, label, tooltip) for each visible state of a host.  The label is empty if it does not fit."""
        # Roles come first, so that faults are drawn over them.
        for stretch in sorted(lane.stretches, key=lambda one: one.kind != "role"):
            if stretch.end < self.begin or stretch.begin > self.end:
                continue
            left, right = self._x(stretch.begin), self._x(stretch.end)
            first = stretch.kind == "role" and stretch.label == self.report.first_role != ""
            width = round(max(right - left, 1.0), 1)
            label = stretch.label if stretch.kind == "role" and width > 7 * len(stretch.label) + 8 else ""
            tooltip = f"{lane.host} {stretch.label or 'runs'}, {stretch.begin:.3f} to {stretch.end:.3f} s"
            yield "first" if first else stretch.kind, left, width, label, tooltip

    def dots(self) -> Iterator[tuple[str, float, float, str]]:
        """Yield (outcome, x, y, tooltip) for the visible calls.  x is the start of a call and y its latency."""
        calls = [call for call in self.report.calls if self.begin <= call.begin <= self.end]
        stride = len(calls) // MOST + 1
        for index, call in enumerate(calls):
            if call.outcome != "ok" or index % stride == 0:
                yield call.outcome, self._x(call.begin), self._y(call.took), f"{call.text}: {call.outcome} after {call.took:.3f} s"


def _tick_step(length: float) -> float:
    """Return the seconds between ticks: 1, 2 or 5 times a power of ten, for at most ten ticks."""
    least = length / 10
    power = 10.0 ** floor(log10(least))
    return next(power * factor for factor in (1, 2, 5, 10) if power * factor >= least)


def _shorten_host(name: str) -> str:
    """Shorten a host name to fit the margin.  Keep its end, where host names usually differ."""
    name = clean(name)
    return name if len(name) <= LONGEST else f"{name[:5]}\u2026{name[6 - LONGEST :]}"
