"""Chunked transfer of a snapshot from the leader to a follower.  Each chunk is acknowledged before the next is sent."""

from .messages import InstallSnapshot

__all__ = ["Incoming", "Outgoing"]


class Outgoing:
    """The leader's side of a transfer: the encoded snapshot up to (`index`, `term`) and the next offset to send."""

    __slots__ = ("data", "index", "offset", "term")

    def __init__(self, index: int, term: int, data: bytes) -> None:
        self.index = index
        self.term = term
        self.data = data
        self.offset = 0

    def advance(self, received: int) -> bool:
        """Record that the follower has `received` bytes.  Return True if the next chunk should be sent now.

        A lower count than before means that the follower restarted or the reply is stale.  The next heartbeat then resends from that
        offset, so one reply never causes more than one message.
        """
        news = self.offset < received < len(self.data)
        self.offset = min(max(received, 0), len(self.data) - 1)
        return news


class Incoming:
    """The follower's side of a transfer: the chunks received of one leader's snapshot."""

    __slots__ = ("_data", "_origin")

    def __init__(self) -> None:
        self._origin: tuple[str, int, int, int] | None = None
        self._data = bytearray()

    @property
    def received(self) -> int:
        """The number of contiguous bytes received."""
        return len(self._data)

    def add(self, sender: str, part: InstallSnapshot) -> bytes | None:
        """Add a chunk, dropping it if it is out of order.  Return the whole snapshot once it is complete, else None."""
        origin = (sender, part.term, part.index, part.size)
        if origin != self._origin:
            # Start over.  Leaders may encode the same state differently, and a restarted leader may have a new snapshot.
            self._origin = origin
            self._data.clear()
        if part.offset == len(self._data):
            self._data += part.data
        if len(self._data) < part.size:
            return None
        data = bytes(self._data)
        self.clear()
        return data

    def clear(self) -> None:
        """Discard the received chunks."""
        self._origin = None
        self._data.clear()
