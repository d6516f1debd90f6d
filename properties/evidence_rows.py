"""The types of the lines of evidence, so that a report can select among them without reading their text."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

import msgspec

__all__ = ["EvidenceRow", "RowKind", "TypedLine", "collect_rows", "type_line"]

RowKind = Literal["text", "call", "omission", "model", "frame", "idle", "reply"]


class EvidenceRow(msgspec.Struct, frozen=True):
    """A line of evidence with its meaning.

    Attributes:
        text: The line.
        kind: `call` for a row in a table of calls, `omission` for a count of the rows that such a table leaves out, `model` for the
            state or the answer of a model, `frame` for a frame of a stack, `idle` for a task that seems healthy, `reply` for an
            HTTP error, or `text`.
        operation: The id of the operation that the line is about, or None.
        refusal: Why no order has a place for that operation, or "".
        file: The source file of a frame.
    """

    text: str
    kind: RowKind = "text"
    operation: int | None = None
    refusal: str = ""
    file: str = ""


class TypedLine(str):
    """A line that carries its row to the `Evidence` that gets it."""

    __slots__ = ("row",)
    row: EvidenceRow


def type_line(text: str, kind: RowKind, operation: int | None = None, *, refusal: str = "", file: str = "") -> TypedLine:
    """Return `text` with its meaning."""
    line = TypedLine(text)
    line.row = EvidenceRow(text, kind, operation, refusal, file)
    return line


def collect_rows(lines: Iterable[str]) -> tuple[EvidenceRow, ...]:
    """Return the rows of the lines that have a type."""
    return tuple(line.row for line in lines if isinstance(line, TypedLine))
