"""Send messages to the other cluster members, over one TCP connection each, opened on demand.

`send` queues a message and returns.  As the `Host` protocol allows, a message is lost if the member is down, the connection breaks or the
queue is full.  Undeliverable messages are not retried.  A returning member needs only the newest ones, which the program resends.
"""

import hmac
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from math import inf

import msgspec
import trio

from .auth import Checksums, member_proof, new_secret
from .protocol import Address, Greeting, Introduction
from .status_log import StatusLog
from .wire import GREETING, Frames, WireError, frame

__all__ = ["ClusterConfig", "PeerConnections"]

WAITING = 10_000
"""The maximum number of queued messages per member."""

CONNECTING = 1.0
"""The seconds allowed for connecting and authenticating."""

STUCK = 5.0
"""The seconds without sending progress after which a connection is closed."""

RETRY = 0.05
"""The seconds between connection attempts."""

_PIECE = 65536


class ClusterConfig(msgspec.Struct, frozen=True):
    """The cluster's name, member addresses and shared secret.

    The name detects a wrong address that leads to another cluster.
    """

    name: str
    members: Mapping[str, Address]
    secret: bytes


class PeerConnections:
    """A member's outgoing connections."""

    def __init__(self, name: str, cluster: ClusterConfig, journal: StatusLog) -> None:
        self._name = name
        self._cluster = cluster
        self._journal = journal
        self._queues: dict[str, trio.MemorySendChannel[bytes]] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send queued messages until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    def send(self, to: str, body: bytes) -> None:
        """Queue a message, or drop it if the queue is full."""
        queue = self._queues.get(to)
        if queue is None:
            assert self._nursery is not None, "run() comes first"
            queue, source = trio.open_memory_channel[bytes](WAITING)
            self._queues[to] = queue
            self._nursery.start_soon(self._send_queued, to, source)
        with suppress(trio.WouldBlock):
            queue.send_nowait(body)

    async def _send_queued(self, to: str, source: trio.MemoryReceiveChannel[bytes]) -> None:
        """Send the queued messages for one member, reconnecting when the connection breaks."""
        link: _PeerLink | None = None
        tried, logged = -inf, False
        async for body in source:
            if (link is None or link.broken) and trio.current_time() >= tried + RETRY:
                link = await self._connect(to)
                tried = trio.current_time()
                if link is None and not logged:
                    self._journal.write("unreachable", member=to, address=self._cluster.members[to])
                elif link is not None:
                    self._journal.write("connected", member=to)
                logged = link is None
            if link is None or link.broken:
                continue
            # Batch the queued messages, because fewer system calls raise throughput under load.
            pieces, size = [link.frame_with_mac(body)], len(body)
            while size < _PIECE:
                try:
                    another = source.receive_nowait()
                except trio.WouldBlock:
                    break
                pieces.append(link.frame_with_mac(another))
                size += len(another)
            await link.send(b"".join(pieces))

    async def _connect(self, to: str) -> _PeerLink | None:
        """Return an authenticated connection to a member, or None on failure."""
        address = self._cluster.members[to]
        with trio.move_on_after(CONNECTING):
            try:
                stream = await trio.open_tcp_stream(address.host, address.port)
            except OSError:
                return None
            try:
                checksums = await self._authenticate(to, stream)
                _set_user_timeout(stream)
            except (trio.BrokenResourceError, trio.ClosedResourceError, OSError, ValueError, msgspec.MsgspecError) as error:
                self._journal.write("not-a-member", expected=to, address=address, why=error)
                await trio.aclose_forcefully(stream)
                return None
            except trio.Cancelled:
                await trio.aclose_forcefully(stream)
                raise
            assert self._nursery is not None
            link = _PeerLink(stream, checksums)
            self._nursery.start_soon(link.wait_for_peer_close)
            return link
        return None

    async def _authenticate(self, to: str, stream: trio.SocketStream) -> Checksums:
        """Run the mutual authentication handshake and return the connection's MAC generator.

        Raises:
            WireError: The listener is not the expected member, or closed the connection.
        """
        frames = Frames(GREETING)
        greeting = msgspec.msgpack.decode(await _receive_frame(stream, frames), type=Greeting)
        if (greeting.cluster, greeting.name) != (self._cluster.name, to):
            raise WireError(f"the address of {to} is used by {greeting.name} of cluster {greeting.cluster}: check the member addresses")
        nonce, secret = new_secret(), self._cluster.secret
        proof = member_proof(secret, "member", greeting, self._name, nonce)
        await stream.send_all(frame(msgspec.msgpack.encode(Introduction(self._name, nonce, proof))))
        expected = member_proof(secret, "listener", greeting, self._name, nonce)
        if not hmac.compare_digest(await _receive_frame(stream, frames), expected):
            raise WireError(f"the process at the address of {to} does not know the cluster's secret: give all members the same one")
        return Checksums(member_proof(secret, "messages", greeting, self._name, nonce))


class _PeerLink:
    """An open connection to another member."""

    def __init__(self, stream: trio.SocketStream, checksums: Checksums) -> None:
        self._stream = stream
        self._checksums = checksums
        self.broken = False

    def frame_with_mac(self, body: bytes) -> bytes:
        """Return the frame for a message, including its MAC."""
        return frame(self._checksums.next_mac(body) + body)

    async def send(self, data: bytes) -> None:
        """Send `data`.  On an error or timeout, close the link and set `broken`."""
        # A large frame is slow to send, so each piece has its own deadline.
        view = memoryview(data)
        try:
            for start in range(0, len(view), _PIECE):
                with trio.fail_after(STUCK):
                    await self._stream.send_all(view[start : start + _PIECE])
        except trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError:
            await self._close_connection()

    async def wait_for_peer_close(self) -> None:
        """Wait until the peer closes the connection, so that the next message reconnects and is not lost.  The peer sends no data."""
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while await self._stream.receive_some(_PIECE):
                pass
        await self._close_connection()

    async def _close_connection(self) -> None:
        self.broken = True
        await trio.aclose_forcefully(self._stream)


async def _receive_frame(stream: trio.SocketStream, frames: Frames) -> bytes:
    while (body := frames.pop_frame()) is None:
        data = await stream.receive_some(_PIECE)
        if not data:
            raise WireError("the connection was closed before authentication finished")
        frames.feed(data)
    return body


def _set_user_timeout(stream: trio.SocketStream) -> None:
    """On Linux, make the kernel drop a connection whose data is unacknowledged for `STUCK` seconds, as after a pulled cable."""
    if sys.platform == "linux":
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(STUCK * 1000))
