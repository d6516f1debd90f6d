"""A journalled register that cannot start after a power loss tears its last record."""

import asyncio
import json
import os
import socket
import zlib
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.properties import Linearizable, Register

JOURNAL = Path("journal")


def encode(value):
    body = json.dumps(value).encode()
    return b"%08x %s\n" % (zlib.crc32(body), body)


def decode(record):
    value = json.loads(record.partition(b" ")[2])
    if encode(value) != record:
        raise ValueError("corrupt journal record")
    return value


def recover(drop_torn_tail):
    value = None
    length = 0
    JOURNAL.touch()
    with JOURNAL.open("r+b") as file:
        for record in file.readlines():
            try:
                value = decode(record)
            except ValueError:
                if not drop_torn_tail:
                    raise
                file.truncate(length)
                break
            length += len(record)
        os.fsync(file.fileno())
    folder = os.open(".", os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)
    return value


def serve(host, *, drop_torn_tail):
    value = recover(drop_torn_tail)
    with socket.create_server(("", 7000)) as listener, JOURNAL.open("ab") as journal:
        while True:
            connection, _ = listener.accept()
            connection.settimeout(1)
            with suppress(ConnectionError, TimeoutError, ValueError), connection, connection.makefile("rb") as lines:
                command = json.loads(lines.readline())
                if command[0] == "set":
                    value = command[1]
                    journal.write(encode(value))
                    journal.flush()
                    os.fsync(journal.fileno())
                connection.sendall(json.dumps(value).encode() + b"\n")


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
    hosts = {"server": partial(serve, drop_torn_tail=False)}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await ask(["set", value])

    @operation()
    async def read(self, client):
        return await ask(["get"])


class Corrected(Broken):
    hosts = {"server": partial(serve, drop_torn_tail=True)}
