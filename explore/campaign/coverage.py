"""Measure whether a campaign still reaches new situations.

"No failure in 300 schedules" means more if the later schedules reached nothing new.  This is only a hint, because runs that differ only in
timing count as the same.

A situation is one of:

- a fault kind injected in a phase, or a pair of those
- an operation, an outcome, and its count rounded to a power of two
- an injection point, and its number of hits rounded to a power of two
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from ...report.formatting import format_count
from ...report.stats import Tally

__all__ = ["Novelty", "situations"]


def situations(tally: Tally) -> Iterator[tuple[object, ...]]:
    """Yield the situations that a tally covers: injected faults and pairs of them, operation outcomes, and injection points."""
    injected = sorted((kind, phase) for kind, phases in tally.struck.items() for phase, number in phases.items() if number)
    for size in (1, 2):
        yield from combinations(injected, size)
    for function, outcomes in tally.operations.items():
        yield from ((function, outcome, number.bit_length()) for outcome, number in outcomes.items() if number)
    yield from ((boundary, number.bit_length()) for boundary, number in tally.boundaries.items() if number)


class Novelty:
    """The number of new situations that each schedule of a campaign reached."""

    def __init__(self) -> None:
        self._seen: set[tuple[object, ...]] = set()
        self._new_per_schedule: list[int] = []

    def add(self, tally: Tally) -> int:
        """Record the next schedule, and return the number of its situations that are new."""
        before = len(self._seen)
        self._seen.update(situations(tally))
        self._new_per_schedule.append(len(self._seen) - before)
        return self._new_per_schedule[-1]

    @property
    def lately(self) -> tuple[int, int]:
        """The number of schedules in the second half of the campaign, and how many of them reached a new situation."""
        later = self._new_per_schedule[len(self._new_per_schedule) // 2 :]
        return len(later), sum(new > 0 for new in later)

    def __str__(self) -> str:
        """Return a one-sentence summary, or an empty string if there are too few schedules."""
        schedules, fresh = self.lately
        if schedules < 2:
            return ""
        met = "reached a new situation (a new combination of faults, outcomes or injection points)"
        return f"{format_count(fresh, 'schedule') if fresh else 'None'} of the last {schedules:,} {met}."
