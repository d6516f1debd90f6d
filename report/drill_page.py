"""A drill's report as one HTML page with the timeline drawn: no script, no network, readable in print and in the dark.

The picture is drawn twice by the same code, first the moments around the failure, then the whole run: between the failure and the recovery
there is often less than a second of ten.  All that comes from a scenario is escaped text.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import floor, log10

from .drill import Call, DrillReport, Lane, Moment
from .drill_text import COUNTS, KINDS, count_text, identity, lost_text, took
from .formatting import clean, short
from .page import asset, safe

__all__ = ["drill_page"]

WIDTH, LEFT, RIGHT = 1040, 130, 14
"""Pixels: of a picture, and of its margins, where hosts have their names."""

LANE, PLOT = 22, 120
"""Pixels: height of a host's lane, and of the plot of the calls."""

MARKER = 20
"""Pixels between two numbered marks that stand side by side; closer ones go below each other."""

LONGEST = 16
"""Characters of a host's name that fit there."""

MOST = 4000
"""Calls that are drawn; of more, only every n-th that succeeded."""

SHORTEST = 0.001
"""Seconds at the foot of the plot of calls, whose scale is logarithmic."""


def drill_page(report: DrillReport) -> str:
    """The whole page."""
    title = f"{report.drill} {report.verdict}: {report.scenario}"
    body = "".join(
        (
            _head(report),
            _pictures(report),
            _section("Timeline", _timeline(report)),
            _section("Checks", _rows((one.status.value, one.name, one.said) for one in report.checks)),
            _section("Calls", _counts(report)),
            _section("Invariants", _rows((one.status.value, one.name, one.reason) for one in report.verdicts)),
            _section("Evidence", f"<pre>{safe(_lines(report.evidence))}</pre>") if report.evidence else "",
            _section("Facts", _pairs((name, str(value)) for name, value in report.facts.items())) if report.facts else "",
            _section("Identity", _pairs([*identity(report), ("injected", report.fault), ("expected", report.expected)])),
            _section("Repeat it", f"<pre>{safe(_lines(filter(None, (report.command, report.replay))))}</pre>"),
        )
    )
    return "".join(
        (
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            f"<title>{safe(clean(title, 200))}</title><style>{asset('drill.css')}</style></head><body><main>{body}</main></body></html>\n",
        )
    )


# -- words ------------------------------------------------------------------------------------------


def _lines(lines: Iterable[str]) -> str:
    return "\n".join(clean(line, 2000) for line in lines)


def _head(report: DrillReport) -> str:
    mutant = f" with the planted bug {report.mutant}" if report.mutant else ""
    reason = f'<p class="reason">{safe(clean(report.reason, 1000))}</p>' if report.reason else ""
    failover = [] if report.to_failover is None else [("failover after", took(report.to_failover))]
    tiles = [("detected after", took(report.to_detect)), *failover, ("recovered after", took(report.to_recover))]
    date = f", {safe(clean(report.date))}" if report.date else ""
    tiles += [(name, count_text(report.counts, name)) for name in ("acknowledged", "lost", "duplicated", "stale", "pending")]
    shown = "".join(f"<div><dt>{name}</dt><dd>{safe(text)}</dd></div>" for name, text in tiles)
    return (
        f'<header><h1><span class="badge {report.status.value}">{report.verdict}</span> {safe(clean(report.drill, 200))}'
        f"<small> {safe(clean(report.scenario, 300))}{safe(clean(mutant, 200))}, seed {report.seed}{date}</small></h1>"
        f'<p>{safe(clean(report.about, 1000))}</p>{reason}<dl class="tiles">{shown}</dl></header>'
    )


def _section(title: str, content: str) -> str:
    return f"<section><h2>{title}</h2>{content}</section>"


def _rows(rows: Iterable[tuple[str, str, str]]) -> str:
    """Things with a status: what, and what was found."""
    cells = (
        f'<tr><td><span class="dot {status}"></span>{status}</td><td>{safe(clean(name, 400))}</td><td>{safe(clean(said, 2000))}</td></tr>'
        for status, name, said in rows
    )
    return f'<table class="checks">{"".join(cells)}</table>'


