"""Render a drill report as terminal lines and as Markdown.

Names, values and errors from a scenario stay plain text: every character with a meaning in Markdown is escaped.
"""

import re
from collections.abc import Iterable, Sequence

from ..formatting import clean, format_count
from ..verdicts import columns, indent_lines
from .result import Counts, DrillReport

__all__ = [
    "COUNTS",
    "KINDS",
    "count_text",
    "drill_lines",
    "drill_markdown",
    "drill_table",
    "format_drill_seconds",
    "identity",
    "lost_text",
    "summary_markdown",
]

KINDS = {
    "injected": "injected",
    "symptom": "first symptom",
    "detected": "detected",
    "degraded": "degraded mode",
    "failover": "failover",
    "recovered": "recovered",
    "violation": "violation",
    "calm": "end of faults",
}
"""The label for each kind of timeline entry."""

_MARKS = {"valid": "ok", "invalid": "FAILED", "unknown": "undecided"}

COUNTS = ("acknowledged", "refused", "unknown", "lost", "duplicated", "stale", "pending")
"""The fields of `Counts`, in display order."""


def count_text(counts: Counts, name: str) -> str:
    """Format one count.  Return `not checked` if no property of the scenario measures it."""
    number = getattr(counts, name)
    return "not checked" if number is None else f"{number:,}"


def format_drill_seconds(seconds: float | None) -> str:
    """Format a duration in seconds, or `-` for None."""
    return "-" if seconds is None else f"{seconds:.3f} s"


def _clock(report: DrillReport) -> str:
    return "real time" if report.real else "virtual time"


def identity(report: DrillReport) -> list[tuple[str, str]]:
    """Return (name, value) pairs that identify the run: date, scenario, size, seed, digest and versions."""
    return [
        *([("date", report.date)] if report.date else []),
        ("scenario", f"{report.scenario}{f' with the planted bug {report.mutant}' if report.mutant else ''}"),
        ("system", f"{format_count(len(report.hosts), 'host')} ({' '.join(report.hosts)}), {format_count(report.clients, 'client')}"),
        ("run", f"{'operating-system processes' if report.real else 'simulated'}, {report.ended:.1f} s of {_clock(report)}"),
        ("seed", str(report.seed)),
        ("digest", report.digest or "none: a real run cannot be repeated exactly"),
        ("versions", ", ".join(f"{name} {version}" for name, version in report.versions.items())),
        ("code", report.code),
    ]


def lost_text(report: DrillReport) -> str:
    """Describe the lost calls, or say that none were lost or that this was not checked."""
    if report.counts.lost is None:
        return "not checked: the scenario has no Durable property, or no final read checked it"
    return report.gone or "nothing"


def drill_lines(report: DrillReport) -> list[str]:
    """Return the report as terminal lines."""
    lines = [f"{report.drill} {report.verdict}: {report.scenario}{f' with {report.mutant}' if report.mutant else ''}, seed {report.seed}"]
    lines += indent_lines([*([f"Date: {report.date}"] if report.date else []), *([report.about] if report.about else [])])
    lines += ["", f"Timeline ({_clock(report)}):"]
    injected = report.at("injected")
    rows = [(f"{moment.time:.3f} s", _format_offset(moment.time, injected), KINDS[moment.kind], moment.text) for moment in report.timeline]
    lines += indent_lines(columns(rows))
    failover = "" if report.to_failover is None else f", to failover {format_drill_seconds(report.to_failover)}"
    lines += [
        "",
        f"Time to detect {format_drill_seconds(report.to_detect)}{failover}, to recover {format_drill_seconds(report.to_recover)}.",
    ]
    lines += ["Calls: " + ", ".join(f"{name} {count_text(report.counts, name)}" for name in COUNTS) + "."]
    lines += [f"Lost: {lost_text(report)}.", "", "Checks:"]
    lines += indent_lines(columns([(_MARKS[check.status.value], check.name, check.said) for check in report.checks]))
    lines += [f"    {name}: {value}" for name, value in report.facts.items()]
    lines += ["", *report.evidence] if report.evidence else []
    return [*lines, "", f"Again:    {report.command}", *([f"Replay:   {report.replay}"] if report.replay else [])]


def _format_offset(time: float, injected: float | None) -> str:
    return "" if injected is None else f"{time - injected:+.3f} s"


def table_rows(reports: Iterable[tuple[str, str, DrillReport | None, str]]) -> list[tuple[str, ...]]:
    """Return a header and one row per drill: name, verdict, times to detect, fail over and recover, lost calls, and reason."""
    rows: list[tuple[str, ...]] = [("drill", "verdict", "detected", "failover", "recovered", "lost", "")]
    for name, verdict, report, reason in reports:
        if report is None:
            rows.append((name, verdict, "-", "-", "-", "-", reason))
        else:
            lost = count_text(report.counts, "lost")
            rows.append(
                (
                    name,
                    verdict,
                    format_drill_seconds(report.to_detect),
                    format_drill_seconds(report.to_failover),
                    format_drill_seconds(report.to_recover),
                    lost,
                    reason,
                )
            )
    return rows


