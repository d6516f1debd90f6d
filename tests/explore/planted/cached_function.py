"""A function that keeps its result, which outlives every run."""

import functools
import socket
from typing import ClassVar

from killpoint import Client, Host, Scenario, operation


@functools.lru_cache
def has_ipv6() -> bool:
    """Bind a port to probe for IPv6, once per process."""
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.bind(("::1", 0))
    return True


async def serve(host: Host) -> None:
    globals()["has_ipv6"]()  # a run would undo a cache that the code names
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.bind(("::1", 0))
        port = probe.getsockname()[1]
    while True:
        message = await host.receive()
        message.reply(port)


class CachedFunction(Scenario):
    """The reply is a port number, which differs if the host has bound a port before."""

    hosts: ClassVar = {"n1": serve}

    @operation()
    async def ask(self, client: Client) -> object:
        return await client.request("n1", "ask", timeout=1)