def _pairs(pairs: Iterable[tuple[str, str]]) -> str:
    rows = (f"<dt>{safe(clean(name, 200))}</dt><dd>{safe(clean(text, 2000))}</dd>" for name, text in pairs)
    return f'<dl class="pairs">{"".join(rows)}</dl>'


def _timeline(report: DrillReport) -> str:
    injected = report.at("injected")
    rows = []
    for number, moment in enumerate(report.timeline, 1):
        since = "" if injected is None else f"{moment.time - injected:+.3f} s"
        rows.append(
            f'<tr><td><span class="number {moment.kind}">{number}</span></td><td>{moment.time:.3f} s</td><td>{since}</td>'
            f"<td>{KINDS[moment.kind]}</td><td>{safe(clean(moment.text, 600))}</td></tr>"
        )
    return f'<table class="moments">{"".join(rows)}</table>'


def _counts(report: DrillReport) -> str:
    head = "".join(f"<th>{name}</th>" for name in COUNTS)
    numbers = "".join(f"<td>{count_text(report.counts, name)}</td>" for name in COUNTS)
    return f'<table class="counts"><tr>{head}</tr><tr>{numbers}</tr></table><p>Lost: {safe(lost_text(report))}.</p>'


# -- pictures ---------------------------------------------------------------------------------------


def _pictures(report: DrillReport) -> str:
    whole = (0.0, max(report.ended, 0.001))
    near = _around(report, whole)
    clock = "real" if report.real else "virtual"
    pictures = []
    if near is not None:
        pictures.append(f"<figure>{_Picture(report, near).svg()}<figcaption>Around the failure, in {clock} seconds.</figcaption></figure>")
    legend = (
        '<span class="key first"></span> holds the first role <span class="key role"></span> runs <span class="key down"></span> down '
        '<span class="key paused"></span> paused <span class="key cut"></span> cut off. '
        'Calls by how long they took: <span class="dot ok"></span>acknowledged <span class="dot fail"></span>refused '
        '<span class="dot info"></span>no answer'
    )
    pictures.append(f"<figure>{_Picture(report, whole).svg()}<figcaption>The whole run. {legend}</figcaption></figure>")
    return _section("What happened", "".join(pictures))


def _around(report: DrillReport, whole: tuple[float, float]) -> tuple[float, float] | None:
    """From shortly before the failure to shortly after the recovery; None if that is most of the run."""
    injected = report.at("injected")
    if injected is None:
        return None
    later = [moment.time for moment in report.moments if moment.kind in ("symptom", "detected", "degraded", "failover", "recovered")]
    length = max(max(later, default=injected) - injected, 0.05)
    begin, end = max(injected - 0.3 * length, whole[0]), min(injected + 1.3 * length, whole[1])
    return (begin, end) if end - begin < 0.7 * (whole[1] - whole[0]) else None


