"""A key-value server on raftos, which raftos_store.py starts on each host. A request and its reply are one line of JSON each."""

import asyncio
import json
import socket
import sys
from contextlib import closing
from types import SimpleNamespace

import raftos
from raftos.cryptors import DummyCryptor
from raftos.exceptions import NotALeaderException
from raftos.serializers import JSONSerializer


def restore_old_asyncio() -> None:
    """Give raftos `Queue(loop=...)` and `futures.InvalidStateError`, which Python has removed."""
    old = SimpleNamespace(**vars(asyncio))
    old.Queue = lambda **_: asyncio.Queue()
    old.futures = asyncio.exceptions
    raftos.server.asyncio = raftos.state.asyncio = old


async def execute(key: str, value: int | None) -> int | None:
    item = raftos.Replicated(key)  # a new object, because an old one would answer from its cache
    if value is None:
        return await item.get()
    return await item.set(value)


async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer):
        line = await reader.readline()
        if not line.endswith(b"\n"):
            return
        try:
            reply = {"value": await asyncio.wait_for(execute(*json.loads(line)), 1.0)}
        except NotALeaderException:
            reply = {}
        except TimeoutError:
            return
        writer.write(json.dumps(reply).encode() + b"\n")


async def main() -> None:
    restore_old_asyncio()
    raftos.configure({"serializer": JSONSerializer, "cryptor": DummyCryptor})
    # raftos identifies a peer by the source address of its datagrams, so names would not match.
    addresses = {name: f"{socket.gethostbyname(name)}:8000" for name in sys.argv[1:]}
    await raftos.register(addresses[socket.gethostname()], cluster=addresses.values())
    server = await asyncio.start_server(handle, socket.gethostname(), 7000)
    await server.serve_forever()
