"""A primary that sends each copy once. One lost message blocks all later writes, but not reads."""

from collections import deque
from functools import partial

import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


async def backup(host):
    copies = {}
    while True:
        message = await host.receive()
        version, value = message.body
        copies[version] = value
        host.send("primary", ("stored", version))


async def primary(host, *, resend):
    value = None
    version = 0
    writes = deque()
    seen = set()  # The network may duplicate a request. Each write has its own value.

    def send_copy():
        if writes:
            host.send("backup", (version, writes[0].body[1]))

    async def resend_copies():
        while True:
            await trio.sleep(0.5)
            send_copy()

    async with trio.open_nursery() as nursery:
        if resend:
            nursery.start_soon(resend_copies)
        while True:
            message = await host.receive()
            match message.body:
                case ("write", new) if new not in seen:
                    seen.add(new)
                    writes.append(message)
                    if len(writes) == 1:
                        send_copy()
                case ("stored", stored) if stored == version:
                    write = writes.popleft()
                    value = write.body[1]
                    version += 1
                    write.reply("done")
                    send_copy()
                case "read":
                    message.reply(value)


class Broken(Scenario):
    hosts = {"primary": partial(primary, resend=False), "backup": backup}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("primary", ("write", value), timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("primary", "read", timeout=1.0)


class Corrected(Broken):
    hosts = {"primary": partial(primary, resend=True), "backup": backup}
