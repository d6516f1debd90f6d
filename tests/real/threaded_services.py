"""Scenarios without trio, which the tests run on real processes."""

import asyncio
import socket
import threading
import time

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
