"""The links that are cut.

A partition of n hosts cuts about n * n / 2 links.  They are stored as one set of receivers that all senders of a side share, so cutting
and healing take linear time.  Only the history and the digest list each link.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, product, repeat
from typing import NamedTuple

__all__ = ["Block", "Cuts", "Link", "LinkSet"]

Link = tuple[str, str]
"""The names of a sender and a receiver."""

_Layers = dict[str, list[frozenset[str]]]
"""For each host, sets of its peers.  A link has one cut for each set that holds the peer."""


class Block(NamedTuple):
    """The links from each of some senders to each of some receivers.  The digest depends on the order in which they are listed."""

    senders: Sequence[str]
    receivers: Sequence[str]
    by_receiver: bool = False

    def list_links(self) -> Iterator[Link]:
        """Yield the links of the first sender, then those of the second, and so on.  With `by_receiver`, go by receiver instead."""
        if self.by_receiver:
            return chain.from_iterable(zip(self.senders, repeat(receiver)) for receiver in self.receivers)
        return product(self.senders, self.receivers)


@lru_cache(4)
def _list_links(blocks: tuple[Block, ...]) -> tuple[Link, ...]:
    """Return the links of the blocks.  The history keeps them, so a partition that recurs shares one tuple."""
    return tuple(chain.from_iterable(block.list_links() for block in blocks))


class LinkSet:
    """Directed links, given as blocks.

    Attributes:
        listed: The links one by one, in the order of the blocks.
        blocks: The senders and the receivers of each block that has links.
    """

    def __init__(self, blocks: Sequence[Block]) -> None:
        self.listed = _list_links(tuple(Block(tuple(senders), tuple(receivers), order) for senders, receivers, order in blocks))
        self.blocks = [(frozenset(senders), frozenset(receivers)) for senders, receivers, _ in blocks if senders and receivers]

    def __iter__(self) -> Iterator[Link]:
        return iter(self.listed)

    def __contains__(self, link: Link) -> bool:
        return any(link[0] in senders and link[1] in receivers for senders, receivers in self.blocks)


class Cuts:
    """Counts the cuts of each link, so that overlapping partitions end independently.  `receivers` is empty if no link is cut."""

    def __init__(self) -> None:
        self.receivers: _Layers = {}
        self._senders: _Layers = {}

    def add(self, links: Iterable[Link]) -> None:
        """Add one cut to each link."""
        for layers, host, peers in self._list_rows(links):
            layers.setdefault(host, []).append(peers)

    def remove(self, links: Iterable[Link]) -> None:
        """End one cut of each link that has one."""
        for layers, host, peers in self._list_rows(links):
            left = _subtract(layers.pop(host, []), peers)
            if left:
                layers[host] = left

    def clear(self) -> None:
        """End every cut."""
        self.receivers.clear()
        self._senders.clear()

    def has(self, sender: str, to: str) -> bool:
        """Return True if the link from `sender` to `to` is cut."""
        for receivers in self.receivers.get(sender, ()):  # noqa: SIM110  # each message passes here, and `any` is slower
            if to in receivers:
                return True
        return False

    def find_separated(self, host: str) -> frozenset[str]:
        """Return the hosts whose link from or to `host` is cut."""
        return frozenset().union(*self.receivers.get(host, ()), *self._senders.get(host, ()))

    def list_links(self) -> tuple[Link, ...]:
        """Return the links that are cut, sorted."""
        return tuple((sender, to) for sender in sorted(self.receivers) for to in sorted(frozenset().union(*self.receivers[sender])))

    def _list_rows(self, links: Iterable[Link]) -> Iterator[tuple[_Layers, str, frozenset[str]]]:
        """Yield each host of the links with its peers there, once as a sender and once as a receiver."""
        if not isinstance(links, LinkSet):
            links = LinkSet([Block([sender], [to]) for sender, to in links])
        for senders, receivers in links.blocks:
            for sender in senders:
                yield self.receivers, sender, receivers
            for receiver in receivers:
                yield self._senders, receiver, senders


def _subtract(layers: list[frozenset[str]], peers: frozenset[str]) -> list[frozenset[str]]:
    """Return the sets with one occurrence less of each peer."""
    if peers in layers:
        layers.remove(peers)
        return layers
    left = []
    for layer in layers:
        if rest := layer - peers:
            left.append(rest)
        peers -= layer
    return left
