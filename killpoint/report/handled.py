"""Describe the exceptions that did not end a program.  The counts are keyed by `Handling`, and then by `label_error`."""

from collections.abc import Iterator, Mapping, Sequence

from ..properties._support.phrases import join_first
from ..properties.history import Operation, Outcome
from ..sim.base.doubts import Doubt, Severity
from ..sim.record import HandledError, Handling, Record
lazy from .formatting import clean, format_count

__all__ = [
    "count_errors",
    "describe_call_errors",
    "describe_errors",
    "difference_lines",
    "file_lines",
    "find_error_doubts",
    "label_call_error",
    "label_error",
    "rejection_lines",
    "tail_lines",
    "unanswered_lines",
]

_SHOWN = 5
"""The most source lines that are shown for one kind of handling."""

_SHOWN_FILES = 20
_SYSTEM = ("/etc/", "/usr/", "/lib/", "/bin/", "/sbin/", "/proc/", "/sys/", "/dev/", "/run/", "/var/run/")

_FILE_REMEDIES = {
    Handling.HIDDEN: "To provide one, let the host write it, or give it in `files` of killpoint.app",
    Handling.OUTSIDE: "To provide one, move it into the project, or create it in a function-scoped fixture",
}

_MESSAGES = 3
"""The most messages that are shown for one operation."""

_HEADINGS = {
    Handling.RESTARTED: "Restarted",
    Handling.FORKED: "Stopped after a twin or a rollback",
    Handling.UNANSWERED: "Taken for a lost answer by the thief",
    Handling.REJECTED: "TLS",
    Handling.LOGGED: "Logged",
    Handling.UNRETRIEVED: "Never retrieved",
    Handling.TOLERATED: "Tolerated in tasks and threads",
}


def label_error(error: HandledError) -> str:
    """Return `KeyError at file:line in function`."""
    if error.handling is Handling.DIFFERS:
        return f"On {error.where}, unlike on Linux, {error.error}"
    return f"{error.error} at {error.where}" if error.where else error.error


def label_call_error(operation: Operation) -> str:
    """Return `Failed: status 403` for a call that was not ok."""
    heading = "Failed" if operation.outcome is Outcome.FAIL else "Unknown"
    return f"{heading}: {clean(operation.error or 'no answer before the run ended', 200)}"


def describe_call_errors(errors: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return a line for each of the most frequent messages.  The counts are keyed by operation, and then by `label_call_error`."""
    lines = []
    for function, counts in sorted(errors.items()):
        ordered = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
        lines += [f"{clean(function, 40)} ended with {label} ({format_count(times, 'time')})" for label, times in ordered[:_MESSAGES]]
    return lines


def count_errors(errors: Mapping[str, Mapping[str, int]]) -> int:
    """Return the number of exceptions that hosts logged, ignored or tolerated."""
    return sum(sum(errors.get(handling, {}).values()) for handling in _HEADINGS)


def describe_errors(errors: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return a line for each of the most frequent exceptions that hosts logged, ignored or tolerated."""
    lines = []
    for handling, heading in _HEADINGS.items():
        ordered = sorted(errors.get(handling, {}).items(), key=lambda item: (-item[1], item[0]))
        lines += [f"{heading}: {clean(label, 300)} ({format_count(times, 'time')})" for label, times in ordered[:_SHOWN]]
        if len(ordered) > _SHOWN:
            lines.append(f"{heading}: exceptions at {format_count(len(ordered) - _SHOWN, 'more line')}")
    return lines


def find_error_doubts(errors: Mapping[str, Mapping[str, int]]) -> Iterator[Doubt]:
    """Yield the doubts about caught refusals, differences from Linux, old tails of files, and hidden files."""
    for label in sorted(errors.get(Handling.REFUSED, {})):
        message = f"A call cannot be simulated, and the program went on without it: {clean(label, 300)}."
        remedy = "Replace the call if it matters, or else name it in `tolerated_refusals`."
        yield Doubt("refused-call", Severity.WARNING, message, remedy, label)
    for label in sorted(errors.get(Handling.DIFFERS, {})):
        yield Doubt("unlike-linux", Severity.WARNING, f"{clean(label, 300)}.", "Check that the program does not depend on it.", label)
    yield from _warn_about_tails(sorted(errors.get(Handling.TAIL, {})))
    # The system's files are left out, because libraries try many in vain.
    for handling, remedy in _FILE_REMEDIES.items():
        if hidden := [clean(label, 200) for label in sorted(errors.get(handling, {})) if not label.startswith(_SYSTEM)]:
            message = f"Hosts asked for real files that their disks lack: {join_first(hidden, _SHOWN)}."
            yield Doubt("hidden-files", Severity.NOTE, message, f"{remedy}.")


def difference_lines(record: Record) -> list[str]:
    """Return a sentence for each difference from Linux that the process hosts of a run have met."""
    return [f"{clean(label_error(error), 300)}." for error in record.errors if error.handling is Handling.DIFFERS]


def rejection_lines(record: Record) -> list[str]:
    """Return a line for each certificate that was rejected in a run.  If the program catches the error, it looks like lost data."""
    return _describe_handled(record, Handling.REJECTED)


def unanswered_lines(record: Record) -> list[str]:
    """Return a line for each exception that the thief of a run took for a lost answer."""
    return _describe_handled(record, Handling.UNANSWERED)


def _describe_handled(record: Record, handling: Handling) -> list[str]:
    counts = {label_error(error): error.times for error in record.errors if error.handling is handling}
    return describe_errors({handling: counts})


def tail_lines(record: Record) -> list[str]:
    """Return a warning if `host.disk.write` has left the end of a file's old content in a run."""
    paths = [error.error for error in record.errors if error.handling is Handling.TAIL]
    return [doubt.text for doubt in _warn_about_tails(paths)]


def _warn_about_tails(paths: Sequence[str]) -> list[Doubt]:
    if not paths:
        return []
    more = f" and {format_count(len(paths) - 1, 'more file')}" if len(paths) > 1 else ""
    advice = "To replace a file, remove any leftover draft, write a new one and rename it.  To keep the tail on purpose, pass `offset=0`."
    message = f'host.disk.write does not truncate: a shorter write left the old tail of "{clean(paths[0], 200)}"{more}.'
    return [Doubt("write-tail", Severity.WARNING, message, advice)]


def file_lines(record: Record) -> list[str]:
    """Return the lines of a failure report about the real files that hosts did not get, or got and changed."""
    labels: dict[Handling, dict[str, str]] = {handling: {} for handling in (*_FILE_REMEDIES, Handling.CHANGED)}
    for error in record.errors:
        if error.handling in labels:
            labels[error.handling].setdefault(error.error, label_error(error))
    lines = []
    for handling, remedy in _FILE_REMEDIES.items():
        if labels[handling]:
            lines.append(f"Hidden files: hosts asked for these real files, which their disks lack.  {remedy}:")
            lines += _list_labels(sorted(labels[handling].values(), key=lambda label: label.startswith(_SYSTEM)))
    if labels[Handling.CHANGED]:
        lines.append("An app began with these real files and changed its copy.  If they are left from a real run, name them in its `hide`:")
        lines += _list_labels(list(labels[Handling.CHANGED].values()))
    return lines


def _list_labels(labels: Sequence[str]) -> list[str]:
    lines = [f"    {clean(label, 400)}" for label in labels[:_SHOWN_FILES]]
    if len(labels) > _SHOWN_FILES:
        lines.append(f"    and {len(labels) - _SHOWN_FILES:,} more")
    return lines
