"""A client reuses its connection after a timeout, so the next request receives the reply to the abandoned request.

Source: OpenAI, "March 20 ChatGPT outage: Here's what happened", 2023.
"""

import asyncio
import json
from contextlib import closing, suppress
from typing import Any

from killpoint import Client, Host, Scenario, Unknown, any_key, faults, operation, unique
from killpoint.properties import KeyValue, Linearizable

PORT = 6400


async def store(_host: Host) -> None:
    """Answer each line of JSON in order with the value of its key."""
    values: dict[str, str] = {}

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError), closing(writer):
            while (line := await reader.readline()).endswith(b"\n"):
                key, value = json.loads(line)
                if value is not None:
                    values[key] = value
                writer.write(json.dumps(values.get(key)).encode() + b"\n")
                await writer.drain()

    async with await asyncio.start_server(handle, "0.0.0.0", PORT) as server:
        await server.serve_forever()


class Good(Scenario):
    """A client closes its connection when a request times out."""

    hosts = {"store": store}  # noqa: RUF012
    loop = "asyncio"
    tolerates = 1
    faults = faults.pauses() | faults.delays() | faults.partitions()
    properties = (Linearizable(KeyValue()),)
    close_after_timeout = True

    async def _call(self, client: Client, key: str, value: str | None) -> object:
        memory: dict[str, Any] = client.memory
        line = b""
        try:
            async with asyncio.timeout(1.0):
                if "connection" not in memory:
                    memory["connection"] = await asyncio.open_connection("store", PORT)
                reader, writer = memory["connection"]
                writer.write(json.dumps([key, value]).encode() + b"\n")
                line = await reader.readline()
        except OSError as error:
            if isinstance(error, TimeoutError) and not self.close_after_timeout:
                raise
        if line.endswith(b"\n"):
            return json.loads(line)
        if "connection" in memory:
            _, writer = memory.pop("connection")
            writer.close()
        raise Unknown("no reply")

    @operation(key=any_key, value=unique.text("v{};"), timeout=5.0)
    async def put(self, client: Client, key: str, value: str) -> None:
        """Set `key` to `value`."""
        await self._call(client, key, value)

    @operation(key=any_key, timeout=5.0)
    async def get(self, client: Client, key: str) -> object:
        """Return the value of `key`."""
        return await self._call(client, key, None)


class Bad(Good):
    """A client keeps its connection when a request times out."""

    close_after_timeout = False
