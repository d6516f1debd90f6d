"""A scenario that another package adds to Killpoint."""

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


async def server(host):
    value = None
    while True:
        message = await host.receive()
        if message.body != "read":
            value = message.body
        message.reply(value)


class Forgetful(Scenario):
    """One register in the memory of one server."""

    hosts = {"n1": server}
    faults = faults.kills()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("n1", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("n1", "read", timeout=1.0)
