"""Render the space-time diagram of a run as one self-contained HTML page.

Prior art: Lamport's diagrams, ShiViz (order without time), Maelstrom's messages.svg (static), Jepsen's timeline.html (operations without
messages) and Porcupine (one object's operations).  This page combines hosts, clients, messages, disks, faults and roles.  It also numbers
the verdict's evidence, marks the violation, and highlights its causal past.

The verdict, schedule and legend are plain HTML and need no script.  The run is a compact JSON table (`spacetime_data.py`), which a script
draws to fit the window.

The same record always gives the same bytes.  Data from the run never becomes markup (see `page.py`).  Size: about 75 kB plus 50 bytes per
message.
"""

from collections.abc import Sequence
from math import inf
from re import sub
from typing import Any

import msgspec

from ...properties.verdict import EvidenceRow, Status, Verdict
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ..failures.actions import add_damage, describe_actions
from ..failures.crash_report import CrashReport
from ..failures.race_html import race_report_html
from ..failures.races import RaceReport
from ..failures.statements import statement_report_html
from ..failures.story import Story
from ..failures.timeline_html import failure_html
from ..formatting import clean, event_text, seconds
from ..messages import arrows, message_types
from ..page import asset, document, escape_html, wrap_in_iframe
from ..text import (
    list_run_rows,
    noise_text,
    operation_lines,
    settings_text,
    verdict_lines,
)
from ..verdicts import list_evidence_rows
from ..wire import build_statement_report, label_server_traffic
from .layout import DiagramLayout, arrange
from .spacetime_data import Item, evidence_items, table

__all__ = ["MissingTraceError", "run_title", "spacetime_fragment", "spacetime_html"]

_SCRIPTS = ("run.js", "text.js", "scenery.js", "drawing.js", "details.js", "page.js")
_STATEMENT_ROWS = 200
"""The most rows of a page's table of statements.  A page scrolls, so it shows far more than a terminal."""
_FURTHER_EVENTS = 4
"""If more events of the evidence have no line of their own, as when equal hosts share one, their list is folded."""


class MissingTraceError(ValueError):
    """The record has no trace, because it was made while exploring.  Replay its schedule with the full trace."""


def spacetime_html(
    record: Record,
    *,
    title: str | None = None,
    until: float | None = None,
    races: RaceReport | None = None,
    remarks: Sequence[str] = (),
    story: Story | None = None,
    crashes: CrashReport | None = None,
) -> str:
    """Return the diagram as a complete HTML page, with the timeline of a `story` and `races` above it, and `remarks` beside it.

    Events after `until` (virtual seconds) are left out.

    Raises:
        MissingTraceError: The record has no trace.
    """
    if record.trace is None:
        raise MissingTraceError(
            f"the record of {record.schedule.scenario} (seed {record.schedule.seed}) has no trace to draw: replay its schedule"
        )
    trace = label_server_traffic(record.trace)
    ended = record.ended if until is None else min(record.ended, until)
    events = sorted((event for event in trace if event.time <= ended), key=lambda event: event.index)
    layout = arrange(events, record.hosts, ended)
    flights = arrows(events)
    heading = clean(title or run_title(record), 200)
    data = table(msgspec.structs.replace(record, ended=ended), events, layout, flights)
    items, decisive = evidence_items(record, events)
    statements = build_statement_report(msgspec.structs.replace(record, trace=tuple(events)), _STATEMENT_ROWS, story)
    reports = "" if story is None else failure_html(add_damage(story, crashes), inf if until is None else until)
    reports += race_report_html(races) + statement_report_html(statements, is_open=story is None)
    details = "<pre>" + "\n".join(map(escape_html, remarks)) + "</pre>" if remarks else ""
    if story is None:  # a timeline has the schedule
        details += f"<h2>Schedule</h2>{_schedule_html(record)}"
    side = f"{_summary_html(record, heading, items, decisive, details)}{_PANEL}{_filters(message_types(flights), layout, events)}"
    body = f'<aside class="side">{side}</aside>{_main_html(record, layout, decisive, reports)}'
    return document(heading, "spacetime.css", body, data, _SCRIPTS)


def spacetime_fragment(record: Record, *, height: int = 820, **options: Any) -> str:
    """Return the diagram as an iframe of `height` pixels for a notebook cell.  `options` are passed to `spacetime_html`.

    Raises:
        MissingTraceError: The record has no trace.
    """
    return wrap_in_iframe(spacetime_html(record, **options), height)


def run_title(record: Record) -> str:
    """Return the default heading of a run's diagrams."""
    mutant = f" with {record.schedule.mutant}" if record.schedule.mutant else ""
    return f"{record.schedule.scenario}{mutant}, seed {record.schedule.seed}"


