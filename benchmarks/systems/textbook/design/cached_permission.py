"""A gateway caches a permission that was revoked while the gateway was looking it up.

Source: Pang et al., "Zanzibar: Google's Consistent, Global Authorization System", USENIX ATC 2019, describes checks against stale access
lists. The race is the stale set of Nishtala et al., "Scaling Memcache at Facebook", NSDI 2013.
"""

from contextlib import suppress
from functools import partial
from types import MappingProxyType

import trio

from killpoint import Client, Host, Message, Scenario, faults, operation
from killpoint.properties import Linearizable, Register


async def directory(host: Host) -> None:
    """Keep the newest (version, permission) of one user. An older version only reads."""
    row = (0, "deny")
    while True:
        message = await host.receive()
        row = max(row, message.body)
        message.reply(row[1])


async def gateway(host: Host, *, rechecks: bool = True) -> None:
    """Cache a granted permission. All changes pass through here, and nothing is cached while a change is under way."""
    allowed, begun, ended = False, 0, 0

    async def ask(version: int, permission: str) -> str:
        while True:
            with suppress(trio.TooSlowError):
                return str(await host.request("directory", (version, permission), timeout=0.5))

    async def handle(request: Message) -> None:
        nonlocal allowed, begun, ended
        if request.body != "check":
            allowed, begun = False, begun + 1
            await ask(begun, request.body)
            ended += 1
            request.reply("ok")
        elif allowed:
            request.reply("allow")
        else:
            before = ended
            permission = await ask(-1, "")
            if permission == "allow" and begun == (before if rechecks else ended):
                allowed = True
            request.reply(permission)

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(handle, await host.receive())


class Good(Scenario):
    """The gateway caches a permission only if no change overlapped the lookup."""

    hosts = MappingProxyType({"gateway": gateway, "directory": directory})
    tolerates = 1
    message_noise = ("loss", "reorder")  # changes have no request ids
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Linearizable(Register("deny")),)

    @operation(permission=("allow", "deny"))
    async def write(self, client: Client, permission: str) -> None:
        """Grant or revoke the permission."""
        await client.request("gateway", permission, timeout=1)

    @operation()
    async def read(self, client: Client) -> str:
        """Check the permission."""
        return str(await client.request("gateway", "check", timeout=1))


class Bad(Good):
    """The gateway overlooks a change that ended during the lookup."""

    hosts = MappingProxyType({"gateway": partial(gateway, rechecks=False), "directory": directory})
