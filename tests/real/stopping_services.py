"""Programs that end in different ways after SIGTERM."""

import asyncio
import signal
import socket
import sys
import time
from contextlib import suppress
from typing import ClassVar

import trio

from killpoint import Scenario, operation


def unprepared(_host):
    time.sleep(1000)


def deaf(_host):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    time.sleep(1000)


def exits_with(status):
    def main(_host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(status))
        time.sleep(1000)

    return main


def on_asyncio(_host):
    async def main():
        stopping = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
        await stopping.wait()

    asyncio.run(main())


async def on_trio(_host):
    with trio.open_signal_receiver(signal.SIGTERM) as signals:
        await anext(signals)


class Stopping(Scenario):
    hosts: ClassVar = {
        "unprepared": unprepared,
        "deaf": deaf,
        "status143": exits_with(143),
        "status1": exits_with(1),
        "asyncio": on_asyncio,
        "trio": on_trio,
    }
    calm = 0.1

    @operation()
    async def idle(self, client):
        pass


def broker(_host):
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("", 26379))
    while True:
        server.sendto(*server.recvfrom(9))


def worker(host):
    link = socket.socket(type=socket.SOCK_DGRAM)
    link.bind(("", 0))
    link.settimeout(0.1)
    while True:
        message = host.receive()
        with suppress(TimeoutError):
            link.sendto(b"ping", ("broker", 26379))
            message.reply(link.recv(9).decode())
            continue
        message.reply("no broker")


class Brokered(Scenario):
    hosts: ClassVar = {"worker": worker}
    outsiders: ClassVar = {"broker": broker}
    calm = 0.1

    @operation(timeout=0.5)
    async def ask(self, client):
        return await client.request("worker", "ask", timeout=5.0)