class _Picture:
    """Hosts as lanes, calls as dots, the timeline's entries as numbered lines, from `begin` to `end`."""

    def __init__(self, report: DrillReport, span: tuple[float, float]) -> None:
        self.report = report
        self.begin, self.end = span
        self.marks = [*self._marks()]
        self.top = MARKER * (1 + max((row for _, _, _, row in self.marks), default=0)) + 6
        self.plot = self.top + LANE * len(report.lanes) + 16
        self.height = self.plot + PLOT + 22

    def svg(self) -> str:
        parts = [*self._ticks(), *self._lanes(), *self._calls(), *self._lines()]
        return f'<svg viewBox="0 0 {WIDTH} {self.height}" role="img" aria-label="Timeline of the drill">{"".join(parts)}</svg>'

    def _x(self, time: float) -> float:
        share = (min(max(time, self.begin), self.end) - self.begin) / (self.end - self.begin)
        return round(LEFT + share * (WIDTH - LEFT - RIGHT), 1)

    def _marks(self) -> Iterator[tuple[int, Moment, float, int]]:
        """Each moment in sight with its number, its place, and its row: marks do not cover each other."""
        rows: list[float] = []
        for number, moment in enumerate(self.report.timeline, 1):
            if not self.begin <= moment.time <= self.end:
                continue
            x = self._x(moment.time)
            row = next((row for row, last in enumerate(rows) if x - last >= MARKER), len(rows))
            rows[row : row + 1] = [x]
            yield number, moment, x, row

    def _ticks(self) -> Iterator[str]:
        step = _step(self.end - self.begin)
        place = floor(self.begin / step) + 1
        digits = max(-floor(log10(step)), 0)
        while place * step < self.end:
            x = self._x(place * step)
            yield f'<path class="rule" d="M{x} {self.top}V{self.plot + PLOT}"/>'
            yield f'<text class="tick" x="{x}" y="{self.height - 6}">{place * step:.{digits}f} s</text>'
            place += 1

    def _lanes(self) -> Iterator[str]:
        for row, lane in enumerate(self.report.lanes):
            y = self.top + row * LANE
            name = safe(_host(lane.host))
            yield f'<text class="host" x="{LEFT - 8}" y="{y + 15}">{name}<title>{safe(clean(lane.host, 300))}</title></text>'
            yield from self._lane(lane, y)

    def _lane(self, lane: Lane, y: int) -> Iterator[str]:
        # What befell a host is drawn over what it took itself for.
        for stretch in sorted(lane.stretches, key=lambda one: one.kind != "role"):
            if stretch.end < self.begin or stretch.begin > self.end:
                continue
            left, right = self._x(stretch.begin), self._x(stretch.end)
            first = stretch.kind == "role" and stretch.label == self.report.first_role != ""
            kind = "first" if first else stretch.kind
            width = round(max(right - left, 1.0), 1)
            said = safe(clean(f"{lane.host} {stretch.label or 'runs'}, {stretch.begin:.3f} to {stretch.end:.3f} s", 300))
            yield f'<rect class="{kind}" x="{left}" y="{y + 3}" width="{width}" height="{LANE - 6}"><title>{said}</title></rect>'
            if stretch.label and stretch.kind == "role" and width > 7 * len(stretch.label) + 8:
                yield f'<text class="role" x="{left + 5}" y="{y + 15}">{safe(short(stretch.label, 40))}</text>'

    def _calls(self) -> Iterator[str]:
        """Dots: how long each call took, by when it began."""
        longest = max((call.took for call in self.report.calls), default=0.0)
        decades = max(log10(max(longest, 0.01) / SHORTEST), 1.0)
        for power in range(floor(decades) + 1):
            y = round(self.plot + PLOT * (1 - power / decades), 1)
            yield f'<path class="rule" d="M{LEFT} {y}H{WIDTH - RIGHT}"/>'
            yield f'<text class="scale" x="{LEFT - 8}" y="{y + 4}">{_length(SHORTEST * 10**power)}</text>'
        for call in self._shown():
            height = min(max(log10(max(call.took, SHORTEST) / SHORTEST) / decades, 0.0), 1.0)
            y = round(self.plot + PLOT * (1 - height), 1)
            said = safe(clean(f"{call.text}: {call.outcome} after {call.took:.3f} s", 300))
            yield f'<circle class="{call.outcome}" cx="{self._x(call.begin)}" cy="{y}" r="2.6"><title>{said}</title></circle>'

    def _shown(self) -> list[Call]:
        calls = [call for call in self.report.calls if self.begin <= call.begin <= self.end]
        each = len(calls) // MOST + 1
        return [call for place, call in enumerate(calls) if call.outcome != "ok" or place % each == 0]

    def _lines(self) -> Iterator[str]:
        for number, moment, x, row in self.marks:
            y = MARKER * row + 12
            yield (
                f'<g class="mark {moment.kind}"><title>{safe(clean(f"{KINDS[moment.kind]}: {moment.text}", 400))}</title>'
                f'<path d="M{x} {y}V{self.plot + PLOT}"/><circle cx="{x}" cy="{y}" r="8"/><text x="{x}" y="{y + 4}">{number}</text></g>'
            )


def _step(length: float) -> float:
    """Seconds between two ticks: 1, 2 or 5 times a power of ten, so that there are about ten."""
    least = length / 10
    power = 10.0 ** floor(log10(least))
    return next(power * factor for factor in (1, 2, 5, 10) if power * factor >= least)


def _host(name: str) -> str:
    """A name that fits into the margin; its end tells hosts apart."""
    name = clean(name)
    return name if len(name) <= LONGEST else f"{name[:5]}\u2026{name[6 - LONGEST :]}"


def _length(seconds: float) -> str:
    return f"{seconds:g} s" if seconds >= 1 else f"{seconds * 1000:g} ms"
