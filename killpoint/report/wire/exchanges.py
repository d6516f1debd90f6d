"""The model that the decoders share: a request with its reply, and the byte ranges that they occupy."""

import struct
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from ...sim.recording.trace import TraceEvent

__all__ = ["Decoder", "Exchange", "Span", "Stream", "Wait", "WaitReason"]

WaitReason = Literal["lock", "sleep", "pause", "standby", "unknown"]

_LONGEST_MESSAGE = 1 << 24


class Wait(NamedTuple):
    """The time between the start of a statement and its reply, without suspensions.

    Attributes:
        reason: `lock`; `sleep` if the statement asks to wait; `pause` if the server was paused; `standby` if a standby's message
            caused the reply; or `unknown`.
        ended: The send of the reply, or the suspension that followed the wait.
        releaser: The statement or disconnection that released the lock, if that is known.
    """

    seconds: float
    reason: WaitReason
    ended: TraceEvent
    releaser: Exchange | None = None


@dataclass(eq=False)
class Exchange:
    """A request with its reply, a message that the server sent unasked (`push`), or the end of a connection (`close`).

    A decoder sets the attributes up to `holds_locks`.  The others come from the trace.  Texts may hold any character.

    Attributes:
        name: The first word, such as `UPDATE`.
        brief: A shorter form of `text` for tables, or "".
        keys: The keys or tables that it names.
        content: The values that `text` and `result` shorten, in full.  It is never shown.
        result: The reply, or None if the server did not send one.
        setup: Whether it is part of a driver's connection set-up or housekeeping.
        internal: Whether it is a notable message between servers, which diagrams show and tables do not.
        outcome: The result of a queued Redis command, from the reply to its EXEC, or "".
        sleeps: Whether the statement asks to wait, as `pg_sleep` and `BLPOP` do.
        error: The code of the error in the reply, or "".
        releases: Whether it releases the locks that its connection may hold.
        in_transaction: Whether a transaction is open afterwards.
        holds_locks: Whether the connection may hold locks beforehand.
        client: The name of the connection, such as `web1` or `web1#2`.
        process: The id of the process that sent the request, if that is known.
        sent: The send of the request's last byte.
        arrived: The delivery that completed the request.
        started: The event after which the server could execute it: `arrived`, or the reply to the previous statement.
        replies: The sends of the reply's first and last byte.
        reply_lost: Whether the reply did not arrive, unless it was only just sent when the run ended.
        suspensions: The events at which noise suspended the statement.
        overlaps: The statements of other connections that ran while this one was suspended, or were suspended while this one ran.
    """

    name: str
    text: str
    kind: Literal["request", "push", "close"] = "request"
    brief: str = ""
    keys: tuple[str, ...] = ()
    content: str = field(default="", repr=False)
    result: str | None = None
    setup: bool = False
    internal: bool = False
    outcome: str = ""
    sleeps: bool = False
    error: str = ""
    releases: bool = False
    in_transaction: bool = False
    holds_locks: bool = False
    client: str = ""
    process: int | None = None
    sent: TraceEvent | None = None
    arrived: TraceEvent | None = None
    started: TraceEvent | None = None
    replies: tuple[TraceEvent, ...] = ()
    reply_lost: bool = False
    wait: Wait | None = None
    suspensions: list[TraceEvent] = field(default_factory=list)
    overlaps: list[Exchange] = field(default_factory=list)


class Span(NamedTuple):
    """The offsets of one message in its stream.  A message that is an `aside`, such as a notice, does not answer the request."""

    start: int
    end: int
    exchange: Exchange
    aside: bool = False


class Stream:
    """One direction of a connection: the messages that are decoded, and the bytes after them."""

    def __init__(self) -> None:
        self.buffer = bytearray()
        self.offset = 0
        self.spans: list[Span] = []

    def consume(self, size: int, exchange: Exchange, *, aside: bool = False) -> None:
        """Assign the first `size` bytes of the buffer to `exchange`."""
        self.spans.append(Span(self.offset, self.offset + size, exchange, aside))
        self.offset += size
        del self.buffer[:size]


class Decoder(ABC):
    """A decoder of one connection.  At the first malformed message it sets `failed`, and ignores the rest of the connection.

    `replicates` is set when the client asks for a stream of changes.
    """

    def __init__(self) -> None:
        self.requests = Stream()
        self.replies = Stream()
        self.exchanges: list[Exchange] = []
        self.failed = False
        self.replicates = False

    def feed(self, data: bytes, *, to_server: bool) -> None:
        """Decode the next bytes of one direction.  Call this in the order in which the bytes were sent."""
        if self.failed:
            return
        stream = self.requests if to_server else self.replies
        read = self._read_request if to_server else self._read_reply
        stream.buffer += data
        try:
            while stream.buffer and read():
                pass
        except ValueError, IndexError, struct.error:
            self.failed = True
        if len(stream.buffer) > _LONGEST_MESSAGE:
            self.failed = True

    def add(self, exchange: Exchange) -> Exchange:
        """Append an exchange, and return it."""
        self.exchanges.append(exchange)
        return exchange

    def close(self) -> Exchange | None:
        """Return an exchange for the client's disconnection, or None if that has no effect on other clients."""
        return None

    @abstractmethod
    def _read_request(self) -> bool:
        """Consume one message of `requests`.  Return False if it is incomplete, and raise `ValueError` if it is malformed."""

    @abstractmethod
    def _read_reply(self) -> bool:
        """Consume one message of `replies`, like `_read_request`."""
