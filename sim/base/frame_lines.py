"""Carry the frames of a wait to its evidence together with their text, so that no report has to parse that text."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from ...properties.verdict import Evidence, EvidenceRow, RowKind, TypedLine, WaitFrame, collect_rows

__all__ = ["FrameLine", "assign_host", "replace_lines"]


class FrameLine(TypedLine):
    """A line of a stack.  It cannot be encoded, so evidence must get it through `replace_lines`."""

    __slots__ = ("frames",)
    frames: Sequence[WaitFrame]

    @classmethod
    def create(cls, text: str, *frames: WaitFrame, kind: RowKind = "frame") -> FrameLine:
        """Return `text` with its frames.  A summary of a whole stack has the `kind` `text`."""
        line = cls(text)
        line.frames, line.row = frames, EvidenceRow(text, kind, file=frames[0].file if frames else "")
        return line


def assign_host(host: str, lines: Iterable[str]) -> list[str]:
    """Return the lines with `host` in each frame."""
    return [
        FrameLine.create(line, *(replace(each, host=host) for each in line.frames), kind=line.row.kind)
        if isinstance(line, FrameLine)
        else line
        for line in lines
    ]


def replace_lines(evidence: Evidence, lines: Sequence[str]) -> Evidence:
    """Return the evidence with these lines, and with their frames and types added."""
    frames = tuple(frame for line in lines if isinstance(line, FrameLine) for frame in line.frames)
    return replace(evidence, lines=tuple(map(str, lines)), frames=evidence.frames + frames, rows=evidence.rows + collect_rows(lines))
