"""Count how far a search got in its list of short runs."""

import msgspec

from ...sim.record import ShortRun
from ..formatting import format_count

__all__ = ["ShortRunCounts"]


class ShortRunCounts(msgspec.Struct, omit_defaults=True):
    """The short runs of a search.

    Attributes:
        tried: The positions of those that ran in full, sorted.
        listed: The length of the list.
        reacted: The hosts that had an outage to which the system has reacted, sorted.
        hosts: The number of hosts that the list takes out.
    """

    tried: list[int] = []
    listed: int = 0
    reacted: list[str] = []
    hosts: int = 0

    def add(self, run: ShortRun) -> None:
        """Count one run."""
        self.merge(ShortRunCounts([] if run.place is None else [run.place], run.listed, list(run.reacted), run.hosts))

    def merge(self, other: ShortRunCounts) -> None:
        """Add the counts of other runs."""
        self.tried = sorted({*self.tried, *other.tried})
        self.reacted = sorted({*self.reacted, *other.reacted})
        self.listed = max(self.listed, other.listed)
        self.hosts = max(self.hosts, other.hosts)

    def describe(self) -> str:
        """Return a text such as `outages with a reaction: 4 of 5 hosts; short runs: 14 of 20 tried`, or "" if none ran."""
        if not self.listed:
            return ""
        reacted = f"outages with a reaction: {len(self.reacted):,} of {format_count(self.hosts, 'host')}"
        return f"{reacted}; short runs: {len(self.tried):,} of {self.listed:,} tried"
