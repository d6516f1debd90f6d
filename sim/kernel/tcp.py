"""Simulated TCP connections and listeners.

Bytes are numbered, may arrive out of order, and are delivered in order.  A lost segment is retransmitted after a timeout that doubles, as
on Linux.  For data it starts at 0.2 s, with at most 15 retries, or 8 after the socket was closed.  For the handshake it starts at 1 s, with
at most 6 retries, so an unanswered `connect` fails after 127 s.

The only acknowledgement that is sent as a segment is the one that completes the handshake.  The simulator knows which segments were lost,
so it retransmits exactly those, and those whose acknowledgement or reset was lost.  A sender sees directly how much its peer has read.  If
the return link is cut, it keeps its last value and probes.  At most `CAPACITY` bytes can be in flight or unread, which provides back-pressure.

A connection outlives its socket and its process: the kernel still delivers the sent data and the FIN.  It resets the connection instead if
received data was unread, or if more arrives.  Data that arrived before a reset can still be read.

Noise can split a write, or hold it back so that it is merged with the following writes (see `TcpNoise`).  Loopback connections get no such
noise.  TLS data is merged but never split, because its length varies between runs and TLS reassembles its own records.

Observable differences from Linux:

- A port can be bound again while its connections are in TIME_WAIT.
- Without noise, each write is one segment: there is no Nagle algorithm and no path MTU.
- Each segment is retransmitted separately.
"""

from collections import deque
from errno import EAGAIN, ECONNREFUSED, ECONNRESET, EPIPE, ETIMEDOUT
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from ...properties._secrets.masking import LONGEST_SECRET, note_text
from .address import Endpoint, has_left
from .errors import raise_errno
from .segment import ACK, DATA, FIN, RST, SYN, SYN_ACK, Segment

if TYPE_CHECKING:
    from .interface import KernelHost
    from .socket import SimSocket
    from .stack import NetworkStack
    from .tcp_timers import TcpTimers

__all__ = ["CAPACITY", "TcpConnection", "TcpListener", "note_http_secrets", "would_block"]

CAPACITY = 131_072
"""The most bytes that can be in flight or unread: a send and a receive buffer of 64 KiB each."""

RTO, LONGEST_RTO, RETRIES, ORPHAN_RETRIES = 0.2, 120.0, 15, 8
SYN_RTO, SYN_RETRIES = 1.0, 6
SYN_AGAIN = 0.002
"""The seconds until a SYN is retried after it met a stale connection: two kernel ticks."""
SILENCE = 924.6
"""The seconds without a response after which a blocked sender gives up.  It is the duration of 15 retries."""

_TLS_HANDSHAKE = b"\x16\x03"


def would_block() -> BlockingIOError:
    """Return the error for a call that would block."""
    return BlockingIOError(EAGAIN, "Resource temporarily unavailable")


def note_http_secrets(data: bytes) -> None:
    """Remember the secrets in HTTP headers, because an error may quote one in a run that has no trace."""
    head = data[:LONGEST_SECRET]
    if b"HTTP/1." in head:
        note_text(head.partition(b"\r\n\r\n")[0].decode(errors="replace"))


def _is_client_hello(data: bytes) -> bool:
    """Return True if a handshake record is exactly one ClientHello.  After STARTTLS or CONNECT, it follows other data."""
    return data[5:6] == b"\x01" and len(data) == 5 + int.from_bytes(data[3:5]) == 9 + int.from_bytes(data[6:9])


class TlsStart(NamedTuple):
    """The client's first TLS message, and the bytes that one end had sent before it."""

    hello: bytes
    offset: int
    is_client: bool


