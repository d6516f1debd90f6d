"""A client checks that it owns a lock and deletes it in a second request, which can free the next holder's lock.

Source: "Distributed Locks with Redis" in the Redis documentation, section "Correct Implementation with a Single Instance", which releases
the lock with a script so that the comparison and the deletion are atomic.
"""

from types import MappingProxyType

import trio

from killpoint import Client, Failed, Host, Scenario, faults, operation
from killpoint.properties import Lease

TTL = 1.0


async def redis(host: Host) -> None:
    """Serve one expiring key. Reply to each command with the value that the key had before it."""
    value, deadline = None, 0.0
    while True:
        message = await host.receive()
        if trio.current_time() >= deadline:
            value = None
        message.reply(value)
        match message.body:
            case ("SET NX", secret) if value is None:
                value, deadline = secret, trio.current_time() + TTL
            case ("DEL IF", secret) if value == secret:
                value = None
            case ("DEL",):
                value = None


class Good(Scenario):
    """The server compares and deletes in one command."""

    hosts = MappingProxyType({"redis": redis})
    tolerates = 1
    clients_under_test = True
    message_noise = ()  # as on TCP
    faults = faults.pauses() | faults.delays() | faults.partitions()
    properties = (Lease(duration=TTL),)
    atomic_release = True

    @operation(timeout=5)
    async def acquire(self, client: Client) -> None:
        """Set the key to a random secret, unless the key exists."""
        secret = client.random.randbytes(8)
        if await client.request("redis", ("SET NX", secret), timeout=5) is not None:
            raise Failed("locked")
        client.memory["secret"] = secret

    @operation(timeout=10)
    async def release(self, client: Client) -> None:
        """Delete the key if it still holds this client's secret."""
        secret = client.memory.pop("secret", None)
        if secret is None:
            raise Failed("not acquired")
        command = ("DEL IF", secret) if self.atomic_release else ("GET",)
        if await client.request("redis", command, timeout=5) != secret:
            raise Failed("expired")
        if not self.atomic_release:
            await client.request("redis", ("DEL",), timeout=5)


class Bad(Good):
    """The client sends GET, compares, and sends DEL."""

    atomic_release = False
