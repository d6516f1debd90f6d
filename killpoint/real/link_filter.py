"""One process's view of which network links are cut."""

import trio

__all__ = ["POLL", "LinkFilter"]

POLL = 0.001
"""The seconds between two checks of a cut link from outside the transport's thread."""


class LinkFilter:
    """The set of directed links (from, to) that are cut, with a way to wait until they heal."""

    def __init__(self) -> None:
        self.cuts: frozenset[tuple[str, str]] = frozenset()
        self._changed = trio.Event()

    def set_cuts(self, cuts: frozenset[tuple[str, str]]) -> None:
        """Replace the set of cut links and wake the waiting tasks."""
        self.cuts = cuts
        changed, self._changed = self._changed, trio.Event()
        changed.set()

    def is_cut(self, sender: str, to: str) -> bool:
        """Return True if the link from `sender` to `to` is cut."""
        return (sender, to) in self.cuts

    async def wait_until_open(self, *links: tuple[str, str]) -> None:
        """Wait until none of these links is cut."""
        while not self.cuts.isdisjoint(links):
            await self._changed.wait()

    async def poll_until_open(self, *links: tuple[str, str]) -> None:
        """Wait like `wait_until_open`, in a trio loop other than the one that calls `set_cuts`."""
        while not self.cuts.isdisjoint(links):  # noqa: ASYNC110  # an event belongs to one loop
            await trio.sleep(POLL)
