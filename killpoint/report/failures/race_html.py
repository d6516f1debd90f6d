"""Render a race report as a part of a run's page.  Names and source code are escaped, so they stay text."""

from ..page import escape_html
from .races import Interleaving, RaceReport, TextRow, build_text, closing_lines, heading_text, text_rows

__all__ = ["race_report_html"]

_COLOURS = 6
"""The number of classes `q0`, `q1`, ... in `page.css`."""


def race_report_html(report: RaceReport | None) -> str:
    """Return a table for each interleaving, or "" without a report."""
    if report is None:
        return ""
    tables = "".join(_interleaving_html(each, report.python) for each in report.interleavings)
    notes = "".join(f'<p class="facts">{escape_html(line)}</p>' for line in closing_lines(report))
    return tables + notes


def _interleaving_html(interleaving: Interleaving, python: str) -> str:
    rows = text_rows(interleaving)
    actors = list(dict.fromkeys(row.actor for row in rows if row.actor))
    table = "".join(_row_html(row, actors) for row in rows)
    build = build_text(interleaving, python)
    closing = f"<p>{escape_html(build)}</p>" if build else ""
    return f"<details open><summary>{escape_html(heading_text(interleaving))}</summary><table>{table}</table>{closing}</details>"


def _row_html(row: TextRow, actors: list[str]) -> str:
    if row.kind == "skipped":
        return f'<tr class="skipped"><td></td><th></th><td colspan="3">{escape_html(row.text)}</td></tr>'
    start = f'<tr class="{row.kind} q{actors.index(row.actor) % _COLOURS}"><td>{row.time}</td><th>{escape_html(row.actor)}</th>'
    if row.kind == "interruption":
        return f'{start}<td colspan="3">{escape_html(row.text)}</td></tr>'
    source = f"<mark>{escape_html(row.text)}</mark>" if row.accesses else escape_html(row.text)
    return f"{start}<td>{escape_html(row.place)}</td><td><code>{source}</code></td><td>{escape_html(row.accesses)}</td></tr>"
