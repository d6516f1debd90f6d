"""Format the sections of a short report.  Each function takes the `room` of its section in lines, and marks what it leaves out."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

import msgspec

from ...properties.history import Incident
from ...properties.invariants.safety import describe_crash, describe_output
from ...properties.models.plain.model import is_model_line
from ...properties.verdict import Status, Verdict
from ...sim.base.error_replies import ErrorReply
from ...sim.record import LogLine, Record
from ...sim.recording import is_error_row
from ..formatting import clean, format_count, seconds
from ..text import ScheduleRow, explain_process_names, list_run_rows
from ..verdicts import columns, find_decisive_line, indent_lines, verdict_lines
from .fitting import WIDTH, abridge_line, fit_evidence, fit_lines, fit_stacks, note_omission, wrap_line, wrap_lines
from .races import Interleaving, Interruption, RaceLine, RaceReport, race_report_lines
from .tracebacks import find_own_frame, fold_tracebacks, read_crash_frames

__all__ = ["fit_output", "fit_races", "fit_schedule", "fit_violation"]

_OTHER_FAILURES = 3
"""The lines for the other properties that failed."""
_FEWEST_LINES = 5
"""A lost update needs two reads, two writes and the interruption."""
_FRAME = "        at "
"""The start of a frame in the indented evidence."""
_ERRORS = "error", "critical"
_OUTPUT_ROWS = 3
"""The most rows for one line of output."""
_ACTIONS, _CALL_ROWS = 25, 2
"""The actions that a long schedule keeps, and the most rows for one call."""
_SAME = 30
"""The characters by which a line is recognized after it was wrapped."""
_LOGS = 500
"""How many of the last log lines are examined.  A printed traceback has one for each row."""


def fit_violation(record: Record, room: int) -> list[str]:
    """Return the failure with `room` lines of evidence, and a line for each other property that failed."""
    failure = record.failure
    if failure is None:
        return []
    reason, *evidence = verdict_lines(failure, record.history)
    idle = indent_lines(clean(line, 2000) for line in failure.evidence.idle) if failure.evidence else []
    evidence = _describe_exception(failure, record) or [line for line in evidence if line not in idle]
    explained = evidence + explain_process_names(record)
    if len(wrap_lines(explained)) <= room:
        evidence = explained
    others = dict.fromkeys(verdict_lines(verdict)[0] for verdict in record.verdicts if verdict.status is Status.INVALID)
    others.pop(reason, None)
    if _has_stacks(record):
        rows = fit_stacks(evidence, room, [line.startswith(_FRAME) for line in evidence])
    else:
        model_rows = [row for line in evidence if is_model_line(line) for row in abridge_line(line)]
        evidence = [line for line in evidence if not is_model_line(line)]
        rows = fit_evidence(evidence, max(room - len(model_rows), 1), find_decisive_line(evidence, failure, record.history)) + model_rows
    for line in reversed(_list_outcomes(failure)):
        if not any(row.strip().startswith(line.strip()[:_SAME]) for row in rows):
            rows[:0] = abridge_line(line)
    return [*abridge_line(reason), *rows, *fit_lines(list(others), _OTHER_FAILURES, fewest=2)]


def _list_outcomes(failure: Verdict) -> list[str]:
    """Return the lines that say how stalled calls ended.  They are never left out."""
    if failure.evidence is None or failure.evidence.category not in ("stall", "no-progress"):
        return []
    lines = [line for place, line in enumerate(failure.evidence.lines) if not place or ErrorReply.is_described(line)]
    return indent_lines(clean(line, 2000) for line in lines)


def _has_stacks(record: Record) -> bool:
    """Return True if a run fails because a call waits, and its evidence has the stacks of that wait."""
    failure = record.failure
    if failure is None or failure.evidence is None or failure.evidence.category == "crash":
        return False
    return any(line.startswith(_FRAME) for line in indent_lines(failure.evidence.lines))


def _describe_exception(failure: Verdict, record: Record) -> list[str]:
    """Return the exception of a crash with its own frame, or no lines for another failure."""
    if failure.evidence is None or failure.evidence.category != "crash":
        return []
    crash = next((event for event in record.history if isinstance(event, Incident) and event.index in failure.evidence.events), None)
    if crash is None or not (frames := read_crash_frames(crash.detail)):
        return []
    own = find_own_frame(frames)
    lines = [describe_crash(crash), f"    at {own}"]
    if own is not frames[0]:
        lines.append(f"    raised in {frames[0].source}")
    lines += describe_output(crash)
    if advice := crash.detail.get("advice"):
        lines.append(str(advice))
    return indent_lines(clean(line, 2000) for line in lines)


def fit_schedule(record: Record) -> list[str]:
    """Return the whole schedule.  Only a very long one loses its middle."""
    rows, ending = list_run_rows(record)
    omitted = len(rows) - _ACTIONS if len(rows) > _ACTIONS + 2 else 0
    head = _ACTIONS // 2 if omitted else len(rows)
    rows[head : head + omitted] = []
    lines = indent_lines(columns([row.cells for row in rows]))
    if any(len(line) > WIDTH for line in lines):
        lines = indent_lines(columns([(row.cells[0], _describe_action(row)) for row in rows]))
    indent = max((len(row.cells[0]) for row in rows), default=0) + 8
    blocks = [
        abridge_line(line, _CALL_ROWS, indent=indent) if row.kind == "call" else wrap_line(line, indent=indent)
        for row, line in zip(rows, lines, strict=True)
    ]
    if omitted:
        blocks.insert(head, [note_omission(omitted, "more line")])
    return [*chain.from_iterable(blocks), *ending]


def _describe_action(row: ScheduleRow) -> str:
    _, what, when, effect = row.cells
    action = f"{what} {when}".rstrip()
    return f"{action}; {effect}" if effect and not row.is_obvious else action


def fit_races(report: RaceReport | None, room: int) -> list[str]:
    """Return the interleavings.  Lines without a shared variable are left out first."""
    if report is None:
        return []
    for most in range(max(room, _FEWEST_LINES), _FEWEST_LINES - 1, -1):
        reduced = tuple(_keep_lines(each, most) for each in report.interleavings)
        lines = race_report_lines(msgspec.structs.replace(report, interleavings=reduced))
        if len(wrap_lines(lines)) <= room:
            break
    return fit_lines(lines, room, fewest=2)


def _keep_lines(interleaving: Interleaving, most: int) -> Interleaving:
    rows = interleaving.rows
    centres = [place for place, row in enumerate(rows) if isinstance(row, Interruption)] or [len(rows)]

    def rank(place: int) -> tuple[bool, int]:
        row = rows[place]
        is_plain = isinstance(row, RaceLine) and not (row.reads or row.writes or row.raises)
        return is_plain, min(abs(place - centre) for centre in centres)

    chosen = sorted(range(len(rows)), key=rank)[:most]
    kept: list[RaceLine | Interruption] = []
    skipped = 0
    for place, row in enumerate(rows):
        if isinstance(row, Interruption):
            kept.append(row)
        elif place in chosen:
            kept.append(msgspec.structs.replace(row, skipped=row.skipped + skipped))
            skipped = 0
        else:
            skipped += row.skipped + 1
    return msgspec.structs.replace(interleaving, rows=tuple(kept))


def fit_output(record: Record, room: int) -> list[str]:
    """Return the last distinct lines that the hosts printed or logged.

    Errors are kept first, then warnings, and among equals the lines of the hosts that the evidence names.
    """
    every = list(fold_tracebacks(record.logs[-_LOGS:]))
    evidence = None if record.failure is None else record.failure.evidence
    named = () if evidence is None else evidence.hosts

    def rank(place: int) -> tuple[bool, bool, bool, int]:
        log = every[place]
        return log.level in _ERRORS or is_error_row(log.text), log.level == "warning", log.host in named, place

    latest = {(log.host, log.text): place for place, log in enumerate(every)}
    ranked = sorted(latest.values(), key=rank, reverse=True)
    for count in range(min(len(ranked), room - 1), 0, -1):
        lines = _format_output([every[place] for place in sorted(ranked[:count])], room - 1)
        if len(lines) < room:
            return ["Output of the hosts:" if count >= len(record.logs) else "Output of the hosts (-v shows more):", *lines]
    return [f"Output of the hosts: {format_count(len(record.logs), 'line')} (-v shows more)"] if every else []


def _format_output(logs: Sequence[LogLine], room: int) -> list[str]:
    rows = []
    for log in logs:
        level = "" if log.level == "print" else f"{log.level}: "
        rows.append((seconds(log.time), clean(log.host, 40), clean(level + log.text)))
    lines = indent_lines(columns(rows))
    text_column = len(lines[0]) - len(rows[0][-1].rstrip())
    return [row for line in lines for row in abridge_line(line, min(room, _OUTPUT_ROWS), indent=text_column + 2)]
