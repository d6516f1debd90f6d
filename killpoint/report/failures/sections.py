"""Format the sections of a short report.  Each function takes the `room` of its section in lines, and marks what it leaves out."""

from __future__ import annotations

import re
from collections.abc import Collection

import msgspec

from ...properties.history import Incident
from ...properties.invariants.safety import describe_crash, describe_output
from ...properties.models.plain.model import is_model_line
from ...properties.verdict import Status, Verdict
from ...sim.base.error_replies import ErrorReply
from ...sim.record import Record
from ..formatting import clean
from ..text import explain_process_names
from ..verdicts import find_decisive_line, indent_lines, list_spellings, verdict_lines
from .fitting import abridge_line, fit_evidence, fit_lines, fit_stacks, wrap_lines
from .races import Interleaving, Interruption, RaceLine, RaceReport, race_report_lines
from .tracebacks import find_own_frame, read_crash_frames

__all__ = ["fit_races", "fit_violation"]

_OTHER_FAILURES = 3
"""The lines for the other properties that failed."""
_FEWEST_LINES = 5
"""A lost update needs two reads, two writes and the interruption."""
_FRAME = "        at "
"""The start of a frame in the indented evidence."""
_SAME = 30
"""The characters by which a line is recognized after it was wrapped."""
_ORDER_NOTE = re.compile(r" *\((?:an order of \d+ earlier|and \d+ more that could come next)")
_REFUSED = "cannot be placed"


def fit_violation(record: Record, room: int, shown: Collection[int] = ()) -> list[str]:
    """Return the failure with `room` lines of evidence, and a line for each other property that failed.

    `shown` has the ids of the calls that the timeline shows.  The evidence does not repeat them.
    """
    failure = record.failure
    if failure is None:
        return []
    reason, *evidence = verdict_lines(failure, record.history)
    idle = indent_lines(clean(line, 2000) for line in failure.evidence.idle) if failure.evidence else []
    evidence = _describe_exception(failure, record) or [line for line in evidence if line not in idle]
    evidence = _drop_calls(evidence, record, shown)
    explained = evidence + explain_process_names(record, [reason, *evidence])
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


def _drop_calls(evidence: list[str], record: Record, shown: Collection[int]) -> list[str]:
    """Remove the rows of a table of calls.  Of a row that cannot be linearized, keep the call and the reason."""
    calls = tuple(f"{call}  " for one in record.history.operations if one.id in shown for call in list_spellings(one))
    kept = []
    for line in evidence:
        call = next(filter(line.lstrip().startswith, calls), None)
        if call is not None and _REFUSED in line:
            kept.append(f"    {call.partition(' ')[2].rstrip()} {line[line.index(_REFUSED) :]}")
        elif call is None and not (calls and _ORDER_NOTE.match(line)):
            kept.append(line)
    return kept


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


def fit_races(report: RaceReport | None, room: int) -> list[str]:
    """Return the interleavings.  Lines without a shared variable are left out first, and only the long form marks the gaps."""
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
    for place, row in enumerate(rows):
        if isinstance(row, Interruption):
            kept.append(row)
        elif place in chosen:
            kept.append(msgspec.structs.replace(row, skipped=0))
    return msgspec.structs.replace(interleaving, rows=tuple(kept))