def drill_table(reports: Iterable[tuple[str, str, DrillReport | None, str]]) -> list[str]:
    """Return the table of several drills as terminal lines."""
    return columns([tuple(clean(cell, 200) for cell in row) for row in table_rows(reports)])


# -- Markdown ---------------------------------------------------------------------------------------


def _escape(text: str) -> str:
    """Escape user text so that it creates no markup or link, and does not end a line or a table cell."""
    text = re.sub(r"([\\`*_{}\[\]<>()|&~$^@]|:(?=//)|(?<=www)\.)", r"\\\1", clean(text, 2000))
    return re.sub(r"^([-+#=]|\d+(?=[.)]))", r"\\\1" if not text[:1].isdigit() else r"\1\\", text)


def _code(text: str) -> str:
    """Return `text` as inline code, even if it contains backticks."""
    text = clean(text, 2000).replace("|", "\\|")
    fence = "`" * (max(map(len, re.findall("`+", text)), default=0) + 1)
    pad = " " if text[:1] == "`" or text[-1:] == "`" else ""
    return f"{fence}{pad}{text}{pad}{fence}" if text else ""


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    return [_row(head), _row(["---"] * len(head)), *map(_row, rows), ""]


def _row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _block(lines: Iterable[str]) -> list[str]:
    """Return a fenced code block whose fence is longer than any run of backticks in `lines`."""
    lines = [clean(line, 2000) for line in lines]
    fence = "`" * max(3, 1 + max((len(run) for line in lines for run in re.findall("`+", line)), default=0))
    return [fence, *lines, fence, ""]


def drill_markdown(report: DrillReport) -> str:
    """Return the report as a Markdown page."""
    injected = report.at("injected")
    lines = [f"# Drill {_escape(report.drill)}: {report.verdict}", ""]
    lines += [_escape(report.about), ""] if report.about else []
    lines += [f"**{_escape(report.reason)}**", ""] if report.reason else []
    lines += _table(("", ""), [(name, _code(text)) for name, text in identity(report)])
    lines += ["## Hypothesis", "", "Clients are answered before the failure, and again after it; nothing that was acknowledged is lost."]
    lines += [f"Meanwhile: {_escape(report.expected)}.", "", "## Injected", "", _code(report.fault), ""]
    lines += [f"Affected hosts: {_escape(' '.join(report.struck))}.", ""] if report.struck else []
    lines += ["## Timeline", "", f"Seconds of {_clock(report)}.", ""]
    rows = [(f"{one.time:.3f}", _format_offset(one.time, injected), KINDS[one.kind], _escape(one.text)) for one in report.timeline]
    lines += _table(("time", "since the failure", "", ""), rows)
    failover = "" if report.to_failover is None else f" Time to failover: {format_drill_seconds(report.to_failover)}."
    lines += [
        f"Time to detect: {format_drill_seconds(report.to_detect)}.{failover} Time to recover: {format_drill_seconds(report.to_recover)}.",
        "",
    ]
    lines += ["## Calls", "", *_table(COUNTS, [[count_text(report.counts, name) for name in COUNTS]])]
    lines += [f"What was lost: {_escape(lost_text(report))}.", ""]
    lines += ["## Checks", ""]
    lines += _table(("", "", ""), [(_MARKS[one.status.value], _escape(one.name), _escape(one.said)) for one in report.checks])
    lines += ["## Invariants", ""]
    lines += _table(("", "", ""), [(one.status.value, _code(one.name), _escape(one.reason)) for one in report.verdicts])
    lines += _block(report.evidence) if report.evidence else []
    if report.facts:
        lines += ["## Facts", "", *_table(("", ""), [(_escape(name), _escape(str(value))) for name, value in report.facts.items()])]
    lines += ["## Repeat it", "", *_block([report.command, *([report.replay] if report.replay else [])])]
    return "\n".join(lines).rstrip() + "\n"


def summary_markdown(title: str, reports: Sequence[tuple[str, str, DrillReport | None, str]], pages: dict[str, str], command: str) -> str:
    """Return a Markdown page with the table of several drills, linked to their own pages."""
    head, *rows = table_rows(reports)
    cells = [[f"[{_escape(row[0])}]({pages[row[0]]})" if row[0] in pages else _escape(row[0]), *map(_escape, row[1:])] for row in rows]
    date = min((report.date for _, _, report, _ in reports if report is not None and report.date), default="")
    lines = [f"# Drills of {_escape(title)}", "", *([f"Date: {date}", ""] if date else []), *_table(head, cells), *_block([command])]
    return "\n".join(lines).rstrip() + "\n"
