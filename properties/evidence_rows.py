"""The types of the lines of evidence, so that a report can select among them without reading their text."""

from collections.abc import Iterable, Sequence
from typing import Literal

import msgspec

__all__ = ["EvidenceRow", "RowKind", "TypedLine", "collect_rows", "link_events", "type_line", "type_refusal", "type_unwritten"]

RowKind = Literal["text", "call", "omission", "model", "frame", "idle", "reply", "check", "unwritten"]


class EvidenceRow(msgspec.Struct, frozen=True):
    """A line of evidence with its meaning.

    Attributes:
        text: The line.
        kind: `call` for a row in a table of calls, `omission` for a count of the rows that such a table leaves out, `model` for the
            state or the answer of a model, `frame` for a frame of a stack, `idle` for a task that seems healthy, `reply` for an
            HTTP error, `check` for the failed line of a rule or an invariant, `unwritten` for a value that no operation wrote, or `text`.
        operation: The id of the operation that the line is about, or None.
        refusal: Why no order has a place for that operation, or "".
        file: The source file of a frame.
        event: The index of the event that the line is about, or None.
        value: The rendered value of an `unwritten` line.
        causes: The ids of the other operations that the refusal mentions.
    """

    text: str
    kind: RowKind = "text"
    operation: int | None = None
    refusal: str = ""
    file: str = ""
    event: int | None = None
    value: str = ""
    causes: tuple[int, ...] = ()


class TypedLine(str):
    """A line that carries its row to the `Evidence` that gets it."""

    __slots__ = ("row",)
    row: EvidenceRow


def type_line(
    text: str, kind: RowKind = "text", operation: int | None = None, *, event: int | None = None, refusal: str = "", file: str = ""
) -> TypedLine:
    """Return a line for `Evidence.lines` that is about the `operation` with this id, or the `event` with this index.

    A report then adds no row of its own for that operation or event, and a page links the line to it.  The other arguments are for the
    built-in checkers.

    >>> type_line("c1 read an old value", operation=3).row.operation
    3
    """
    line = TypedLine(text)
    line.row = EvidenceRow(text, kind, operation, refusal, file, event)
    return line


def type_unwritten(text: str, value: str) -> TypedLine:
    """Return the line which states that no operation wrote a rendered `value`."""
    line = TypedLine(text)
    line.row = EvidenceRow(text, "unwritten", value=value)
    return line


def type_refusal(text: str, operation: int, refusal: str, causes: Iterable[int]) -> TypedLine:
    """Return the row of a call for which no order has a place."""
    line = TypedLine(text)
    line.row = EvidenceRow(text, "call", operation, refusal, causes=tuple(causes))
    return line


def link_events(lines: Sequence[str], events: Sequence[int]) -> tuple[str, ...]:
    """Return the lines, of which each of the first is about one of the `events`."""
    return *(type_line(line, "text", event=event) for line, event in zip(lines, events, strict=False)), *lines[len(events) :]


def collect_rows(lines: Iterable[str]) -> tuple[EvidenceRow, ...]:
    """Return the rows of the lines that have a type."""
    return tuple(line.row for line in lines if isinstance(line, TypedLine))
