"""A ledger on each engine, which uses messages, TCP, files and clocks.  Never edit it: the recorded digests depend on its lines."""

# ruff: noqa: PTH123, RUF012

import asyncio
import os
import socket
import threading
import time
from contextlib import suppress

import trio

from killpoint import Scenario, faults, operation, unique

NODES = ("n1", "n2", "n3")


def append(entry):
    with suppress(OSError), open("ledger", "ab") as file:
        file.write(entry)
        file.flush()
        os.fsync(file.fileno())


def answer(host, message):
    append(b"%r," % message.body)
    if message.sender in host.peers:
        return
    for peer in host.peers:
        host.send(peer, b"copy")
    with suppress(OSError), open("ledger", "rb") as file:
        message.reply((file.read(), time.time(), time.monotonic(), os.urandom(2)))


async def on_trio(host):
    async def follow(stream):
        with suppress(trio.BrokenResourceError):
            async with stream:
                async for data in stream:
                    append(data)

    async def lead():
        while True:
            await trio.sleep(0.5)
            with suppress(OSError, trio.BrokenResourceError):
                async with await trio.open_tcp_stream("n3", 7000) as stream:
                    await stream.send_all(b"begin,")
                    await trio.sleep(1.0)
                    await stream.send_all(b"end,")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_tcp, follow, 7000)
        nursery.start_soon(lead)
        while True:
            answer(host, await host.receive())


async def on_asyncio(host):
    async def tick():
        while True:
            await asyncio.sleep(0.5)
            await asyncio.to_thread(append, b"tick,")

    async with asyncio.TaskGroup() as group:
        group.create_task(tick())
        while True:
            answer(host, await host.receive())


def on_threads(host):
    def follow():
        listener = socket.create_server(("", 7000))
        while True:
            with suppress(OSError), listener.accept()[0] as connection:
                connection.settimeout(2.0)
                while data := connection.recv(100):
                    with lock:
                        append(data)

    def lead():
        while True:
            time.sleep(0.5)
            with suppress(OSError), socket.create_connection(("n1", 7000), timeout=1.0) as connection:
                connection.sendall(b"begin,")
                time.sleep(1.0)
                connection.sendall(b"end,")

    lock = threading.Lock()
    threading.Thread(target=follow, daemon=True).start()
    threading.Thread(target=lead, daemon=True).start()
    while True:
        message = host.receive()
        with lock:
            answer(host, message)


class Ledger(Scenario):
    hosts = {"n1": on_trio, "n2": lambda host: asyncio.run(on_asyncio(host)), "n3": on_threads}
    faults = faults.kills()
    check_hangs = False
    preemption = False  # its points differ between versions of Python

    @operation(node=NODES, entry=unique)
    async def add(self, client, node, entry):
        return await client.request(node, entry, timeout=1.0)
