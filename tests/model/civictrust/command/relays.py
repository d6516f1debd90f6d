"""A loopback network that can be partitioned.  Each directed link has its own relay.

A cut relay accepts bytes but delivers none, like a network that drops packets.  The pending bytes arrive when it is healed.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

import trio


class Relays:
    """The relays of a cluster.  `ports` maps each (from, to) pair to the port of its relay."""

    def __init__(self, targets: dict[tuple[str, str], tuple[str, int]]) -> None:
        self.ports: dict[tuple[str, str], int] = {}
        self.rates: dict[tuple[str, str], float] = {}
        """The bytes per second of the slow links."""
        self._targets = targets
        self._open: dict[tuple[str, str], trio.Event] = {}
        self._started = threading.Event()
        self._token: trio.lowlevel.TrioToken
        self._scope: trio.CancelScope

    def cut(self, links: Iterable[tuple[str, str]]) -> None:
        """Stop delivery on these links."""
        trio.from_thread.run_sync(self._cut, tuple(links), trio_token=self._token)

    def _cut(self, links: tuple[tuple[str, str], ...]) -> None:
        for link in links:
            self._open[link] = trio.Event()

    def isolate(self, name: str) -> None:
        """Cut everything to and from a member."""
        self.cut(link for link in self._targets if name in link)

    def heal(self) -> None:
        """Deliver everything again."""
        trio.from_thread.run_sync(lambda: [event.set() for event in self._open.values()], trio_token=self._token)

    async def _run(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        async with trio.open_nursery() as nursery:
            self._scope = nursery.cancel_scope
            for link in self._targets:
                self._open[link] = trio.Event()
                self._open[link].set()
                listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
                self.ports[link] = listeners[0].socket.getsockname()[1]
                nursery.start_soon(trio.serve_listeners, lambda stream, link=link: self._relay(stream, link), listeners)
            self._started.set()

    async def _relay(self, near: trio.SocketStream, link: tuple[str, str]) -> None:
        try:
            await self._open[link].wait()
            far = await trio.open_tcp_stream(*self._targets[link])
        except OSError:
            await near.aclose()
            return
        async with near, far, trio.open_nursery() as nursery:

            async def pass_on(source: trio.SocketStream, sink: trio.SocketStream) -> None:
                try:
                    while data := await source.receive_some(65536):
                        await self._open[link].wait()
                        if link in self.rates:
                            await trio.sleep(len(data) / self.rates[link])
                        await sink.send_all(data)
                except trio.BrokenResourceError, trio.ClosedResourceError:
                    pass
                nursery.cancel_scope.cancel()

            nursery.start_soon(pass_on, near, far)
            nursery.start_soon(pass_on, far, near)


@contextmanager
def relays(targets: dict[tuple[str, str], tuple[str, int]]) -> Iterator[Relays]:
    """Run the relays during the block."""
    network = Relays(targets)
    thread = threading.Thread(target=trio.run, args=(network._run,))
    thread.start()
    assert network._started.wait(10)
    try:
        yield network
    finally:
        trio.from_thread.run_sync(network._scope.cancel, trio_token=network._token)
        thread.join(10)