# -- sidebar ----------------------------------------------------------------------------------------


def _summary_html(record: Record, heading: str, items: Sequence[Item], decisive: Item | None, details: str) -> str:
    """Return the top of the sidebar: the verdicts, the HTML of `details` and the statistics."""
    worst = record.status
    verdicts = sorted(record.verdicts, key=lambda verdict: [Status.INVALID, Status.UNKNOWN, Status.VALID].index(verdict.status))
    failed = [verdict for verdict in verdicts if verdict.status is worst is not Status.VALID]
    failures = "".join(_verdict(verdict, record, items if verdict == record.failure else (), decisive) for verdict in failed)
    others = _names("Holds", verdicts, Status.VALID)
    if worst is Status.INVALID:
        others += _names("Undecided, as the run stopped here", verdicts, Status.UNKNOWN)
    badge = f'<span class="badge {worst.value}">{worst.value}</span>'
    return (
        f'<header class="story"><h1>{escape_html(heading)}</h1><p>{badge}</p>{failures}'
        f'{details}{others}<p class="facts">{escape_html(clean(_facts(record)))}</p></header>'
    )


def _facts(record: Record) -> str:
    """Describe the size of the run.  A real run has no digest and no count of disk operations."""
    counts, schedule = record.statistics, record.schedule
    messages = f"{counts.events} events, {counts.messages_sent} messages ({counts.messages_dropped} lost)"
    if not record.digest:
        return f"{record.ended:.3f} seconds of a real run, {messages}; {schedule.budget}"
    conditions = f"{settings_text(record)}{noise_text(schedule.noise, counts.servers.values())}; {schedule.budget}"
    simulated = f"{counts.disk_operations} disk operations; {conditions}; digest {record.digest[:16]}"
    return f"{record.ended:.3f} virtual seconds, {messages}, {simulated}"


def _names(heading: str, verdicts: Sequence[Verdict], status: Status) -> str:
    names = [verdict.name for verdict in verdicts if verdict.status is status]
    return f'<p class="facts">{heading}: {escape_html(clean(", ".join(names), 600))}.</p>' if names else ""


def _verdict(verdict: Verdict, record: Record, items: Sequence[Item], decisive: Item | None) -> str:
    """Return the verdict and its evidence as HTML.  A line about an event in the diagram gets its number and links to it."""
    first, typed = verdict_lines(verdict)[0], list_evidence_rows(verdict, record.history)
    lines = [sub(" {2,}", "  ", row.text.strip()) for row in typed]
    numbers = {id(item): number for number, item in enumerate(items, 1)}
    matched = _match(typed, items)
    rows = [_evidence_row(line, matched.get(place), numbers, decisive) for place, line in enumerate(lines)]
    left = [item for item in items if item not in matched.values()]
    further = [_evidence_row(_item_line(item), item, numbers, decisive) for item in left]
    if len(further) > _FURTHER_EVENTS:
        evidence = f"{_format_evidence(rows)}<details><summary>{len(further)} more events</summary>{_format_evidence(further)}</details>"
    else:
        evidence = _format_evidence(rows + further)
    return f'<p class="reason {verdict.status.value}">{escape_html(first)}</p>{evidence}'


def _format_evidence(rows: Sequence[str]) -> str:
    return f'<ol class="evidence">{"".join(rows)}</ol>' if rows else ""


def _evidence_row(line: str, item: Item | None, numbers: dict[int, int], decisive: Item | None) -> str:
    if item is None:
        return f"<li>{escape_html(line)}</li>"
    last = " last" if item is decisive else ""
    return f'<li data-event="{item.event.index}" tabindex="0"><i class="number{last}">{numbers[id(item)]}</i>{escape_html(line)}</li>'


def _match(rows: Sequence[EvidenceRow], items: Sequence[Item]) -> dict[int, Item]:
    """Map the positions of evidence rows to the items that they are about.  Each item has at most one."""
    calls = {item.operation.id: item for item in items if item.operation is not None}
    events = {item.event.index: item for item in items if item.operation is None}
    found = {place: calls.pop(row.operation) for place, row in enumerate(rows) if row.operation in calls}
    return found | {place: events.pop(row.event) for place, row in enumerate(rows) if row.event in events}


def _item_line(item: Item) -> str:
    if item.operation is not None:
        return sub(" {2,}", "  ", operation_lines([item.operation])[0])
    return clean(f"{seconds(item.event.time)}  {item.event.host or ''} {item.event.kind} {event_text(item.event)}", 120)


