"""The call stack of one task or thread.  It refers to live frames, so it is valid only until the world advances."""

from types import FrameType, TracebackType
from typing import NamedTuple

__all__ = ["StackEntry", "TaskStack"]


class StackEntry(NamedTuple):
    """A frame with its current instruction and line."""

    frame: FrameType
    instruction: int
    line: int

    @classmethod
    def of(cls, frame: FrameType) -> StackEntry:
        """Return the entry for the present position of `frame`."""
        return cls(frame, frame.f_lasti, frame.f_lineno or frame.f_code.co_firstlineno)

    def __str__(self) -> str:
        return f"{self.frame.f_code.co_filename}:{self.line} in {self.frame.f_code.co_qualname}"


class TaskStack(NamedTuple):
    """A task's name and its frames, the outermost first."""

    name: str
    entries: tuple[StackEntry, ...]
    kind: str = "task"
    """`task` or `thread`."""

    def traceback(self) -> TracebackType | None:
        """Return the frames as a traceback, which is what post-mortem debuggers take."""
        found = None
        for entry in reversed(self.entries):
            found = TracebackType(found, *entry)
        return found
