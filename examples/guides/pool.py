"""A pool takes back every connection, even a broken one.

The search passes if the `except` block calls `writer.close()` instead.

    killpoint explore examples/guides/pool.py:Pooled --examples 20    # fails
"""

import asyncio

from killpoint import Scenario, Unknown, faults, operation, unique


async def server(host):
    async def echo(reader, writer):
        while line := await reader.readline():
            writer.write(line)
        writer.close()

    listener = await asyncio.start_server(echo, port=7000)
    await listener.serve_forever()


class Pool:
    def __init__(self):
        self.idle = []

    async def ask(self, line):
        if not self.idle:
            self.idle.append(await asyncio.open_connection("db", 7000))
        reader, writer = self.idle.pop()
        try:
            writer.write(line)
            reply = await reader.readuntil()
        except BaseException:
            self.idle.append((reader, writer))  # even after an error
            raise
        self.idle.append((reader, writer))
        return reply


class Pooled(Scenario, shared_memory=True):
    loop = "asyncio"
    hosts = {"db": server}
    tolerates = 1
    faults = faults.kills()

    @operation(number=unique)
    async def echo(self, client, number):
        if "pool" not in client.memory:
            client.memory["pool"] = Pool()
        pool = client.memory["pool"]
        try:
            return int(await pool.ask(b"%d\n" % number))
        except (OSError, EOFError) as error:
            raise Unknown(repr(error)) from error
