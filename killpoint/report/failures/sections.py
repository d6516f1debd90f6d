"""Format the sections of a short report.  Each function takes the `room` of its section in lines, and marks what it leaves out."""

from collections.abc import Collection

import msgspec

from ...properties.evidence_rows import EvidenceRow
from ...properties.history import Incident
from ...properties.invariants.safety import describe_crash, describe_output
from ...properties.verdict import Status, Verdict
from ...sim.record import Record
from ..formatting import call_text, clean
from ..text import explain_process_names
from ..verdicts import indent_lines, list_evidence_rows, verdict_lines
from .fitting import abridge_line, fit_evidence, fit_lines, fit_stacks, wrap_lines
from .tracebacks import find_own_frame, read_crash_frames
lazy from .races import Interleaving, Interruption, RaceLine, RaceReport, race_report_lines

__all__ = ["fit_races", "fit_violation"]

_OTHER_FAILURES = 3
"""The lines for the other properties that failed."""
_FEWEST_LINES = 5
"""A lost update needs two reads, two writes and the interruption."""


def fit_violation(record: Record, room: int, shown: Collection[int] = ()) -> list[str]:
    """Return the failure with `room` lines of evidence, and a line for each other property that failed.

    `shown` has the ids of the calls that the timeline shows.  The evidence does not repeat them.
    """
    failure = record.failure
    if failure is None:
        return []
    reason = verdict_lines(failure)[0]
    rows = [EvidenceRow(line) for line in _describe_exception(failure, record)] or list_evidence_rows(failure, record.history)
    rows = _drop_calls([row for row in rows if row.kind != "idle"], record, shown)
    explained = rows + [EvidenceRow(line) for line in explain_process_names(record, [reason, *(row.text for row in rows)])]
    if len(wrap_lines(row.text for row in explained)) <= room:
        rows = explained
    outcomes, rows = _split_outcomes(failure, rows)
    room = max(room - len(outcomes), 1)
    others = dict.fromkeys(verdict_lines(verdict)[0] for verdict in record.verdicts if verdict.status is Status.INVALID)
    others.pop(reason, None)
    if any(row.kind == "frame" for row in rows):
        lines = fit_stacks([row.text for row in rows], room, [row.file if row.kind == "frame" else None for row in rows])
    else:
        model = [line for row in rows if row.kind == "model" for line in abridge_line(row.text)]
        rest = [row for row in rows if row.kind != "model"]
        decisive = next((place for place, row in enumerate(rest) if row.refusal), None)
        lines = fit_evidence([row.text for row in rest], max(room - len(model), 1), decisive) + model
    return [*abridge_line(reason), *outcomes, *lines, *fit_lines(list(others), _OTHER_FAILURES, fewest=2)]


def _drop_calls(rows: list[EvidenceRow], record: Record, shown: Collection[int]) -> list[EvidenceRow]:
    """Remove the rows of the calls that are `shown`.  Of one that cannot be linearized, keep the call and the reason."""
    kept = []
    for row in rows:
        if row.kind != "call" or row.operation is None or row.operation not in shown:
            kept.append(row)
        elif row.refusal:
            call = record.history.operation(row.operation)
            kept.append(msgspec.structs.replace(row, text=f"    {clean(f'{call_text(call.function, call.argument)} {row.refusal}', 2000)}"))
    return [row for row in kept if row.kind != "omission" or not shown]


def _split_outcomes(failure: Verdict, rows: list[EvidenceRow]) -> tuple[list[str], list[EvidenceRow]]:
    """Return the lines that say how stalled calls ended, which are never left out, and the other rows."""
    if failure.evidence is None or failure.evidence.category not in ("stall", "no-progress"):
        return [], rows
    outcomes = [line for place, row in enumerate(rows) if not place or row.kind == "reply" for line in abridge_line(row.text)]
    return outcomes, [row for row in rows[1:] if row.kind != "reply"]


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
