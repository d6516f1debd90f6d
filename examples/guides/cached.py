"""A store delays writes until a cache's lease has expired, and each host trusts its own clock. It passes with `MARGIN = 0.5`.

Only the cache is killed, because the store saves nothing.

    killpoint explore examples/guides/cached.py:Cached --examples 30    # fails
"""

import time

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register

LEASE = 1.0
MARGIN = 0.0


def store(host):
    value, expires = None, 0.0
    while True:
        message = host.receive()
        if message.body == "lease":
            expires = time.time() + LEASE
        else:
            while time.time() < expires:
                time.sleep(0.01)
            value = message.body
        message.reply((value, expires))


def cache(host):
    value, expires = None, 0.0
    while True:
        message = host.receive()
        if time.time() >= expires - MARGIN:
            value, expires = host.request("store", "lease", timeout=60.0)
        message.reply(value)


class Cached(Scenario):
    hosts = {"store": store, "cache": cache}
    tolerates = 2
    faults = faults.clocks(max_offset=0.2) | faults.pauses(longest=0.5) | faults.kills(hosts=["cache"])
    message_noise = []  # no message is lost, repeated or reordered
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("store", value, timeout=3.0)

    @operation()
    async def read(self, client):
        return await client.request("cache", "read", timeout=3.0)
