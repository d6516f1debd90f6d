"""Render a history as an HTML page: the clients' operations, and a valid order or the reason why none exists.

Prior art: Porcupine (one object's operations with linearization points) and Jepsen's timeline.html (a box per operation).  Here each client
has a lane with one bar per operation.  A valid order is a line through the bars, with the state after each.  If there is none, the longest
partial order ends at the operation that cannot be placed, and the sidebar explains why each candidate fails.  For transactions, the sidebar
and the bars show the cycle.

The canvas draws only the visible range, so large histories stay fast.  See `history_data.py` for the data, and `lanes.js`, `chart.js` and
`history.js` in `assets/` for the script.

The same input always gives the same page.  Size: about 60 kB plus 0.7 MB per 10,000 operations.
"""

from collections.abc import Sequence

from ...properties.history import Event, Operation
from ...properties.isolation import Anomaly
from ...properties.linearizability.direct_orders import Expired, never_expired
from ...properties.linearizability.linearizations import Part
from ...properties.specification import State
from ...properties.verdict import Status, Verdict
from ..formatting import clean, format_count
from ..page import asset, document, escape_html
from ..verdicts import verdict_lines
from .cycles import anomaly_figure
from .history_data import bars

__all__ = ["history_html"]

_SCRIPTS = ("lanes.js", "chart.js", "history.js")


def history_html(
    events: Sequence[Event],
    operations: Sequence[Operation],
    *,
    title: str,
    verdict: Verdict | None = None,
    parts: Sequence[Part] = (),
    initial: State | None = None,
    anomalies: Sequence[Anomaly] = (),
    counts: Sequence[tuple[str, int]] = (),
    expired: Expired = never_expired,
) -> str:
    """Return the complete HTML page.

    Args:
        events: The history.  Only its incidents are used.
        operations: The operations to draw.
        title: The heading.
        verdict: The verdict to show.
        parts: The parts of the object with their orders (see `properties/linearizability/linearizations.py`).
        initial: The initial state of each part.
        anomalies: The anomalies from an analysis of transactions.
        counts: The number of anomalies of each kind.
        expired: When this returns True, further states are omitted.  That matters if each state is as large as the history.
    """
    evidence = verdict.evidence.operations if verdict is not None and verdict.evidence is not None else ()
    table = bars(events, operations, parts=parts, initial=initial, anomalies=anomalies, evidence=evidence, expired=expired)
    heading = clean(title, 200)
    by_id = {operation.id: operation for operation in operations}
    apart = verdict is not None and verdict.evidence is not None and any(one.lines == verdict.evidence.lines for one in anomalies)
    told = _summary_html(heading, operations, verdict, parts, apart=apart) + _anomalies(anomalies, counts, by_id)
    side = f'<aside class="side"><div class="words">{told}<section class="why scripted" hidden></section></div>{_PANEL}</aside>'
    stage = _main_html(verdict, choice=len(parts) > 1 or bool(anomalies))
    return document(heading, "history.css", side + stage, table, _SCRIPTS)


# -- sidebar ----------------------------------------------------------------------------------------


