"""Run all clients of a scenario with `shared_memory=True` on the first client's host, each as a task or a thread.

Schedules and histories still name c1, c2, ..., so generators, the shrinker and checkers need no special case.  The hosts of the other
clients exist, but stay idle.
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from random import Random
from typing import Any

import trio

from ..http.client import HttpClient
from ..noise import keyed_integer
from ..scenario import Client
from ..threaded.engine import ThreadEngine

__all__ = ["GuestClient", "serve_together"]


class GuestClient:
    """A client on another client's host.  It has its own name, random generator and cookies.  All other members are the host's."""

    __slots__ = ("_host", "_seed", "http", "name", "random")

    def __init__(self, host: object, name: str, seed: int) -> None:
        self._host = host
        self._seed = seed
        self.name = name
        self.http = HttpClient()
        self.begin(0.0)

    def begin(self, time: float) -> None:
        """Prepare for an operation that starts `time` seconds into the run."""
        self.random = Random(keyed_integer(self._seed, "operation", self.name, time))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._host, name)


async def serve_together(host: Client, guests: Sequence[str], serve: Callable[[Any], Coroutine[Any, Any, None]]) -> None:
    """Run `serve` concurrently for a host and each of its guests.  The first exception ends the program."""
    clients = [host, *(GuestClient(host, name, host.world.seed) for name in guests)]
    engine = host.engine
    if not isinstance(engine, ThreadEngine):
        await _serve_on_trio(clients, serve)
    elif host.world.config.loop == "asyncio":
        await asyncio.gather(*map(serve, clients))
    else:
        for guest in clients[1:]:
            engine.spawn(partial(lambda client: engine.call(serve(client)), guest))
        await serve(host)


async def _serve_on_trio(clients: Sequence[object], serve: Callable[[Any], Coroutine[Any, Any, None]]) -> None:
    try:
        async with trio.open_nursery() as nursery:
            for client in clients:
                nursery.start_soon(serve, client)
    except ExceptionGroup as group:
        error = group.exceptions[0]
    else:
        return
    raise error  # outside the handler, so that the report shows only the operation's exception
