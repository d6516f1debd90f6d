"""A node's documents: its local store, replication to other nodes, and fetching of missing documents.

Every node should store every document in the ledger.  Issuing waits only for a majority.  A node that was down, joined later or has a
damaged copy fetches the document from its peers.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import cast

import trio

from ...properties.history import Value
from ...sim.host import Host
from .copies import Copies
from .document import Signed, content_of, parse_signed
from .store import ContentStore, StoreCorruptionError
from .transfer import Transfer

__all__ = ["Archive"]

FETCHED = 64
"""Maximum number of documents fetched per request."""

TIMEOUT = 0.5
"""Seconds to wait for a peer's reply."""

FETCHING = 2.0
"""Seconds after which fetching from a peer pauses, so that the node's other maintenance can run."""


class Archive:
    """The documents of one node.

    `absent` holds the digests of documents that this node must fetch.  `is_signed(digest, content)` returns False if the stored signature
    is known to be invalid.  It is needed because the digest does not cover the signature.
    """

    def __init__(self, host: Host, store: ContentStore, is_signed: Callable[[str, bytes], bool] = lambda *_: True) -> None:
        self._is_signed = is_signed
        self.store = store
        self.copies = Copies(host)
        self.transfer = Transfer(host, self.read_if_intact)
        self.absent: dict[str, None] = {}
        self._host = host

    async def store_on_majority(self, signed: Signed, members: Sequence[str]) -> bool:
        """Store a document here and on a majority of `members`.  Return False if too few answered, although some may have it."""
        await trio.lowlevel.checkpoint_if_cancelled()  # A node that is stopping after a disk error must not send more copies.
        others = [name for name in members if name != self._host.name]
        copies = self.copies.send(content_of(signed), others, len(members) // 2)
        await self.store.put(signed)
        return await copies.wait_for_enough_copies()

    async def is_safe(self, members: Sequence[str], reached: int) -> bool:
        """Return True if a majority of `members` has applied the log up to `reached` and lacks no document."""
        whole = [] if self.absent else [self._host.name]

        async def request_copy(member: str) -> None:
            with suppress(trio.TooSlowError):
                status = dict(cast("tuple[tuple[str, Value], ...]", await self._host.request(member, ("status",), timeout=TIMEOUT)))
                if status.get("absent") == 0 and cast("int", status["applied"]) >= reached:  # A node with a disk error omits these fields.
                    whole.append(member)

        async with trio.open_nursery() as nursery:
            for member in members:
                if member != self._host.name:
                    nursery.start_soon(request_copy, member)
        return len(whole) > len(members) // 2

    async def store_from_peer(self, contents: Iterable[Value]) -> Value:
        """Store documents that a peer sent, and return the reply."""
        try:
            documents = [parse_signed(content) for content in contents if isinstance(content, bytes)]
        except ValueError as error:
            return ("rejected", str(error))
        await self.store.put_all(documents)
        return ("kept",)

    async def fetch_content(self, digest: str) -> bytes | None:
        """Return a document's content, fetching it from a peer if it is marked absent.  Return None if that fails."""
        found = await self.read_if_intact(digest)
        if found is None:
            await self.fetch_absent(first=digest)
            found = await self.read_if_intact(digest)
        return found

    async def read_if_intact(self, digest: str) -> bytes | None:
        """Return a document's content from the local store, or None if it is missing or damaged.

        A damaged document is quarantined and fetched from a peer later.
        """
        try:
            content = await self.store.read_content(digest)
        except StoreCorruptionError:
            content = b""
        if content is None or (content and self._is_signed(digest, content)):
            return content
        await self._quarantine(digest)
        return None

    async def inventory(self) -> tuple[str, ...]:
        """Read and check every stored document.  Return the sorted digests of the intact ones."""
        whole, damaged = await self.store.scan(self._is_signed)
        for digest in damaged:
            await self._quarantine(digest)
        return tuple(sorted(whole))

    async def _quarantine(self, digest: str) -> None:
        self.absent[digest] = None
        self._host.observe(damaged=(f"store/{digest}", "the file does not hold what was stored"))
        await self.store.quarantine(digest)

    def mark_absent_if_missing(self, digest: str) -> None:
        """Mark a document from the ledger as absent if the local store lacks it."""
        if digest not in self.store:
            self.absent[digest] = None

    async def fetch_absent(self, first: str = "") -> None:
        """Fetch absent documents from the peers, starting with the digest `first`.  The next call continues a long transfer."""
        for digest in [digest for digest in self.absent if digest in self.store]:
            self.absent.pop(digest, None)  # the copy came after the log entry
            self.transfer.received.pop(digest, None)
        if not self.absent:
            return
        self._host.observe(absent=tuple(self.absent))
        for peer in sorted(self._host.peers, key=lambda name: name in self.transfer.outdated):
            with suppress(trio.TooSlowError):
                if not await self._fetch_from(peer, first):
                    break
            if not self.absent:
                break
        self._host.observe(absent=tuple(self.absent))

    async def _fetch_from(self, peer: str, first: str) -> bool:
        """Fetch from one peer.  Return True if it has nothing more to give, and False to pause."""
        wanted = sorted(self.absent, key=lambda digest: digest != first)
        until = trio.current_time() + FETCHING
        lacking = []
        while wanted and trio.current_time() < until:
            contents = await self.transfer.request(peer, wanted[:FETCHED])
            await self.store_from_peer(contents)
            for digest in wanted[: len(contents)]:
                if digest in self.store:
                    self.absent.pop(digest, None)  # another task may have fetched it too
                else:
                    lacking.append(digest)
            del wanted[: len(contents)]
            if first in self.store:
                return False
        if wanted:
            # Documents that the peer lacks go to the end, so that the next call reaches the others.
            for digest in lacking:
                if digest in self.absent:
                    self.absent[digest] = self.absent.pop(digest)
        return not wanted
