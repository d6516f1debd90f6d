"""The result type, error type and helpers that all writers share."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from ..history import Complete, History, HistoryError, Invoke, Observe

__all__ = ["Export", "ExportError", "common_loss_notes", "escape_controls", "number_processes", "renumbering_notes"]

SHOWN = 6
LONGEST_NUMBER = 18


class Export(NamedTuple):
    """An encoded history.

    Attributes:
        parts: The file's content, in chunks.
        notes: One sentence for each thing that was dropped or changed.
    """

    parts: Iterable[bytes]
    notes: tuple[str, ...]


class ExportError(HistoryError):
    """A history cannot be written in the requested format."""


def number_processes(history: History) -> dict[str, int]:
    """Assign each process a number.  A numeric name keeps its value, and other names get the next free numbers in order of appearance."""
    names = dict.fromkeys(event.process for event in history if isinstance(event, Invoke))
    numbers = {name: int(name) for name in names if _is_number(name)}
    free = max(numbers.values(), default=-1) + 1
    for name in names:
        if name not in numbers:
            numbers[name] = free
            free += 1
    return numbers


def _is_number(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) <= LONGEST_NUMBER and (name == "0" or name[0] != "0")


def renumbering_notes(numbers: dict[str, int]) -> list[str]:
    """Return a note that lists the processes whose number differs from their name, if there are any."""
    given = [f"{name} is {number}" for name, number in numbers.items() if name != str(number)]
    if not given:
        return []
    more = f" and so on ({len(given)} in all)" if len(given) > SHOWN else ""
    return [f"processes are numbers there: {', '.join(given[:SHOWN])}{more}"]


def common_loss_notes(history: History) -> list[str]:
    """Return notes on what every foreign format loses: observations, and the original numbering of events and operations.

    Raises:
        ExportError: An event has a negative time.
    """
    notes = []
    if observations := sum(isinstance(event, Observe) for event in history):
        notes.append(f"host observations were left out ({observations}): only the jsonl format can hold them")
    events = [event for event in history if not isinstance(event, Observe)]
    if any(event.index != place for place, event in enumerate(events)):
        notes.append("events are renumbered from 0")
    invocations = [event.operation for event in events if isinstance(event, Invoke)]
    if any(number != place for place, number in enumerate(invocations)):
        notes.append("operations are renumbered from 0")
    ends = [event for event in events if isinstance(event, Invoke | Complete)]
    if any(event.time < 0 for event in events):
        raise ExportError(f"event {ends[0].index} is at {ends[0].time} s, but times must not be negative")
    return notes


def escape_controls(json: bytes) -> bytes:
    """Escape DEL and the C1 controls in JSON text.  JSON allows them raw, but a terminal takes U+009B for the start of a command."""
    return re.sub(rb"\x7f|\xc2[\x80-\x9f]", lambda found: b"\\u%04x" % found[0][-1], json)
