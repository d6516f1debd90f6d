"""Three mirrors should tolerate the loss of one, but each waits for both of its peers.

The search passes with `NEEDED = 1`.

    killpoint explore examples/guides/mirrors.py:Mirrors --examples 20    # fails
"""

from contextlib import suppress

import trio

from killpoint import Scenario, faults, operation
from killpoint.properties import Available

NEEDED = 2  # acknowledgements, besides the host's own copy


async def replica(host):
    async def handle(message):
        if message.body == "copy":
            message.reply("stored")
            return
        stored = 0
        for peer in host.peers:
            with suppress(trio.TooSlowError):
                await host.request(peer, "copy", timeout=0.2)
                stored += 1
        if stored >= NEEDED:
            message.reply("done")

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(handle, await host.receive())


class Mirrors(Scenario):
    hosts = dict.fromkeys(["m1", "m2", "m3"], replica)
    faults = faults.kills()
    liveness = [Available(within=10)]

    @operation()
    async def publish(self, client):
        server = client.random.choice(client.servers)
        await client.request(server, "publish", timeout=1.0)
