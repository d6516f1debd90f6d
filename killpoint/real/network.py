"""The supervisor's record of cut links.  Every process gets a copy, and its transport drops the affected messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable

__all__ = ["RealNetwork"]

Link = tuple[str, str]


class RealNetwork:
    """The directed links between hosts.  Cuts are counted, so overlapping partitions heal independently."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._cuts: dict[Link, int] = {}
        self._changed = changed

    def cut(self, links: Iterable[Link]) -> None:
        """Add one cut to each link."""
        self._adjust_cut_counts(links, 1)

    def heal(self, links: Iterable[Link]) -> None:
        """Remove one cut from each link."""
        self._adjust_cut_counts(links, -1)

    def heal_all(self) -> None:
        """Remove all cuts."""
        self._cuts.clear()
        self._changed()

    def is_cut(self, sender: str, to: str) -> bool:
        """Return True if the link from `sender` to `to` is cut."""
        return (sender, to) in self._cuts

    def count_affected(self, _how: str, _links: Iterable[Link]) -> int:
        """Return 0, because the processes do not report the messages that they drop."""
        return 0

    @property
    def cuts(self) -> frozenset[Link]:
        """The links that are cut now."""
        return frozenset(self._cuts)

    def _adjust_cut_counts(self, links: Iterable[Link], by: int) -> None:
        before = self.cuts
        for link in links:
            count = self._cuts.get(link, 0) + by
            if count > 0:
                self._cuts[link] = count
            else:
                self._cuts.pop(link, None)
        if self.cuts != before:
            self._changed()
