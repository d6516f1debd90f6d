"""A trio service with ordinary sockets and files, which cannot start after a kill.

`write_text` empties the file before it fills it. A kill in between leaves a file that is not JSON.

    killpoint explore examples/trio_store.py:Store    # fails
"""

import json
from pathlib import Path

import trio

from killpoint import Client, Scenario, Unknown, any_key, faults, operation, unique
from killpoint.properties import KeyValue, Linearizable


async def receive(stream):  # TCP may split a message, so read to the end
    return json.loads(b"".join([chunk async for chunk in stream]))


async def serve(host):  # as it is in production, but for the argument
    path = Path("/var/lib/kv.json")
    data = json.loads(path.read_text()) if path.exists() else {}

    async def handle(stream):
        request = await receive(stream)
        if request["do"] == "put":
            data[request["key"]] = request["value"]
            path.write_text(json.dumps(data))
        await stream.send_all(json.dumps({"value": data.get(request["key"])}).encode())

    await trio.serve_tcp(handle, 7000)


class Store(Scenario):
    """A key-value store in one file, on one host."""

    hosts = {"db": serve}
    clients = 2
    faults = faults.kills()
    tolerates = 1
    properties = (Linearizable(KeyValue(), functions=("put", "get")),)

    async def ask(self, **request):
        try:
            with trio.fail_after(1.0):
                async with await trio.open_tcp_stream("db", 7000) as stream:
                    await stream.send_all(json.dumps(request).encode())
                    await stream.send_eof()
                    return (await receive(stream))["value"]
        except (OSError, trio.BrokenResourceError, ValueError) as error:
            raise Unknown("no answer") from error

    @operation(key=any_key, value=unique)
    async def put(self, client: Client, key: str, value: int):
        await self.ask(do="put", key=key, value=value)

    @operation(key=any_key)
    async def get(self, client: Client, key: str):
        return await self.ask(do="get", key=key)
