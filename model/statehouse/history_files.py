"""The names of the files in `history/`, and the choice of those that make up the history."""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

__all__ = ["HistoryFiles", "Span", "list_history", "name_archive", "name_trim_mark", "select_archives"]

_ARCHIVE = re.compile(r"(\d{16,19})-(\d{16,19})\.events")
_TRIM_MARK = re.compile(r"(\d{16,19})\.trimmed")

Span = tuple[int, int]
"""The first and the last event of an archive."""


class HistoryFiles(NamedTuple):
    """The archives and the trim marks in a directory, each in order, and the names of unfinished ones."""

    archives: list[Span]
    trim_marks: list[int]
    unfinished: list[str]

    @property
    def trimmed(self) -> int:
        """The last transaction that retention has removed, or 0."""
        return max(self.trim_marks, default=0)


def name_archive(span: Span) -> str:
    """Return the file name of an archive."""
    return f"{span[0]:016d}-{span[1]:016d}.events"


def name_trim_mark(commit_ts: int) -> str:
    """Return the name of the file that replaces the transactions up to `commit_ts`."""
    return f"{commit_ts:016d}.trimmed"


def list_history(directory: Path) -> HistoryFiles:
    """List the files of a history.  Ignore files with other names."""
    found = HistoryFiles([], [], [])
    for name in sorted(path.name for path in directory.iterdir()):
        finished = name.removesuffix(".partial")
        if match := _ARCHIVE.fullmatch(name):
            found.archives.append((int(match[1]), int(match[2])))
        elif match := _TRIM_MARK.fullmatch(name):
            found.trim_marks.append(int(match[1]))
        elif _ARCHIVE.fullmatch(finished) or _TRIM_MARK.fullmatch(finished):
            found.unfinished.append(name)
    return found


def select_archives(archives: Iterable[Span], trimmed: int) -> tuple[Span, ...]:
    """Return the archives that cover consecutive events after number `trimmed`.  If two have the same event, use the longer one.

    The other archives were trimmed, or merged into longer ones.  The first archive may begin with trimmed events: after a trim has failed,
    its mark can exist although the archives are still being merged.
    """
    longest = dict(sorted(archives))
    covering = [first for first, last in longest.items() if first <= trimmed + 1 <= last]
    first = max(covering, key=longest.__getitem__, default=trimmed + 1)
    used: list[Span] = []
    while first in longest:
        used.append((first, longest[first]))
        first = longest[first] + 1
    return tuple(used)
