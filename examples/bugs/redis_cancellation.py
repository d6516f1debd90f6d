"""redis-py 4.5.1: the reply to a cancelled command goes to the next command on the same connection.

fakeredis would run on the same old redis-py, so the server here is a few lines that know only SET and GET.
"""

import asyncio

import redis.asyncio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


async def serve(_host: Host) -> None:
    values = {}

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while header := await reader.readline():
                # Each argument is a line with its length and a line with its bytes.
                lines = [await reader.readline() for _ in range(2 * int(header[1:]))]
                match [line.strip() for line in lines[1::2]]:
                    case [b"GET", key]:
                        writer.write(b"+%s\r\n" % values[key] if key in values else b"$-1\r\n")
                    case [b"SET", key, value]:
                        values[key] = value
                        writer.write(b"+OK\r\n")
                    case _:
                        writer.write(b"-ERR unknown command\r\n")
        except ConnectionError:
            pass
        writer.close()

    server = await asyncio.start_server(answer, port=6379)
    await server.serve_forever()


def connection_of(client: Client) -> redis.asyncio.Redis:
    if "redis" not in client.memory:
        client.memory["redis"] = redis.asyncio.Redis(host="redis", single_connection_client=True, decode_responses=True)
    return client.memory["redis"]


class CancelledCommands(Scenario):
    """One Redis key is a linearizable register, even if callers cancel their commands."""

    loop = "asyncio"
    hosts = {"redis": serve}
    clients = 1
    faults = faults.cancellations()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        await connection_of(client).set("key", value)

    @operation()
    async def read(self, client: Client) -> int | str | None:
        reply = await connection_of(client).get("key")
        return int(reply) if reply and reply.isdigit() else reply
