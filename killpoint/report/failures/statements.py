"""The part of a failure report that shows how the clients' SQL statements and Redis commands were interleaved."""

from typing import Literal

import msgspec

from ...properties._support.phrases import join_with_and
from ..formatting import clean, seconds
lazy from ..page import escape_html

__all__ = ["Mark", "RowKind", "StatementReport", "StatementRow", "statement_report_html", "statement_report_lines"]

RowKind = Literal["statement", "wait", "event", "skipped"]
Mark = Literal["", "fault", "role", "related"]

_COLOURS = 6
"""The number of classes `q0`, `q1`, ... in `page.css`."""
_OVERLAPS = 3
"""The most clients that one row names as overlapping."""


class StatementRow(msgspec.Struct, frozen=True):
    """A row of the table.  Its texts are printable and short.

    Attributes:
        kind: `statement`; `wait` for a statement whose result comes in a later row; `event` for a fault, a change of role or a
            disconnection; or `skipped`.
        time: When the server started or answered the statement, in virtual seconds.
        client: The host, with a number such as `web1#2` if it has several connections to the server.
        server: The server, or "" if the row is about no connection.
        mark: `fault` for the start of a fault, `role` for a change of role, and `related` for a statement that has a key or value of
            the violation.
        process: The id of the process that sent the statement, or None.
        overlaps: The clients whose statements were in progress together with this one, because noise suspended either.
    """

    kind: RowKind
    time: float
    client: str
    server: str
    text: str
    result: str = ""
    mark: Mark = ""
    process: int | None = None
    overlaps: tuple[str, ...] = ()


class StatementReport(msgspec.Struct, frozen=True):
    """The statements of a run, in the order in which the servers received them.  `notes` are sentences about its limits."""

    servers: tuple[str, ...] = ()
    rows: tuple[StatementRow, ...] = ()
    notes: tuple[str, ...] = ()


def statement_report_lines(report: StatementReport | None) -> list[str]:
    """Return the report as a table under a heading, or no lines without a report."""
    if report is None:
        return []
    if not report.rows:
        return list(report.notes)
    times = max(len(seconds(row.time)) for row in report.rows)
    clients = max(len(_format_client(report, row)) for row in report.rows)
    texts = max((len(row.text) for row in report.rows if row.result), default=0)
    lines = [f"{_format_heading(report)}:"]
    for row in report.rows:
        time, cells = seconds(row.time), row.text
        if row.kind == "skipped":
            time = ""
        elif row.kind == "event":
            cells = f"-- {row.text} --"
        elif row.result:
            cells = f"{row.text:{texts}}  {'..' if row.kind == 'wait' else '->'} {row.result}"
        if row.overlaps:
            cells += f"  [{_format_overlaps(row)}]"
        lines.append(f"    {time:>{times}}  {_format_client(report, row):{clients}}  {cells}")
    return [*lines, *report.notes]


def statement_report_html(report: StatementReport | None, *, is_open: bool = True) -> str:
    """Return the report as a collapsible table, or "" without a report.  All text is escaped."""
    if report is None:
        return ""
    notes = "".join(f'<p class="facts">{escape_html(note)}</p>' for note in report.notes)
    if not report.rows:
        return notes
    clients = list(dict.fromkeys(row.client for row in report.rows if row.server))
    rows = []
    for row in report.rows:
        colour = f" q{clients.index(row.client) % _COLOURS}" if row.client in clients else ""
        style = "interruption" if row.kind == "event" else row.kind
        time = "" if row.kind == "skipped" else seconds(row.time)
        mark = f' data-mark="{row.mark}"' if row.mark else ""
        cells = f'<td colspan="2">{escape_html(row.text)}</td>'
        if row.kind in ("statement", "wait"):
            overlaps = f" <mark>{escape_html(_format_overlaps(row))}</mark>" if row.overlaps else ""
            cells = f"<td><code>{escape_html(row.text)}</code></td><td>{escape_html(row.result)}{overlaps}</td>"
        rows.append(f'<tr class="{style}{colour}"{mark}><td>{time}</td><th>{escape_html(_format_client(report, row))}</th>{cells}</tr>')
    heading = escape_html(_format_heading(report))
    table = f'<div class="rows"><table>{"".join(rows)}</table></div>'
    return f'<details{" open" * is_open} class="statements"><summary>{heading}</summary>{table}{notes}</details>'


def _format_heading(report: StatementReport) -> str:
    return clean(f"Statements on {join_with_and(report.servers)}")


def _format_client(report: StatementReport, row: StatementRow) -> str:
    client = row.client if row.process is None else f"{row.client} (pid {row.process})"
    if row.server and len(report.servers) > 1:
        return f"{client} > {row.server}"
    return client


def _format_overlaps(row: StatementRow) -> str:
    more = len(row.overlaps) - _OVERLAPS
    return f"overlaps {join_with_and([*row.overlaps[:_OVERLAPS], f'{more} more'] if more > 0 else row.overlaps)}"
