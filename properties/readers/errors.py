"""The error that readers raise, and helpers for quoting names in its message."""

from .._support.phrases import escape_unprintable
from ..history import HistoryError, render

__all__ = ["ReadError", "a", "word"]

LONGEST_WORD = 60


class ReadError(HistoryError):
    """A file cannot be read as a history.

    Attributes:
        what: The problem, without its location.
        path: The file's name.
        line: The line number, or None if the problem is not on a particular line.
    """

    def __init__(self, what: str, path: str, line: int | None = None) -> None:
        what = escape_unprintable(what)  # the message may quote the file
        super().__init__(f"{path}: {what}" if line is None else f"{path}, line {line}: {what}")
        self.what = what
        self.path = path
        self.line = line

    def __reduce__(self) -> tuple[object, ...]:
        return ReadError, (self.what, self.path, self.line)  # not `type(self)`: subclasses take other arguments


def word(name: str) -> str:
    """Format a name for a message, quoting it if it is empty, long or unprintable."""
    return name if name.isprintable() and 0 < len(name) < LONGEST_WORD else render(name)


def a(name: str) -> str:
    """Format a name for a message, preceded by "a" or "an"."""
    return f"{'an' if name[:1] in 'aeiou' else 'a'} {word(name)}"
