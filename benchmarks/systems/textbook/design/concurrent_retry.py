"""A server recognizes a retry only after the first attempt has completed, so a retry during that attempt runs twice.

Source: Lee, Park, Kejriwal, Matsushita and Ousterhout, "Implementing Linearizability at Large Scale and Low Latency", SOSP 2015, whose
servers distinguish new requests from those in progress and those completed.
"""

import asyncio
from contextlib import closing, suppress
from functools import partial
from types import MappingProxyType

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable, NoDuplicates


async def payments(host: Host, *, joins_running: bool = True) -> None:
    """Append each idempotency key to the ledger once. An empty line asks for the ledger."""
    attempts: dict[bytes, asyncio.Task[None]] = {}

    async def book(key: bytes) -> None:
        await host.disk.append("ledger", key + b" ")
        await host.disk.fsync("ledger")

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            key = (await reader.readuntil()).strip()
            if not key:
                writer.write(await host.disk.read("ledger") + b"\n")
                return
            if key not in attempts or not (joins_running or attempts[key].done()):
                attempts[key] = asyncio.create_task(book(key))
            await attempts[key]
            writer.write(b"\n")

    await host.disk.append("ledger", b" ")
    await host.disk.fsync_directory()
    server = await asyncio.start_server(handle, "0.0.0.0", 8000)
    await server.serve_forever()


async def call(line: str) -> bytes:
    """Send a line and return the reply. Make up to three attempts of half a second."""
    for _ in range(3):
        with suppress(OSError, asyncio.IncompleteReadError):
            async with asyncio.timeout(0.5):
                reader, writer = await asyncio.open_connection("payments", 8000)
                with closing(writer):
                    writer.write(f"{line}\n".encode())
                    return await reader.readuntil()
    raise Unknown("no reply")


class Good(Scenario):
    """A retry waits for the running attempt."""

    loop = "asyncio"
    hosts = MappingProxyType({"payments": payments})
    tolerates = 1
    faults = faults.slow_disks() | faults.delays() | faults.pauses()
    properties = (NoDuplicates("ledger"), Durable("charge", "ledger"))

    @operation(key=unique, timeout=2)
    async def charge(self, _client: Client, key: int) -> None:
        """Make one payment."""
        await call(str(key))

    @operation(final=True, timeout=2)
    async def ledger(self, _client: Client) -> list[int]:
        """Return the keys of all booked payments."""
        return [int(key) for key in (await call("")).split()]


class Bad(Good):
    """Only a completed attempt suppresses a retry."""

    hosts = MappingProxyType({"payments": partial(payments, joins_running=False)})
