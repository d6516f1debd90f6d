"""The notes that end the report of a run, on the terminal, in JSON and on the page.  Each needs only the run's record."""

from ...sim.record import Handling, Record
from ..handled import difference_lines, file_lines, rejection_lines, tail_lines, unanswered_lines
from ..unreached import unreached_lines
lazy from ..formatting import clean, clean_rows, seconds
lazy from ..verdicts import indent_lines

__all__ = ["logged_error_lines", "note_lines"]

_ROWS = 4
"""The most rows of a logged error."""


def note_lines(record: Record, *, has_log: bool = True) -> list[str]:
    """Return the lines of all notes that apply to a run, which need not have failed.  `has_log` adds the last logged error."""
    notes = (
        unanswered_lines,
        guess_lines,
        rejection_lines,
        logged_error_lines,
        file_lines,
        difference_lines,
        tail_lines,
        unreached_lines,
    )
    return [line for note in notes if has_log or note is not logged_error_lines for line in note(record)]


def guess_lines(record: Record) -> list[str]:
    """Return a line for each guess that has affected a failing run.  A run has `host-exited` only for a guessed service."""
    if record.failure is None:  # its doubts are printed
        return []
    return [clean(doubt.text, 800) for doubt in record.doubts if doubt.code in ("guessed-intent", "host-exited")]


def logged_error_lines(record: Record) -> list[str]:
    """Return the last error that a host logged, if hosts logged exceptions.  A framework hides the cause of a failed request there."""
    if not any(error.handling is Handling.LOGGED for error in record.errors):
        return []
    for log in reversed(record.logs):
        if log.level in ("error", "critical"):
            rows = clean_rows(log.text, _ROWS)
            return [f"Last error in the log, from {clean(log.host, 40)} at {seconds(log.time)}:", *indent_lines(rows)]
    return []