class TcpConnection:
    """One end of a TCP connection.

    Attributes:
        socket: The program's socket.  It is None before `accept` and after `close`.
        opened: Whether this end has completed the handshake.
        listener: On the passive end, the listener, until the handshake completes.
        finished: Whether this end has sent its FIN.
        ended: Whether this end has received the peer's FIN.
        is_cut: Whether a process of the host ended, or was told to, before this end sent its FIN.
        serial: Its position among the connections of its stack, from 1.
        is_caller: Whether this end has called `connect`.
        is_broken: Whether a fault has reset this end or dropped the connection.
        is_dropped: Whether a fault makes all segments of the connection vanish.
        deaf: Whether the program has shut down reading.
        heard: When this end last heard from its peer.
        timers: Keep-alive and the user timeout, once the program has set either.
    """

    __slots__ = (
        "_acknowledged", "_ahead", "_blocked", "_blocked_at", "_held", "_known", "_progress_at", "_target", "buffer", "capacity", "closed",
        "consumed", "deaf", "ended", "error", "expected", "finished", "heard", "is_broken", "is_caller", "is_cut", "is_dropped", "listener",
        "local", "opened", "other", "remote", "reset", "secret", "sent", "serial", "socket", "stack", "timers", "tls",
    )  # fmt: skip

    def __init__(self, stack: NetworkStack, local: Endpoint, remote: Endpoint, target: KernelHost) -> None:
        self.stack = stack
        stack.created += 1
        self.serial = stack.created
        self.local = local
        self.remote = remote
        self.socket: SimSocket | None = None
        self.listener: TcpListener | None = None
        self.other: TcpConnection | None = None
        self.capacity = CAPACITY
        self.opened = False
        self.closed = False
        self.deaf = False
        self.finished = False
        self.ended = False
        self.is_cut = False
        self.is_caller = False
        self.is_broken = False
        self.is_dropped = False
        self.reset = False
        self.error = 0
        self.secret = False
        self.tls: TlsStart | None = None
        self.sent = 0
        self.expected = 0
        self.consumed = 0
        self.buffer = bytearray()
        self.heard = stack.world.now
        self.timers: TcpTimers | None = None
        self._acknowledged = 0  # a FIN counts as one byte
        self._progress_at = stack.world.now  # when the wait for the next acknowledgement began
        self._ahead: dict[int, Segment] = {}
        self._held: Segment | None = None  # written data that noise holds back
        self._known = 0
        self._target = target
        self._blocked = False
        self._blocked_at = 0.0

    # -- called by sockets ------------------------------------------------------------------------

    def connect(self) -> None:
        """Begin the handshake."""
        self.is_caller = True
        self._transmit(self._segment(SYN))

    @property
    def peer_name(self) -> str:
        """The name of the host at the other end."""
        return self._target.name

    @property
    def attempting(self) -> bool:
        """True while this end waits for the answer to its SYN."""
        return not (self.opened or self.reset or self.closed) and self.listener is None

    @property
    def over(self) -> bool:
        """True once the connection was reset, or both ends have received each other's FIN."""
        return self.reset or (self.ended and self.finished and self.other is not None and self.other.ended)

    def room(self) -> int:
        """Return how many bytes can be sent now."""
        other = self.other
        if other is not None and other.consumed > self._known and self._hears(other):
            self._known = other.consumed
        return self.capacity - (self.sent - self._known)

    @property
    def writable(self) -> bool:
        """True if a send would not block, because there is buffer space or it would fail."""
        if self.error or self.reset or self.finished:
            return True
        if not self.opened:
            return False
        if self.room() > 0:
            return True
        self._wait_for_room()
        return False

    @property
    def readable(self) -> bool:
        """True if a receive would return data, the end of the stream or an error."""
        return bool(self.buffer) or self.ended or self.reset or self.deaf or bool(self.error)

    def send(self, data: bytes) -> int:
        """Send as much of `data` as fits, and return the number of bytes.

        Raises:
            BlockingIOError: The buffer is full.
            OSError: The connection was reset or shut down.
        """
        if self.error:
            self.raise_error()
        if self.finished or self.reset:
            raise BrokenPipeError(EPIPE, "Broken pipe")
        room = self.room() if self.opened else 0
        if room <= 0:
            self._wait_for_room()
            raise would_block()
        note_http_secrets(data)
        is_handshake = not self.secret and data[:2] == _TLS_HANDSHAKE and (not self.sent or _is_client_hello(data))
        if len(data) > room:
            data = data[:room]
        was_broken = self.is_broken
        if data and self.stack.leaves_host(self._target, None if self.secret or is_handshake else data):
            if self.is_broken and not was_broken and not self.is_dropped:  # a reset was aimed at this send, and so precedes it
                self._on_interrupt()
                self.raise_error()
            if is_handshake:
                self._begin_tls(data, is_client=True)
                if self.other is not None:
                    self.other._begin_tls(data, is_client=False)
            self._write(data)
        return len(data)

    def _begin_tls(self, hello: bytes, *, is_client: bool) -> None:
        self._send_held()  # ciphertext must not be merged into a segment that enters the digest
        self.secret = True
        self.tls = TlsStart(hello, self.sent, is_client)

    def _write(self, data: bytes) -> None:
        """Send `data` as one segment, unless noise splits it or merges it with other writes."""
        sequence = self.sent
        self.sent += len(data)
        self._expect_acknowledgement(sequence)
        if self._held is not None:
            self._held.data += data
            return
        stack, target = self.stack, self._target
        machine, noise = stack.machine, None
        if target is not machine:
            splittable = 1 if self.secret else len(data)
            noise = stack.world.noise.tcp_write(machine.name, target.name, machine.incarnation, stack.world.now, splittable)
        if noise is not None:
            self._held = self._segment(DATA, sequence + noise.first)
            self._held.data = data[noise.first :]
            stack.later(noise.delay, self._send_held)
            data = data[: noise.first]
        if data:
            stack.transmit(Segment(DATA, self.local, self.remote, stack, sequence, data, 0, self.secret, 0.0, self), target)

    def _send_held(self) -> None:
        held, self._held = self._held, None
        if held is not None and not self.reset:
            self._transmit(held)

    def receive(self, size: int, *, peek: bool = False) -> bytes | None:
        """Return at most `size` received bytes, empty bytes at the end of the stream, or None if the call would block.

        Raises:
            ConnectionResetError: The peer reset the connection, and all earlier data has been read.
        """
        if not self.buffer:
            if self.ended:  # an error after the FIN is reported by `send`
                return b""
            self.raise_error()
            return b"" if self.reset or self.deaf else None
        buffer = self.buffer
        data = bytes(buffer if len(buffer) <= size else buffer[:size])
        if not peek:
            del buffer[:size]
            self.consumed += len(data)
            if self.other is not None and self.other._blocked:
                self.other._on_window_update()
        return data

    def shutdown(self) -> None:
        """Send a FIN, unless one was sent or the connection was reset."""
        if not self.finished and not self.reset:
            self.finished = True
            self._expect_acknowledgement(self.sent)
            self.is_cut |= self.stack.machine.stopping is not None
            self._transmit(self._segment(FIN, self.sent))
            self._forget_if_over()

    def close(self) -> None:
        """Close this end.  If it has unread data, reset the connection."""
        self.socket = None
        if self.closed or self.reset:
            return
        self.closed = True
        if self.buffer:
            self.abort()
            self.stack.network.trace_ending(self, 0)
        elif self.opened:
            self.shutdown()
            self._forget_if_over()
        else:
            self.stack.forget(self)

    def abort(self) -> None:
        """Reset the connection, if it is not over."""
        if self.over:
            self.closed = True
            self.stack.forget(self)
        else:
            self._send_held()
            self.reset = self.closed = True
            self.stack.forget(self)
            self.send_reset()

    def send_reset(self) -> None:
        """Send a reset to the peer, if there is one."""
        if self.other is not None:
            self._transmit(self._segment(RST))

    def raise_error(self) -> None:
        """Raise and clear the pending error, if there is one."""
        if self.error:
            error, self.error = self.error, 0
            raise_errno(error)

    # -- faults -----------------------------------------------------------------------------------

    def interrupt(self) -> None:
        """Receive a reset from a device on the path.  A timer delivers it, because the host may be in the middle of a call."""
        self.is_broken = True
        self.stack.later(0.0, self._on_interrupt)

    def _on_interrupt(self) -> None:
        if not self.over:
            self.arrive(Segment(RST, self.remote, self.local, self.stack, about=self))

    def drop(self) -> None:
        """Hear nothing from the peer from now on."""
        self.room()  # the reads so far have been acknowledged
        self.is_broken = self.is_dropped = True

    @property
    def has_undelivered(self) -> bool:
        """True if the peer lacks data that this end has sent."""
        return self.other is not None and self.sent > self.other.expected

    def reaches(self, other: TcpConnection) -> bool:
        """Return True if a probe would reach the machine of the other end, and its answer would come back."""
        peer = other.stack.machine
        return not self.is_dropped and self.stack.reaches(peer) and not has_left(peer, self.remote[0])

    def _hears(self, other: TcpConnection) -> bool:
        return not self.is_dropped and self.stack.hears(other.stack)

    # -- incoming segments ------------------------------------------------------------------------

    def answer(self, call: Segment) -> None:
        """Answer a SYN, or a retransmitted one, with a SYN-ACK."""
        segment = self._segment(SYN_ACK)
        segment.attempt = call.attempt
        self._transmit(segment)

    def arrive(self, segment: Segment) -> None:
        """Handle a segment for this end."""
        kind = segment.kind
        if kind == RST:
            self.heard = self.stack.world.now
            if self.attempting:
                self.stack.refused += 1
            self.fail(ECONNREFUSED if self.attempting else EPIPE if self.ended and not self.finished else ECONNRESET)
        elif not self.opened and self.attempting:
            self._on_syn_reply(segment)
        elif segment.origin is not self.other:
            if kind == SYN_ACK:  # it answers the SYN of an earlier connection
                self.stack.refuse(segment)
        else:
            self.heard = self.stack.world.now
            if kind == SYN_ACK:
                self._transmit(self._segment(ACK))
            elif kind in (DATA, FIN):
                self._take(segment)
                if not self.reset:
                    self._acknowledge(segment)

    def _acknowledge(self, segment: Segment) -> None:
        """Exchange acknowledgements with the sender of a data or FIN segment."""
        sender = segment.origin
        assert sender is not None
        if self._acknowledged < sender.expected:  # the segment repeats an acknowledgement that was lost
            self._on_acknowledgement(sender)
        if segment.stack.hears(self.stack):
            sender._on_acknowledgement(self)
        else:
            self.stack.lost(segment)

    def _on_syn_reply(self, segment: Segment) -> None:
        """Handle a segment that arrives while this end waits for the answer to its SYN."""
        other = segment.origin
        if segment.kind == SYN:  # simultaneous open, or a socket that connects to itself
            self.other = other
            self.answer(segment)
        elif segment.kind == SYN_ACK and segment.about is self:
            self.heard = self.stack.world.now
            self.other = other
            self.opened = True
            self.stack.connected += 1
            self._transmit(self._segment(ACK))
            if self.timers is not None:
                self.timers.restart_keep_alive(self.heard)
            self._wake()
        else:
            # The peer still has a connection from before this machine rebooted.  Reset it, then retry.
            self.stack.refuse(segment)
            self.stack.later(SYN_AGAIN, lambda: self.connect() if self.attempting else None)

    def accepted(self) -> None:
        """Mark the passive handshake as complete."""
        self.listener = None
        self.opened = True

    def _take(self, segment: Segment) -> None:
        """Receive a data or FIN segment, which may be out of order or a duplicate."""
        if segment.sequence < self.expected or self.ended:
            return
        if segment.kind == DATA and self.finished and (self.closed or self.deaf):
            # The program can no longer read it.
            self.stack.refuse(segment)
            self.fail(ECONNRESET)
            return
        ahead = self._ahead
        if not ahead and segment.sequence == self.expected and segment.kind == DATA:
            self.buffer += segment.data
            self.expected += len(segment.data)
            if self.socket is not None:
                self.socket.wake(readers=True, writers=False)
            return
        ahead.setdefault(segment.sequence, segment)
        while (following := ahead.pop(self.expected, None)) is not None:
            if following.kind == FIN:
                self.ended = True
                ahead.clear()
                self._forget_if_over()
                break
            self.buffer += following.data
            self.expected += len(following.data)
        if self.readable:
            self._wake(writers=False)

    def _forget_if_over(self) -> None:
        if self.ended and self.finished and self.closed:
            self.stack.forget(self)

    def fail(self, error: int) -> None:
        """End the connection with the errno `error`."""
        if self.reset:
            return
        self.reset = True
        self.error = error
        self.stack.forget(self)
        self._wake()

    def give_up(self, error: int) -> None:
        """End the connection because of a timer or a probe, which no segment shows."""
        self.stack.network.trace_ending(self, error)
        self.fail(error)

    def has(self, segment: Segment) -> bool:
        """Return True if this end has already received `segment`."""
        if segment.kind in (SYN_ACK, ACK):
            return self.opened or self.reset
        if segment.kind == FIN:
            return self.ended
        return segment.sequence < self.expected or segment.sequence in self._ahead

    # -- retransmission ---------------------------------------------------------------------------

    @property
    def stalls_at(self) -> float:
        """The time from which the user timeout counts, or infinity if this end has nothing to deliver.

        It is the time of the first SYN, retransmission or window probe since the last progress.
        """
        if self.reset:
            return inf
        if self.attempting:
            return self._progress_at
        if self._acknowledged < self.sent + self.finished:
            return self._progress_at + RTO
        if self._blocked:
            return self._blocked_at + RTO
        return inf

    def _expect_acknowledgement(self, sequence: int) -> None:
        if sequence == self._acknowledged:
            self._progress_at = self.stack.world.now
            if self.timers is not None:
                self.timers.watch_progress()

    def _on_acknowledgement(self, other: TcpConnection) -> None:
        self.heard = self.stack.world.now
        received = other.expected + other.ended
        if received > self._acknowledged:
            self._acknowledged = received
            self._progress_at = self.heard

    def lost(self, segment: Segment) -> None:
        """Schedule the retransmission of a lost segment."""
        if segment.kind == RST:
            return
        if segment.kind == SYN_ACK and self.other is not None:
            # The client gets no answer, so it retransmits its SYN.
            call = self.other._segment(SYN)
            call.attempt, call.sent = segment.attempt, segment.sent
            self.other.lost(call)
            return
        handshake = segment.kind in (SYN, ACK)
        attempt = segment.attempt
        wait = SYN_RTO * 2**attempt if handshake else min(RTO * 2 ** min(attempt, RETRIES), LONGEST_RTO)
        copy = Segment(
            *(segment.kind, segment.source, segment.target, segment.stack, segment.sequence, segment.data, attempt + 1, segment.secret),
            origin=self,
            about=segment.about,
        )
        later = max(segment.sent + wait - self.stack.world.now, 0.0)
        self.stack.later(later, lambda: self._retransmit(copy, handshake=handshake))

    def _retransmit(self, segment: Segment, *, handshake: bool) -> None:
        other = self.other
        if self.reset:
            return
        if not handshake and segment.sequence < self._acknowledged:
            return
        if other is not None and other.has(segment) and self._hears(other):
            self._on_acknowledgement(other)
            return
        if segment.kind == SYN and not self.attempting:
            return
        if segment.attempt > self._count_allowed_retries(handshake=handshake):
            if segment.kind != ACK:  # this end already counts as connected
                self.give_up(ETIMEDOUT)
        else:
            self._transmit(segment)

    def _count_allowed_retries(self, *, handshake: bool) -> float:
        if handshake:
            return SYN_RETRIES
        if self.timers is not None and self.timers.user_timeout < inf:
            return inf
        return ORPHAN_RETRIES if self.closed else RETRIES

    # -- waiting ----------------------------------------------------------------------------------

    def _wait_for_room(self) -> None:
        """Mark the sender as blocked, and start window probes in case the window update is lost."""
        if not self._blocked and self.opened:
            self._blocked = True
            self._blocked_at = self.stack.world.now
            self._probe_later(RTO)
            if self.timers is not None:
                self.timers.watch_progress()

    def _on_window_update(self) -> None:
        """Unblock the sender after the peer has read data, if the window update can get through."""
        if self.other is not None and self._hears(self.other):
            self._blocked = False
            self.stack.later(self.stack.network.latency, self._wake)

    def _probe_later(self, wait: float) -> None:
        self.stack.later(wait, lambda: self._probe(wait))

    def _probe(self, waited: float) -> None:
        other = self.other
        if not self._blocked or self.reset or other is None:
            return
        if self._hears(other):
            self.heard = self.stack.world.now
        if self.room() > 0:
            self._blocked = False
            self._wake()
        elif self._acknowledged >= self.sent and self.stack.world.now - self.heard > SILENCE:  # otherwise retransmission decides
            self.give_up(ETIMEDOUT)
        elif (other.reset or not other.stack.powered) and self.reaches(other):
            self.give_up(ECONNRESET)
        else:
            self._probe_later(min(waited * 2, LONGEST_RTO))

    def _wake(self, *, writers: bool = True) -> None:
        if self.socket is not None:
            self.socket.wake(readers=True, writers=writers)

    def _segment(self, kind: str, sequence: int = 0) -> Segment:
        return Segment(kind, self.local, self.remote, self.stack, sequence, secret=self.secret, origin=self, about=self.other)

    def _transmit(self, segment: Segment) -> None:
        self.stack.transmit(segment, self._target)


class TcpListener:
    """A listening port.  The kernel completes handshakes before the program calls `accept`."""

    __slots__ = ("address", "backlog", "queue", "socket", "v6_only")

    def __init__(self, socket: SimSocket, address: str, backlog: int, *, v6_only: bool) -> None:
        self.socket = socket
        self.address = address
        self.backlog = max(backlog, 0)
        self.v6_only = v6_only
        self.queue: deque[TcpConnection] = deque()

    @property
    def full(self) -> bool:
        """True if the accept queue is full.  As on Linux, it holds `backlog + 1` connections."""
        return len(self.queue) > self.backlog
