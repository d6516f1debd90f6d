"""The transfer of documents between nodes, in pieces that suit the link.

Documents share a connection with Raft's heartbeats, so a reply must not occupy it for long.  The request
`("pieces", offset, limit, *digests)` asks for at most `limit` bytes, starting at `offset` in the first document.  The reply is
`("pieces", pieces, cut)`.  It has None for each document that the peer lacks, and `cut` is True if the last piece does not end its
document.  A timeout loses only one piece.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from math import inf

import trio

from ...properties.history import Value
from ...sim.host import Host

__all__ = ["Transfer"]

SMALLEST, FIRST, LARGEST = 1 << 10, 1 << 15, 1 << 20
"""The limits for one reply, in bytes."""

DELAY = 0.1
"""Seconds for which a reply may occupy the link.  This is less than an election timeout."""

TIMEOUT, LONG_TIMEOUT = 0.5, 4.0
"""Seconds to wait for pieces."""

LONG_EVERY = 16
"""The number of consecutive timeouts after which one request waits longer, in case the peer is distant and not down."""

FIRST_WHOLE_TIMEOUT, LAST_WHOLE_TIMEOUT = 15.0, 60.0
"""Seconds to wait for a whole document from an earlier release.  Each timeout doubles the wait."""


@dataclass
class _Link:
    """The measurements of the link to one peer.  `fastest` is its shortest round trip in seconds."""

    limit: int = FIRST
    fastest: float = inf
    timeout: float = TIMEOUT
    timeouts: int = 0
    whole_timeout: float = FIRST_WHOLE_TIMEOUT

    def record_reply(self, seconds: float, *, full: bool) -> None:
        self.fastest = min(self.fastest, seconds)
        self.timeouts = 0
        self.timeout = min(max(TIMEOUT, 2 * seconds), LONG_TIMEOUT)
        if seconds > self.fastest + DELAY:
            self.limit = max(self.limit // 2, SMALLEST)
        elif full and seconds < self.fastest + DELAY / 2:
            self.limit = min(self.limit * 3 // 2, LARGEST)

    def record_timeout(self) -> None:
        self.timeouts += 1
        self.timeout = TIMEOUT if self.timeouts % LONG_EVERY else LONG_TIMEOUT
        self.limit = max(self.limit // 2, SMALLEST)


class Transfer:
    """Both ends of one node's transfers.  `read` returns a local document's content, or None."""

    def __init__(self, host: Host, read: Callable[[str], Awaitable[bytes | None]]) -> None:
        self._host = host
        self._read = read
        self._links: dict[str, _Link] = {}
        self._sending: dict[str, bytes] = {}  # the last document that was cut, so that it is not read again for each piece
        self.outdated: set[str] = set()
        """The peers that send only whole documents."""
        self.received: dict[str, bytes] = {}
        """The beginnings of incomplete documents, by digest."""

    async def read_pieces(self, offset: int, limit: int, digests: Sequence[Value]) -> Value:
        """Return the reply to a request for pieces."""
        pieces: list[bytes | None] = []
        for digest in map(str, digests):
            content = self._sending.get(digest) or await self._read(digest)
            if content is None:
                pieces.append(None)
            else:
                pieces.append(content[offset : offset + limit])
                limit -= len(content) - offset
                if limit < 0:
                    self._sending = {digest: content}
                    break
            offset = 0
        return "pieces", tuple(pieces), limit < 0

    async def request(self, peer: str, digests: Sequence[str]) -> list[bytes | None]:
        """Request the next pieces.  Return the contents of a possibly empty prefix of `digests`, with None where the peer has none.

        Raises:
            trio.TooSlowError: The peer did not answer.
        """
        link = self._links.setdefault(peer, _Link())
        beginning = self.received.get(digests[0], b"")
        began = trio.current_time()
        try:
            reply = await self._host.request(peer, ("pieces", len(beginning), link.limit, *digests), timeout=link.timeout)
        except trio.TooSlowError:
            link.record_timeout()
            raise
        seconds = trio.current_time() - began
        match reply:
            case ("pieces", tuple(pieces), bool(cut)):
                link.record_reply(seconds, full=cut)
                self.outdated.discard(peer)
                contents = list(pieces)
                if contents[0] is not None:
                    contents[0] = beginning + contents[0]
                    self.received.pop(digests[0], None)
                if cut:
                    last = contents.pop()
                    digest = digests[len(contents)]
                    self.received[digest] = max(last, self.received.get(digest, b""), key=len)
                return contents
            case ("refused", _):
                return await self._request_whole(peer, digests, link.timeout)  # A read-only node of an earlier release still serves.
        link.record_reply(seconds, full=False)
        self.outdated.add(peer)
        try:
            return await self._request_whole(peer, digests, link.whole_timeout)
        except trio.TooSlowError:
            link.whole_timeout = min(2 * link.whole_timeout, LAST_WHOLE_TIMEOUT)
            raise

    async def _request_whole(self, peer: str, digests: Sequence[str], timeout: float) -> list[bytes | None]:
        """Request one document from a peer of an earlier release.  It has just answered, so no earlier reply occupies the link."""
        match await self._host.request(peer, ("contents", digests[0]), timeout=timeout):
            case (bytes() | None as content,):
                return [content]
        return [None] * len(digests)
