"""A primary answers reads without asking its backup, so it returns stale values after the backup has taken over.

Source: Kyle Kingsbury, "Jepsen: etcd and Consul", 2014, and "Jepsen: MongoDB stale reads", 2015.
"""

from functools import partial

import trio

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Linearizable, Register


async def primary(host: Host, *, confirm_reads: bool) -> None:
    """Serve one request at a time, and answer only after the backup has confirmed the current state."""
    version, value, deposed = 0, None, False
    while True:
        message = await host.receive()
        if message.body is not None:
            version, value = version + 1, message.body
        confirmed = message.body is None and not confirm_reads
        while not confirmed and not deposed:
            with trio.move_on_after(0.2):
                confirmed = await host.request("backup", (version, value), timeout=1.0)
                deposed = not confirmed
        message.reply(("deposed", None) if deposed else ("ok", value))


async def backup(host: Host) -> None:
    """Follow the primary until a client fails over, and then refuse the primary for good."""
    version, value, promoted = 0, None, False
    while True:
        message = await host.receive()
        if message.sender == "primary":
            if not promoted and message.body[0] > version:
                version, value = message.body
            message.reply(not promoted)
            continue
        promoted = True
        if message.body is not None:
            value = message.body
        message.reply(("ok", value))


async def call(client: Client, new_value: int | None) -> object:
    """Write `new_value`, or read if it is None.  After an error, send all later calls to the backup."""
    status, value = "timeout", None
    with trio.move_on_after(1.0):
        status, value = await client.request(str(client.memory.get("server", "primary")), new_value, timeout=2.0)
    if status != "ok":
        client.memory["server"] = "backup"
        raise Unknown(status)
    return value


class Good(Scenario):
    """The backup confirms reads as well as writes."""

    hosts = {"primary": partial(primary, confirm_reads=True), "backup": backup}  # noqa: RUF012
    tolerates = 1
    message_noise = ()  # The design assumes TCP.
    faults = faults.partitions() | faults.pauses() | faults.delays()
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        """Write `value`."""
        await call(client, value)

    @operation()
    async def read(self, client: Client) -> object:
        """Return the current value."""
        return await call(client, None)


class Bad(Good):
    """The primary answers reads on its own."""

    hosts = {**Good.hosts, "primary": partial(primary, confirm_reads=False)}  # noqa: RUF012
