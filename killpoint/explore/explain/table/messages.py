"""Decide whether a message is a request or an answer, and which write a TCP read belongs to.

The reply to `host.request` names its request.  Any other message is an answer if it returns to the sender of the request for which its
task works, or if a server writes it to a connection with an unanswered request.
"""

from bisect import bisect_left
from collections import defaultdict
from operator import itemgetter

from ....sim.kernel.tcp import TcpConnection
from .events import Span

__all__ = ["Streams", "is_answer_to", "pair"]

_Key = tuple[str, int, str, int]


def is_answer_to(cause: Span | None, receiver: str) -> bool:
    """Return True if a message to `receiver` would be the first one that returns to the sender of `cause`."""
    return cause is not None and cause.sender == receiver != cause.host and cause.answer is None


def pair(request: Span, answer: Span) -> None:
    """Make a message the answer to a request."""
    answer.kind, answer.request, request.answer = "answer", request, answer


def _name_ends(connection: TcpConnection) -> tuple[_Key, _Key]:
    """Return the keys of the outgoing and the incoming stream."""
    local = connection.stack.machine.name, connection.local[1]
    remote = connection.peer_name, connection.remote[1]
    return (*local, *remote), (*remote, *local)


class Streams:
    """The messages in each direction of each TCP connection, with the offset of their first byte."""

    def __init__(self) -> None:
        self._writes: defaultdict[_Key, list[tuple[int, Span]]] = defaultdict(list)

    def add(self, connection: TcpConnection, message: Span) -> None:
        """Record that a message begins with the next write."""
        writes = self._writes[_name_ends(connection)[0]]
        if not connection.sent:  # a host may use a port again
            writes.clear()
        writes.append((connection.sent, message))

    def find_written(self, connection: TcpConnection, end: int) -> Span | None:
        """Return the message with the last of the first `end` bytes that this end has written."""
        return _find(self._writes[_name_ends(connection)[0]], end)

    def locate_read(self, connection: TcpConnection) -> tuple[_Key, int]:
        """Return the incoming stream of a connection, and the number of bytes that were read from it."""
        return _name_ends(connection)[1], connection.consumed

    def find_read(self, stream: _Key, end: int) -> Span | None:
        """Return the message with the last of the first `end` bytes of a stream."""
        return _find(self._writes[stream], end)


def _find(writes: list[tuple[int, Span]], end: int) -> Span | None:
    place = bisect_left(writes, end, key=itemgetter(0))
    return writes[place - 1][1] if place else None
