"""Messages to the cluster's other members: one TCP connection for each, opened when there is something to send.

`send` puts a message into a queue and returns.  A message is lost, as the Host protocol allows, if nobody listens, if the connection
breaks, or if too much waits for the same member.  What could not be sent at once is not kept for later: to a member that is back, the
newest messages matter, and the program sends those again.
"""

from __future__ import annotations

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
from .status_log import Journal
from .wire import GREETING, Frames, WireError, frame

__all__ = ["Cluster", "Links"]

WAITING = 10_000
"""Messages that may wait for one member."""

CONNECTING = 1.0
"""Seconds in which a connection must be open and proved."""

STUCK = 5.0
"""Seconds without any progress in sending after which a connection is given up."""

RETRY = 0.05
"""Seconds after which a member that did not answer is tried again."""

_PIECE = 65536


class Cluster(msgspec.Struct, frozen=True):
    """What a member must know of its cluster.

    `name` keeps clusters apart that are mixed up by a wrong address; `members` are the addresses of all that can be reached.
    """

    name: str
    members: Mapping[str, Address]
    secret: bytes


class Links:
    """The outgoing half of one member's connections."""

    def __init__(self, name: str, cluster: Cluster, journal: Journal) -> None:
        self._name = name
        self._cluster = cluster
        self._journal = journal
        self._queues: dict[str, trio.MemorySendChannel[bytes]] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Carry messages until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    def send(self, to: str, body: bytes) -> None:
        """Put a message on its way."""
        queue = self._queues.get(to)
        if queue is None:
            assert self._nursery is not None, "run() comes first"
            queue, source = trio.open_memory_channel[bytes](WAITING)
            self._queues[to] = queue
            self._nursery.start_soon(self._carry, to, source)
        with suppress(trio.WouldBlock):
            queue.send_nowait(body)

    async def _carry(self, to: str, source: trio.MemoryReceiveChannel[bytes]) -> None:
        """Send everything for one member over one connection, opened anew whenever it breaks."""
        link: _Link | None = None
        tried, told = -inf, False
        async for body in source:
            if (link is None or link.broken) and trio.current_time() >= tried + RETRY:
                link = await self._connect(to)
                tried = trio.current_time()
                if link is None and not told:
                    self._journal.write("unreachable", member=to, address=self._cluster.members[to])
                elif link is not None:
                    self._journal.write("connected", member=to)
                told = link is None
            if link is None or link.broken:
                continue
            # What waits goes out together: one system call for many messages is what makes a loaded cluster quick.
            pieces, size = [link.sealed(body)], len(body)
            while size < _PIECE:
                try:
                    another = source.receive_nowait()
                except trio.WouldBlock:
                    break
                pieces.append(link.sealed(another))
                size += len(another)
            await link.send(b"".join(pieces))

    async def _connect(self, to: str) -> _Link | None:
        """A proved connection, or None."""
        address = self._cluster.members[to]
        with trio.move_on_after(CONNECTING):
            try:
                stream = await trio.open_tcp_stream(address.host, address.port)
            except OSError:
                return None
            try:
                checksums = await self._introduce(to, stream)
            except (trio.BrokenResourceError, trio.ClosedResourceError, WireError, msgspec.MsgspecError) as error:
                self._journal.write("not-a-member", expected=to, address=address, why=error)
                await trio.aclose_forcefully(stream)
                return None
            except trio.Cancelled:
                await trio.aclose_forcefully(stream)
                raise
            _notice_silence(stream)
            assert self._nursery is not None
            link = _Link(stream, checksums)
            self._nursery.start_soon(link.watch)
            return link
        return None

    async def _introduce(self, to: str, stream: trio.SocketStream) -> Checksums:
        """Prove the secret and have it proved.

        Raises:
            WireError: it is not that member who listens there.
        """
        frames = Frames(GREETING)
        greeting = msgspec.msgpack.decode(await _next_frame(stream, frames), type=Greeting)
        if (greeting.cluster, greeting.name) != (self._cluster.name, to):
            raise WireError(f"{greeting.name} of cluster {greeting.cluster} listens there")
        nonce, secret = new_secret(), self._cluster.secret
        proof = member_proof(secret, "member", greeting, self._name, nonce)
        await stream.send_all(frame(msgspec.msgpack.encode(Introduction(self._name, nonce, proof))))
        expected = member_proof(secret, "listener", greeting, self._name, nonce)
        if not hmac.compare_digest(await _next_frame(stream, frames), expected):
            raise WireError("whoever listens there does not know the cluster's secret")
        return Checksums(member_proof(secret, "messages", greeting, self._name, nonce))


class _Link:
    """An open connection to another member."""

    def __init__(self, stream: trio.SocketStream, checksums: Checksums) -> None:
        self._stream = stream
        self._checksums = checksums
        self.broken = False

    def sealed(self, body: bytes) -> bytes:
        """A message's frame."""
        return frame(self._checksums.next(body) + body)

    async def send(self, data: bytes) -> None:
        """Send, or be broken."""
        # A long frame takes its time, so what counts is progress: each piece has its own deadline.
        view = memoryview(data)
        try:
            for start in range(0, len(view), _PIECE * 16):
                with trio.fail_after(STUCK):
                    await self._stream.send_all(view[start : start + _PIECE * 16])
        except (trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError):
            await self._give_up()

    async def watch(self) -> None:
        """Notice that the other side has gone before the next message is lost to it; nothing ever comes this way."""
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while await self._stream.receive_some(_PIECE):
                pass
        await self._give_up()

    async def _give_up(self) -> None:
        self.broken = True
        await trio.aclose_forcefully(self._stream)


async def _next_frame(stream: trio.SocketStream, frames: Frames) -> bytes:
    while (body := frames.take()) is None:
        data = await stream.receive_some(_PIECE)
        if not data:
            raise WireError("the connection was closed before anything was proved")
        frames.feed(data)
    return body


def _notice_silence(stream: trio.SocketStream) -> None:
    """Have the kernel give a connection up when nothing was acknowledged for `STUCK` seconds, as when a cable is pulled."""
    if sys.platform == "linux":
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(STUCK * 1000))
