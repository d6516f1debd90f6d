"""Describe the exceptions that did not end a program.  The counts are keyed by `Handling`, and then by `label_error`."""

from __future__ import annotations

from collections.abc import Mapping

from ..sim.record import HandledError, Handling
from .formatting import clean, format_count

__all__ = ["describe_errors", "describe_refusals", "label_error"]

_SHOWN = 5
"""The most source lines that are shown for one kind of handling."""

_HEADINGS = {
    Handling.LOGGED: "Logged",
    Handling.UNRETRIEVED: "Never retrieved",
    Handling.TOLERATED: "Tolerated in tasks",
}


def label_error(error: HandledError) -> str:
    """Return `KeyError at file:line in function`."""
    return f"{error.error} at {error.where}" if error.where else error.error


def describe_errors(errors: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return a line for each of the most frequent exceptions that hosts logged, ignored or tolerated."""
    lines = []
    for handling, heading in _HEADINGS.items():
        ordered = sorted(errors.get(handling, {}).items(), key=lambda item: (-item[1], item[0]))
        lines += [f"{heading}: {clean(label, 300)} ({format_count(times, 'time')})" for label, times in ordered[:_SHOWN]]
        if len(ordered) > _SHOWN:
            lines.append(f"{heading}: exceptions at {format_count(len(ordered) - _SHOWN, 'more line')}")
    return lines


def describe_refusals(errors: Mapping[str, Mapping[str, int]]) -> list[str]:
    """Return a sentence for each line at which the program caught the refusal of a call."""
    labels = sorted(errors.get(Handling.REFUSED, {}))
    return [f"A call cannot be simulated, and the program went on without it: {clean(label, 300)}." for label in labels]
