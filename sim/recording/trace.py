"""The full trace: every event of a run, with its cause.

During exploration a run keeps only its history and digest.  Replaying the schedule produces the trace.  Indices are the same in both runs,
so an index in a verdict names the same event in the trace.

`cause` is the index of the event that caused this one, such as the send of a delivery or the injection of a kill.  Causes and the order of
events on each host together give Lamport's happened-before relation.
"""

from collections.abc import Mapping

import msgspec

from ...properties.history import Value

__all__ = ["TRACED_BYTES", "ServerSegment", "TlsControl", "TraceEvent", "TracedEnding", "TracedSegment"]

TRACED_BYTES = 512
"""The most bytes of a segment's data that a trace keeps."""


class TracedSegment(msgspec.Struct, frozen=True):
    """A TCP segment or UDP datagram in a trace.

    Attributes:
        kind: `data`, `datagram`, `syn`, `syn-ack`, `ack`, `fin`, `rst` or `unreachable`.
        source: The sender's port.
        target: The receiver's port.
        sequence: The offset of the data in its TCP stream.
        size: The length of the data, in bytes.
        data: The first `TRACED_BYTES` of the data.
        encrypted: Whether the data is TLS without known plaintext.  It differs between identical runs, so
            `sequence`, `size` and `data` are left empty.  In other TLS segments they describe the plaintext.
    """

    kind: str
    source: int
    target: int
    sequence: int = 0
    size: int = 0
    data: bytes = b""
    encrypted: bool = False


class TlsControl(TracedSegment, frozen=True):
    """An encrypted segment that is known to complete no data of the program, such as a handshake or an alert."""


class ServerSegment(TracedSegment, frozen=True):
    """A TCP segment to or from a database server.  `data` is complete, so that reports can decode the stream.

    Attributes:
        protocol: The `wire_protocol` of the server's program, or `redis-bus` between the nodes of Redis Cluster.
        server_kind: The server's program in lower case, such as `postgres` or `pgbouncer`.
        client_kind: The same for the host that opened the connection, or "" if that host is not a server.
        client_address: The IP address of that host.
        name: The type of the content, such as `UPDATE`.  Reports set this and the following attributes.
        text: The statements or results in the data, without passwords.
        setup: Whether the data only sets up a connection, prepares a statement, or is routine traffic between servers.
    """

    protocol: str = ""
    to_server: bool = False
    server_kind: str = ""
    client_kind: str = ""
    client_address: str = ""
    name: str = ""
    text: str = ""
    setup: bool = False

    def __repr__(self) -> str:
        """Return the segment without its data, which may hold a password."""
        return f"{self.protocol} {self.kind} {self.source} > {self.target}, {self.size} bytes from {self.sequence}"


class TracedEnding(msgspec.Struct, frozen=True):
    """The end of a TCP connection on one host, where its segments do not show the reason.

    Attributes:
        index: The last event before it.
        error: The name of the errno with which the kernel gave up, or "" if the socket was closed.
        unread: The bytes that had arrived and were not read.  It is None for ciphertext, whose length differs between runs.
    """

    index: int
    time: float
    error: str
    unread: int | None


class TraceEvent(msgspec.Struct, frozen=True):
    """One event.  `time` is in virtual seconds.

    `kind` and what `detail` holds:

    ============  ======================================================================================
    send          `to`, `body` (the message), `boundary` (which of the host's sends this is), `process` if it is a real one
    deliver       `sender`, `body`, `sent` (time of the send); cause: the send
    drop          `sender`, `body`, `why` (lost, cut, dead, paused, duplicate, ...); cause: the send
    disk          `operation` (write, append, fsync, rename, ...), `path`, `size`, `boundary`
    killpoint     `name`, `ordinal`
    invoke        `process`, `operation` (id), `function`, `argument`
    complete      `process`, `operation` (id), `outcome`, `result`, `error`; cause: the invocation
    observe       whatever the host observed
    log           `level`, `message`
    start         `incarnation`
    exit          the host's program returned
    crash         `error`, `where` (file:line), `traceback`, and the last `output` before an exit
    strike        a fault's turn: `action` (its position in the schedule), `fault`, `target`, `effect`, `why` if it did nothing
    kill          `mode` (process or power), `kept` (what the disk kept), `loss` (its two numbers), `unit`; cause: the strike
    restart       `incarnation`
    pause resume
    suspend       noise has suspended a statement: `client` (an IP address) and `port` of its connection, `seconds`
    cut heal      `links`: pairs (from, to); cause: the strike
    calm          faults ended; from here on progress is demanded
    ============  ======================================================================================

    A message of `world.tell` has no send.  Its cause is the strike if it was sent while a fault was being injected, and otherwise None.

    For TCP and UDP, the `body` of a send, delivery or drop is a line of text, and `segment` is a `TracedSegment`.  The last send on
    a connection may have an `ending`, which is a `TracedEnding`.  The last event before a certificate is rejected has a `rejection`.
    """

    index: int
    time: float
    kind: str
    host: str | None
    cause: int | None
    detail: Mapping[str, Value]
