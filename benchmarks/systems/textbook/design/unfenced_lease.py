"""Storage ignores fencing tokens, so a worker whose lease has expired overwrites the next holder's update.

Source: Kleppmann, "How to do distributed locking", 2016.
"""

from functools import partial
from types import MappingProxyType

import trio

from killpoint import Client, Failed, Host, Scenario, faults, operation, unique
from killpoint.properties import Durable


async def lock_service(host: Host) -> None:
    """Grant leases of one second with rising tokens. A message that holds the current token releases its lease."""
    token, expires = 0, float("-inf")
    while True:
        message = await host.receive()
        if message.body == token:
            expires = float("-inf")
        elif message.body == "acquire" and trio.current_time() >= expires:
            token, expires = token + 1, trio.current_time() + 1
            message.reply(token)
        elif message.body == "acquire":
            message.reply(None)


async def storage(host: Host, *, fenced: bool = True) -> None:
    """Read or replace one document. Refuse a write whose token is lower than an earlier read's or write's."""
    highest, document = 0, ()
    while True:
        message = await host.receive()
        token, replacement = message.body
        highest = max(highest, token)
        if replacement is None:
            message.reply(document)
        elif fenced and token < highest:
            message.reply(False)
        else:
            document = replacement
            message.reply(True)


class Good(Scenario):
    """Storage checks the token of each write."""

    hosts = MappingProxyType({"locks": lock_service, "storage": storage})
    tolerates = 1
    clients_under_test = True
    message_noise = ()  # as on TCP
    faults = faults.pauses() | faults.delays() | faults.partitions()
    properties = (Durable("add", "items"),)

    @operation(item=unique, timeout=15)
    async def add(self, client: Client, item: int) -> None:
        """Read, extend and replace the document under the lease."""
        token = await client.request("locks", "acquire", timeout=5)
        if token is None:
            raise Failed("locked")
        document = await client.request("storage", (token, None), timeout=5)
        written = await client.request("storage", (token, (*document, item)), timeout=5)
        client.send("locks", token)
        if not written:
            raise Failed("stale token")

    @operation(final=True)
    async def items(self, client: Client) -> tuple[int, ...]:
        """Return the document."""
        return tuple(await client.request("storage", (0, None), timeout=1))


class Bad(Good):
    """Storage accepts every write."""

    hosts = MappingProxyType({"locks": lock_service, "storage": partial(storage, fenced=False)})
