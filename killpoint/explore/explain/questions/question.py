"""A question about a replay.

The module of each question, such as `calls.py`, has `answer_calls(question, schedule, scenario) -> Answer`.  It replays the schedule once,
and returns that record in the answer.  It masks a value before it cuts it.  Its caller checks the options, turns a story row into a host and
a period, and compares the replay with the original run.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from difflib import get_close_matches

from ....sim.base.run_options import FULL, RunOptions

__all__ = ["Question", "QuestionError", "describe_nearest"]


class QuestionError(ValueError):
    """A question cannot be answered as it was asked."""


@dataclass(frozen=True, slots=True)
class Question:
    """A checked question.  The number of a call is an `int` among the subjects.  A `limit` of 0 means all rows."""

    kind: str
    subjects: tuple[str | int, ...] = ()
    host: str | None = None
    since: float | None = None
    until: float | None = None
    only: str | None = None
    depth: int | None = None
    limit: int = 30
    full: bool = False
    options: RunOptions = FULL
    """The options of the replay, which say where it may end."""

    def covers(self, host: str | None, time: float) -> bool:
        """Return True if the question asks about this host at this time.  The period includes its ends."""
        if self.since is not None and time < self.since:
            return False
        if self.until is not None and time > self.until:
            return False
        return self.host in (None, host)


def describe_nearest(name: str, known: Iterable[str]) -> str:
    """Return the end of a message about an unknown name, with the nearest known ones."""
    names = sorted(set(known))
    nearest = get_close_matches(name, names, n=5) or get_close_matches(name, names, n=5, cutoff=0)
    return f"; the nearest names are {', '.join(map(repr, nearest))}" if nearest else ""
