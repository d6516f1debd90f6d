"""Count how far a search got in its list of single faults."""

from __future__ import annotations

import msgspec

from ...sim.record import SingleFault
from ..formatting import clean

__all__ = ["SingleFaultCounts"]


class SingleFaultCounts(msgspec.Struct, omit_defaults=True):
    """The single faults of a search.

    Attributes:
        total: The length of the list.
        tried: The positions of those that were injected in full, sorted.
        shortfalls: A line for each one that ran, but was not injected in full.
        names: The whole list, if the search included its first entry.
    """

    total: int = 0
    tried: list[int] = []
    shortfalls: list[str] = []
    names: list[str] = []

    def add(self, run: SingleFault) -> None:
        """Count one run."""
        if run.shortfall:
            self.merge(SingleFaultCounts(run.total, [], [run.shortfall], list(run.names)))
        else:
            self.merge(SingleFaultCounts(run.total, [run.place], [], list(run.names)))

    def merge(self, other: SingleFaultCounts) -> None:
        """Add the counts of other runs of the same search."""
        self.total = max(self.total, other.total)
        self.tried = sorted({*self.tried, *other.tried})
        self.shortfalls = sorted({*self.shortfalls, *other.shortfalls})
        self.names = self.names or other.names

    def describe(self) -> str:
        """Return `single faults: 14 of 20 tried` with the shortfalls, or an empty string if none ran."""
        if not self.total:
            return ""
        return "; ".join([f"single faults: {len(self.tried):,} of {self.total:,} tried", *(clean(line, 160) for line in self.shortfalls)])

    def describe_rest(self) -> str:
        """Return the single faults that were not tried, or an empty string if none is known."""
        tried = set(self.tried)
        rest = [clean(name, 120) for place, name in enumerate(self.names) if place not in tried]
        return f"not tried: {'; '.join(rest)}" if rest else ""
