"""A proxy that leaks a connection slot at each backend timeout, until it has none left."""

import asyncio
import json
import socket
import threading
from contextlib import closing, suppress
from functools import partial

from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.properties import Linearizable, Register

MAX_CONNECTIONS = 2


def listen(answer):
    def handle(connection):
        connection.settimeout(1)
        with suppress(OSError, ValueError), connection, connection.makefile("rb") as lines:
            connection.sendall(answer(lines.readline()))

    with socket.create_server(("", 7000)) as listener:
        while True:
            connection, _ = listener.accept()
            threading.Thread(target=handle, args=[connection], daemon=True).start()


def store(host):
    value = None

    def answer(line):
        nonlocal value
        command = json.loads(line)
        if command[0] == "set":
            value = command[1]
        return json.dumps(value).encode() + b"\n"

    listen(answer)


def proxy(host, *, release_on_error):
    slots = threading.Semaphore(MAX_CONNECTIONS)

    def forward(line):
        if not slots.acquire(timeout=1):
            raise TimeoutError("no free slot")
        try:
            with socket.create_connection(("store", 7000), timeout=0.5) as backend, backend.makefile("rb") as lines:
                backend.sendall(line)
                reply = lines.readline()
        except OSError:
            if release_on_error:
                slots.release()
            raise
        slots.release()
        return reply

    listen(forward)


async def ask(command):
    try:
        async with asyncio.timeout(3):
            reader, writer = await asyncio.open_connection("server", 7000)
            with closing(writer):
                writer.write(json.dumps(command).encode() + b"\n")
                line = await reader.readline()
    except OSError as error:
        raise Unknown(repr(error)) from error
    if not line.endswith(b"\n"):
        raise Unknown("the server closed the connection")
    return json.loads(line)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"server": partial(proxy, release_on_error=False), "store": store}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await ask(["set", value])

    @operation()
    async def read(self, client):
        return await ask(["get"])


class Corrected(Broken):
    hosts = {"server": partial(proxy, release_on_error=True), "store": store}
