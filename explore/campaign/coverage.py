"""How much is new: whether a campaign still meets situations that it has not met before.

"No failure in 300 schedules" says little if each of them was the first of its kind, and more if for a long time none was.  It never says
all: what is new in the timing only is no new situation.

A situation is what the counts of a run tell apart: kinds of fault that struck in some phase, alone and in pairs, how operations ended and
about how often, and about how often each boundary was crossed (by powers of two: a disk that is synced a hundred times is another
situation than one that is synced once).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from ...report.formatting import counted
from ...report.stats import Tally

__all__ = ["Novelty", "situations"]


def situations(tally: Tally) -> Iterator[tuple[object, ...]]:
    """The situations of the run, or runs, that a tally counts."""
    blows = sorted((kind, phase) for kind, phases in tally.struck.items() for phase, number in phases.items() if number)
    for size in (1, 2):
        yield from combinations(blows, size)
    for function, outcomes in tally.operations.items():
        yield from ((function, outcome, number.bit_length()) for outcome, number in outcomes.items() if number)
    yield from ((boundary, number.bit_length()) for boundary, number in tally.boundaries.items() if number)


class Novelty:
    """What each schedule of a campaign met first."""

    def __init__(self) -> None:
        self._met: set[tuple[object, ...]] = set()
        self._new: list[int] = []
        """By schedule, in order."""

    def add(self, tally: Tally) -> int:
        """Count the next schedule; how many of its situations are new."""
        before = len(self._met)
        self._met.update(situations(tally))
        self._new.append(len(self._met) - before)
        return self._new[-1]

    @property
    def lately(self) -> tuple[int, int]:
        """The later half of the schedules: how many those are, and how many of them met something new."""
        later = self._new[len(self._new) // 2 :]
        return len(later), sum(new > 0 for new in later)

    def __str__(self) -> str:
        """One sentence for people; empty before there is anything to compare."""
        schedules, fresh = self.lately
        if schedules < 2:  # one has nothing before it
            return ""
        met = "met a situation that none before had (faults by phase, in pairs; how operations ended)"
        return f"{counted(fresh, 'schedule') if fresh else 'None'} of the last {schedules:,} {met}."