def _schedule_html(record: Record) -> str:
    """Return the schedule as an HTML table.  Each row links to its event in the diagram."""
    rows, ending = list_run_rows(record)
    cells = []
    for row, shown in zip(rows, describe_actions(record, rows), strict=True):
        time, what, *more = row.cells
        words = " — ".join(filter(None, more))
        detail = f'<br><span class="became{" struck" * (shown.kind == "fault")}">{escape_html(words)}</span>' if words else ""
        link = f' data-event="{shown.events[0]}" tabindex="0"' if shown.events else ""
        cells.append(f"<tr{link}><td>{time}</td><td>{escape_html(what)}{detail}</td></tr>")
    cells += [f"<tr><td></td><td>{escape_html(line)}</td></tr>" for line in ending]
    return f'<table class="plan">{"".join(cells)}</table>'


_PANEL = (
    '<section class="panel scripted" tabindex="-1" hidden><p class="hint">Point at anything for details. Click it to see its <b>causal '
    "past</b>: the events that could have influenced it. "
    "Drag to move, Ctrl and wheel to zoom. <kbd>?</kbd> explains marks and keys.</p></section>"
)


def _filters(types: Sequence[tuple[str, int]], layout: DiagramLayout, events: Sequence[TraceEvent]) -> str:
    """Return the checkboxes that filter hosts, message types and event kinds."""
    present = {event.kind for event in events}
    extra = [
        ("routine", "routine messages"),
        ("disk", "disk"),
        ("step", "scheduling points"),
        ("killpoint", "kill points"),
        ("log", "log lines"),
    ]
    extra += [("observe", "observations")]
    hosts = "".join(_box(f'data-host="{place}"', clean(lane.name, 20)) for place, lane in enumerate(layout.lanes))
    messages = "".join(
        _box(f'data-type="{place}"', f"{name} {count}", f"t{place % 8}") for place, (name, count) in reversed([*enumerate(types)])
    )
    kinds = "".join(_box(f'data-kind="{kind}"', words) for kind, words in extra if kind == "routine" or kind in present)
    return (
        '<section class="filters scripted" hidden><h2>Show <small>double click: only this</small></h2>'
        f"<div>{hosts}</div><div>{messages}</div><div>{kinds}</div></section>"
    )


def _box(data: str, words: str, colour: str = "") -> str:
    swatch = f'<i class="{colour}"></i>' if colour else ""
    return f'<label><input type="checkbox" checked {data}>{swatch}{escape_html(words)}</label>'


# -- main area --------------------------------------------------------------------------------------

_BUTTONS = (
    ("k", "\u2191", "previous event (k)"),
    ("j", "\u2193", "next event (j)"),
    ("-", "\u2212", "zoom out (-)"),
    ("+", "+", "zoom in (+)"),
    ("0", "1:1", "normal size (0)"),
    ("f", "fit", "whole run (f)"),
    ("q", "fold", "fold idle periods (q)"),
    ("p", "past only", "show only the causal past of the selection (p)"),
)


def _main_html(record: Record, layout: DiagramLayout, decisive: Item | None, reports: str) -> str:
    """Return the tables in `reports`, the toolbar, and the containers that the script draws into."""
    bar = "".join(
        f'<button data-key="{key}" title="{title}"{" class=down" if key == "q" else ""}>{face}</button>' for key, face, title in _BUTTONS
    )
    if decisive is not None:
        bar += '<button data-key="v" class="go" title="go to the violation (v)">violation</button>'
    evidence = record.failure.evidence if record.failure is not None else None
    blamed = evidence.hosts if evidence is not None else ()
    heads = ""
    for lane in layout.lanes:
        style = ("client" if lane.client else "server") + " blamed" * (lane.name in blamed)
        heads += f'<span class="{style}"><b>{escape_html(clean(lane.name, 20))}</b><small></small></span>'
    search = '<input type="search" placeholder="search (/)" aria-label="search"><output></output>'
    legend = '<button data-key="?" title="marks and keys (?)">?</button>'
    return "".join(
        (
            '<main class="stage">',
            f'<section class="races">{reports}</section>' if reports else "",
            f'<nav class="bar scripted" hidden>{bar}<span class="spring"></span>{search}{legend}</nav>',
            f'<div class="scroll" tabindex="0"><div class="heads">{heads}</div>{asset("diagram.svg")}</div>',
            '<div class="map scripted" hidden><svg preserveAspectRatio="none"><use href="#shapes"/></svg><div></div></div>',
            f'{asset("legend.html")}<div class="tip" hidden></div>',
            "<noscript>A script draws the picture. Without one, killpoint replay FILE lists the events.</noscript></main>",
        )
    )
