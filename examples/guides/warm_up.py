"""A server needs 50 minutes after a restart.

`PatientIndex` declares that delay, and passes.

    killpoint explore examples/guides/warm_up.py:Index --examples 20    # fails
"""

import trio

from killpoint import Scenario, faults, operation


async def server(host):
    if await host.disk.exists("started"):
        await trio.sleep(3000)  # rebuilds its index
    await host.disk.write("started", b"1")
    while True:
        message = await host.receive()
        message.reply("found")


class Index(Scenario):
    hosts = {"db": server}
    faults = faults.kills()

    @operation()
    async def search(self, client):
        await client.request("db", "search", timeout=1.0)


class PatientIndex(Index):
    recovery_time = 3600
