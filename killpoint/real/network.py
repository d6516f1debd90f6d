"""The supervisor's record of cut links.  Every process gets a copy, and its transport drops the affected messages."""

from collections.abc import Callable, Iterable

from ..sim.net.cuts import Cuts, Link

__all__ = ["RealNetwork"]


class RealNetwork:
    """The directed links between hosts.  Cuts are counted, so overlapping partitions heal independently."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._cuts = Cuts()
        self._changed = changed

    def cut(self, links: Iterable[Link]) -> None:
        """Add one cut to each link."""
        self._apply(self._cuts.add, links)

    def heal(self, links: Iterable[Link]) -> None:
        """Remove one cut from each link."""
        self._apply(self._cuts.remove, links)

    def heal_all(self) -> None:
        """Remove all cuts."""
        self._cuts.clear()
        self._changed()

    def is_cut(self, sender: str, to: str) -> bool:
        """Return True if the link from `sender` to `to` is cut."""
        return self._cuts.has(sender, to)

    def find_separated(self, host: str) -> frozenset[str]:
        """Return the hosts whose link from or to `host` is cut."""
        return self._cuts.find_separated(host)

    def count_affected(self, _how: str, _links: Iterable[Link]) -> int:
        """Return 0, because the processes do not report the messages that they drop."""
        return 0

    @property
    def cuts(self) -> frozenset[Link]:
        """The links that are cut now."""
        return frozenset(self._cuts.list_links())

    def _apply(self, change: Callable[[Iterable[Link]], None], links: Iterable[Link]) -> None:
        before = self.cuts
        change(links)
        if self.cuts != before:
            self._changed()
