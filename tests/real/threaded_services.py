"""Scenarios whose programs are not plain trio functions, for the tests of real runs."""

import asyncio
import signal
import socket
import threading
import time

import trio

from killpoint import Scenario, operation


def keeper(host):
    while True:
        message = host.receive()
        if message.body == "fail":
            threading.Thread(target=lambda: 1 / 0).start()
        elif message.body != "ignore":
            host.killpoint("before-write")
            host.disk.write("value", message.body.encode())
            host.observe(stored=message.body)
            message.reply(host.disk.read("value").decode())


def echo(host):
    with socket.create_server(("", 8000)) as listener:
        while True:
            with listener.accept()[0] as connection:
                connection.sendall(host.name.encode())


def relay(host):
    while True:
        message = host.receive()
        try:
            with socket.socket() as connection:
                connection.settimeout(0.3)
                connection.connect((message.body, 8000))
                message.reply(connection.recv(100).decode())
        except TimeoutError:
            message.reply("cut")


class Plain(Scenario):
    hosts = {"keeper": keeper, "e1": echo, "relay": relay}  # noqa: RUF012
    calm = 0.1

    @operation(value=["a"])
    def store(self, client, value):
        return client.request("keeper", value, timeout=0.5)

    @operation()
    def through(self, client):
        return client.request("relay", "e1", timeout=1.0)

    @operation(timeout=0.1)
    def hang(self, client):
        time.sleep(0.4)


async def streams(host):
    async def greet(_reader, writer):
        writer.write(host.name.encode())
        writer.close()

    await asyncio.start_server(greet, port=8000)
    while True:
        try:
            message = await asyncio.wait_for(host.receive(), 0.01)
        except TimeoutError:
            continue
        try:
            async with asyncio.timeout(0.3):
                reader, writer = await asyncio.open_connection(host.peers[0], 8000)
                message.reply((await reader.read()).decode())
                writer.close()
        except TimeoutError:
            message.reply("cut")


class OnAsyncio(Scenario):
    loop = "asyncio"
    hosts = {"a": streams, "b": streams}  # noqa: RUF012
    calm = 0.1

    @operation()
    async def through(self, client):
        return await client.request("a", "ask", timeout=1.0)

    @operation()
    def direct(self, _client):
        with socket.create_connection(("a", 8000)) as connection:
            return connection.recv(100).decode()


async def with_signals(host, port):
    async def greet(stream):
        await stream.send_all(host.name.encode())

    with trio.open_signal_receiver(signal.SIGUSR1) as signals:
        async with trio.open_nursery() as nursery:
            await nursery.start(trio.serve_tcp, greet, port)
            signal.raise_signal(signal.SIGUSR1)
            await host.disk.write("signal", (await anext(signals)).to_bytes())
            while True:
                with trio.move_on_after(0.01):
                    nursery.start_soon(ask_peer, host, await host.receive(), port)


async def ask_peer(host, message, port):
    answer = "cut"
    with trio.move_on_after(message.body):
        async with await trio.open_tcp_stream(host.peers[0], port) as stream:
            answer = (await stream.receive_some()).decode()
    message.reply(answer)


def wrapper(host):
    return with_signals(host, 8000)


class WrappedTrio(Scenario):
    hosts = {"a": lambda host: with_signals(host, 8000), "b": wrapper}  # noqa: RUF012
    calm = 0.1

    @operation(patience=[1.0], timeout=6)
    async def through(self, client, patience):
        return await client.request("a", patience, timeout=5.0)
