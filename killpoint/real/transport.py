"""Message transport of real runs, with one loopback TCP connection per ordered pair of hosts.

`send` queues a message and returns.  As the `Host` protocol allows, a message is lost if its link is cut at either end, the receiver is
down, or the queue is full.  Cuts are applied here because kernel packet filtering needs root and would affect other programs.
"""

import hmac
from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf
from typing import Any

import trio

from .link_filter import LinkFilter
from .wire import SECRET_SIZE, FrameError, PickleFrameDecoder, frame

__all__ = ["Transport"]

WAITING = 10_000
"""The maximum number of queued messages per receiver."""

BIND_TIMEOUT = 5.0
"""The seconds to wait for the host's port to become free."""

RETRY = 0.02
"""The seconds between attempts to connect or bind."""

_PIECE = 65536


class Transport:
    """One host's end of all its links.

    `ports` and `addresses` locate each host.  `arrived(sender, item)` is called for each message received, and `lost(sender, receiver,
    item, reason)` for each message dropped.
    """

    def __init__(
        self,
        name: str,
        ports: Mapping[str, int],
        addresses: Mapping[str, str],
        secret: bytes,
        *,
        gate: LinkFilter,
        arrived: Callable[[str, Any], None],
        lost: Callable[[str, str, Any, str], None],
    ) -> None:
        self.name = name
        self.gate = gate
        self._ports = ports
        self._addresses = addresses
        self._secret = secret
        self._arrived = arrived
        self._lost = lost
        self._queues: dict[str, trio.MemorySendChannel[Any]] = {}
        self._nursery: trio.Nursery | None = None

    @property
    def hosts(self) -> Mapping[str, int]:
        """The port of every host in the run, by name."""
        return self._ports

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Accept connections and send queued messages until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            listeners: list[trio.SocketListener] = await self._open_listeners()
            nursery.start_soon(trio.serve_listeners, self._serve_connection, listeners)
            task_status.started()

    async def _open_listeners(self) -> list[trio.SocketListener]:
        """Listen on the host's port, retrying while it is in use.

        Raises:
            OSError: The port is still unavailable after `BIND_TIMEOUT` seconds.
        """
        until = trio.current_time() + BIND_TIMEOUT
        while True:
            try:
                return [*await trio.open_tcp_listeners(self._ports[self.name], host=self._addresses[self.name])]
            except OSError:  # the previous incarnation may still hold the port
                if trio.current_time() > until:
                    raise
                await trio.sleep(RETRY)

    def send(self, to: str, item: Any) -> None:
        """Queue a message, or report it as lost if the link is cut or the queue is full."""
        if self.gate.is_cut(self.name, to):
            self._lost(self.name, to, item, "cut")
            return
        queue = self._queues.get(to)
        if queue is None:
            assert self._nursery is not None
            queue, source = trio.open_memory_channel[Any](WAITING)
            self._queues[to] = queue
            self._nursery.start_soon(self._send_queued, to, source)
        try:
            queue.send_nowait(item)
        except trio.WouldBlock:
            self._lost(self.name, to, item, "flooded")

    async def _send_queued(self, to: str, source: trio.MemoryReceiveChannel[Any]) -> None:
        """Send the queued messages for one host, reconnecting when the connection breaks."""
        link = _PeerLink()
        last_attempt = -inf
        async for item in source:
            if link.stream is None and trio.current_time() >= last_attempt + RETRY:
                last_attempt = trio.current_time()
                await self._connect(to, link)
            if link.stream is None:
                self._lost(self.name, to, item, "dead")
                continue
            try:
                await link.stream.send_all(frame(item))
            except trio.BrokenResourceError, trio.ClosedResourceError:
                self._lost(self.name, to, item, "dead")
                link.stream, last_attempt = None, -inf

    async def _connect(self, to: str, link: _PeerLink) -> None:
        try:
            stream = await trio.open_tcp_stream(self._addresses[to], self._ports[to])
        except OSError:
            return
        try:
            await stream.send_all(self._secret + frame(self.name))
        except trio.BrokenResourceError:
            await trio.aclose_forcefully(stream)
            return
        assert self._nursery is not None
        link.stream = stream
        self._nursery.start_soon(link.wait_for_peer_close, stream)

    async def _serve_connection(self, stream: trio.SocketStream) -> None:
        """Verify the run's secret on an incoming connection, then receive its messages."""
        try:
            secret_read = bytearray()
            while len(secret_read) < SECRET_SIZE:
                data = await stream.receive_some(SECRET_SIZE - len(secret_read))
                if not data:
                    return
                secret_read += data
            if not hmac.compare_digest(bytes(secret_read), self._secret):
                return
            frames, sender = PickleFrameDecoder(), ""
            async for piece in stream:
                for item in frames.feed(piece):
                    if not sender:
                        sender = str(item)
                    elif self.gate.is_cut(sender, self.name):
                        self._lost(sender, self.name, item, "cut")
                    else:
                        self._arrived(sender, item)
        except trio.BrokenResourceError, FrameError:
            return
        finally:
            await trio.aclose_forcefully(stream)


class _PeerLink:
    """The current connection to another host, or None."""

    def __init__(self) -> None:
        self.stream: trio.SocketStream | None = None

    async def wait_for_peer_close(self, stream: trio.SocketStream) -> None:
        """Wait until the peer closes the connection, so that the next message reconnects and is not lost.  The peer sends no data."""
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            while await stream.receive_some(_PIECE):
                pass
        await trio.aclose_forcefully(stream)
        if self.stream is stream:
            self.stream = None
