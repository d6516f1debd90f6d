"""Replication of documents to other nodes, with one batched send queue per peer.

A document is safe once a majority of nodes has it on disk, so callers wait only for that.  The remaining copies are still sent, so that
every live node eventually has every document.
"""

from collections.abc import Sequence

import trio

from ...sim.host import Host

__all__ = ["Copies", "Copy"]

TIMEOUT = 0.2
"""The default seconds that a peer has to store one batch."""

LARGE = 1 << 16
"""The size in bytes from which a transfer's duration matters.  A batch gets another `TIMEOUT` for each multiple of it."""

MESSAGE_BYTES = 1 << 20
"""Maximum batch size in bytes.  A larger document is sent alone."""

QUEUE_LIMIT = 4096
"""Maximum number of documents queued per peer.  The oldest are dropped first, and the peer fetches them later."""


class Copy:
    """Tracks the replication of one document to several peers."""

    def __init__(self, content: bytes, needed: int, peers: int) -> None:
        self.content = content
        self._done = trio.Event()
        self._kept = 0
        self._needed = needed
        self._open = peers
        if not needed:
            self._done.set()

    def record_peer_result(self, *, kept: bool) -> None:
        """Record whether one peer stored the document."""
        self._kept += kept
        self._open -= 1
        if self._kept >= self._needed or not self._open:
            self._done.set()

    def is_dispensable(self) -> bool:
        """Return True if no caller waits for further copies."""
        return self._done.is_set()

    async def wait_for_enough_copies(self) -> bool:
        """Wait until enough peers have stored the document or all attempts have ended.  Return True if enough have it."""
        await self._done.wait()
        return self._kept >= self._needed


class _PeerQueue:
    def __init__(self, name: str) -> None:
        self.name = name
        self.queue: list[Copy] = []
        self.filled = trio.Event()


class Copies:
    """The send queues of one node.  `timeout` is the seconds that a peer has to store one batch."""

    def __init__(self, host: Host) -> None:
        self.timeout = TIMEOUT
        self._host = host
        self._peers: dict[str, _PeerQueue] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        """Run the per-peer sender tasks until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            await trio.sleep_forever()

    def send(self, content: bytes, to: Sequence[str], needed: int) -> Copy:
        """Queue a document for the peers in `to`.  The returned `Copy` succeeds once `needed` of them have stored it."""
        copy = Copy(content, needed, len(to))
        for name in to:
            peer = self._get_peer_queue(name)
            if len(peer.queue) >= QUEUE_LIMIT:
                peer.queue.pop(0).record_peer_result(kept=False)
            peer.queue.append(copy)
            peer.filled.set()
        return copy

    def _get_peer_queue(self, name: str) -> _PeerQueue:
        if name not in self._peers:
            assert self._nursery is not None, "run() comes first"
            self._peers[name] = _PeerQueue(name)
            self._nursery.start_soon(self._send_copies_to_peer, self._peers[name])
        return self._peers[name]

    async def _send_copies_to_peer(self, peer: _PeerQueue) -> None:
        while True:
            await peer.filled.wait()
            copies = self._take_batch(peer)
            size = sum(len(copy.content) for copy in copies)
            timeout = self.timeout * (1 + size // LARGE)
            began = trio.current_time()
            try:
                answer = await self._host.request(peer.name, ("store", *(copy.content for copy in copies)), timeout=timeout)
                kept = answer == ("kept",)
            except trio.TooSlowError:
                kept = False
            for copy in copies:
                copy.record_peer_result(kept=kept)
            if size >= LARGE and trio.current_time() - began > self.timeout:
                # A backlog on a slow link would delay Raft's messages.  The peer fetches these documents in pieces instead.
                peer.queue = [copy for copy in peer.queue if not copy.is_dispensable()]
                if not peer.queue:
                    peer.filled = trio.Event()

    @staticmethod
    def _take_batch(peer: _PeerQueue) -> list[Copy]:
        """Remove and return the next batch from the peer's queue."""
        size = number = 0
        for copy in peer.queue:
            size += len(copy.content)
            if number and size > MESSAGE_BYTES:
                break
            number += 1
        copies, peer.queue = peer.queue[:number], peer.queue[number:]
        if not peer.queue:
            peer.filled = trio.Event()
        return copies