def _summary_html(heading: str, operations: Sequence[Operation], verdict: Verdict | None, parts: Sequence[Part], *, apart: bool) -> str:
    """Return the verdict, its evidence and the statistics.  `apart` means that the evidence is shown with the anomalies instead."""
    badge = reason = ""
    if verdict is not None:
        first, *lines = verdict_lines(verdict)
        badge = f'<p><span class="badge {verdict.status.value}">{verdict.status.value}</span></p>'
        reason = f'<p class="reason {verdict.status.value}">{escape_html(first)}</p>'
        causes = {number for row in (verdict.evidence.rows if verdict.evidence else ()) for number in row.causes}
        for one in (one for one in operations if one.id in causes):
            link = f'<button class="link" data-op="{one.id}">{escape_html(clean(one.describe()))}</button>'
            reason += f'<p class="named">It conflicts with {link}</p>'
        if lines and not apart:
            rows = "".join(f"<li>{escape_html(line.strip())}</li>" for line in lines)
            told = "" if any(part.orders for part in parts) else " open"  # the script explains orders itself
            reason += f'<details class="evidence"{told}><summary>evidence in words</summary><ol>{rows}</ol></details>'
    ends = {outcome: sum(operation.outcome.value == outcome for operation in operations) for outcome in ("ok", "fail", "info")}
    told = ", ".join(f"{number:,} {outcome}" for outcome, number in ends.items() if number)
    facts = [f"{format_count(len(operations), 'operation')} ({told})" if operations else "no operations"]
    if len(parts) > 1:
        wrong = sum(part.status is Status.INVALID for part in parts)
        open_ = sum(part.status is Status.UNKNOWN for part in parts)
        facts.append(
            f"{len(parts):,} {'parts' if parts[0].orders else 'keys'}"
            + (f", {wrong:,} of them invalid" if wrong else "")
            + (f", {open_:,} not decided" if open_ else "")
        )
    return (
        f'<header class="story"><h1>{escape_html(heading)}</h1>{badge}{reason}'
        f'<p class="facts">{escape_html("; ".join(facts))}.</p></header>'
    )


def _anomalies(anomalies: Sequence[Anomaly], counts: Sequence[tuple[str, int]], operations: dict[int, Operation]) -> str:
    """Return a section with the figure and the description of each anomaly."""
    if not anomalies:
        return ""
    found = ", ".join(f"{kind} ({number:,})" if number > 1 else kind for kind, number in counts)
    rows = []
    for place, anomaly in enumerate(anomalies):
        lines = "".join(f"<li>{escape_html(clean(line, 600))}</li>" for line in anomaly.lines)
        head = f'<summary data-anomaly="{place}"><b>{escape_html(anomaly.kind)}</b></summary>'
        body = f'{anomaly_figure(anomaly, operations)}<ol class="evidence">{lines}</ol>'
        rows.append(f'<details class="anomaly"{" open" if not place else ""}>{head}{body}</details>')
    return f'<section class="anomalies"><h2>Anomalies <small>{escape_html(found)}</small></h2>{"".join(rows)}</section>'


_PANEL = (
    '<section class="panel scripted" hidden><p class="hint">Point at an operation for details, and click to select it. Wheel: zoom; '
    "drag: move. <kbd>?</kbd> explains marks and keys.</p></section>"
)

# -- main area --------------------------------------------------------------------------------------

_BUTTONS = (
    ("k", "\u2190", "previous in the order (k)"),
    ("j", "\u2192", "next in the order (j)"),
    ("-", "\u2212", "zoom out (-)"),
    ("+", "+", "zoom in (+)"),
    ("0", "fit", "everything (0)"),
    ("t", "even", "space events evenly, or by time (t)"),
    ("l", "order", "show or hide the order (l)"),
)


def _main_html(verdict: Verdict | None, *, choice: bool) -> str:
    """Return the toolbar and the canvas.  `choice` adds a menu of parts or anomalies."""
    bar = "".join(f'<button data-key="{key}" title="{title}">{face}</button>' for key, face, title in _BUTTONS)
    if verdict is not None and verdict.status is not Status.VALID:
        face = "violation" if verdict.status is Status.INVALID else "how far"
        bar += f'<button data-key="v" class="go {verdict.status.value}" title="go to the end of the order (v)">{face}</button>'
    if choice:
        bar += '<select aria-label="what is shown"></select>'
    search = '<input type="search" placeholder="value, process (/)" aria-label="search"><output></output>'
    legend = '<button data-key="?" title="marks and keys (?)">?</button>'
    return "".join(
        (
            f'<main class="stage"><nav class="bar scripted" hidden>{bar}<span class="spring"></span>{search}{legend}</nav>',
            '<div class="chart" tabindex="0"><canvas role="img" aria-label="operations over time"></canvas></div>',
            '<div class="strip scripted" hidden><canvas></canvas><div></div></div>',
            f'{asset("history.html")}<div class="tip" hidden></div>',
            "<noscript>A script draws the picture. Without one, killpoint check FILE prints the verdict.</noscript></main>",
        )
    )
