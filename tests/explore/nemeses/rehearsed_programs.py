"""Small programs with a bug in their recovery or a write that can arrive late, each with its correction."""

# ruff: noqa: RUF012  # scenarios are written as users write them

import asyncio
from contextlib import suppress
from functools import partial

import trio

from killpoint import Scenario, any_key, faults, operation, unique
from killpoint.properties import Durable

# -- an outbox whose database is down while the mailer recovers ----------------------------------------


async def table(host):
    """Keep the state of each letter on disk."""
    log = await host.disk.read("log") if await host.disk.exists("log") else b""
    states = dict(line.split() for line in log.decode().splitlines())
    while True:
        message = await host.receive()
        verb, state, *rest = message.body
        if verb == "update" and states.get(rest[1], "none") == rest[0]:
            await host.disk.append("log", f"{rest[1]} {state}\n".encode())
            states[rest[1]] = state
        message.reply(tuple(letter for letter in states if states[letter] == state))


async def query(host, *statement, retries=True):
    while True:
        with suppress(trio.TooSlowError):
            return await host.request("table", statement, timeout=0.1)
        if not retries:
            return None


async def mailer(host, *, retries):
    for number in range(30):
        await query(host, "select", f"setting-{number}")
    for letter in await query(host, "select", "claimed"):
        await query(host, "update", "queued", "claimed", letter, retries=retries)
    while True:
        for letter in await query(host, "select", "queued"):
            await query(host, "update", "claimed", "queued", letter)
            await query(host, "update", "sent", "claimed", letter)
        await trio.sleep(0.3)


class Outbox(Scenario):
    hosts = {"mailer": partial(mailer, retries=True), "table": table}
    faults = faults.kills()
    properties = (Durable("post", "sent"),)

    @operation(letter=unique.text("letter-{}"))
    async def post(self, client, letter):
        await query(client, "update", "queued", "none", letter)

    @operation(final=True)
    async def sent(self, client):
        return await query(client, "select", "sent")


class RequeuesOnce(Outbox):
    hosts = {"mailer": partial(mailer, retries=False), "table": table}


class ExternalOutbox(Outbox):
    hosts = {"mailer": partial(mailer, retries=True)}
    outsiders = {"table": table}
    faults = faults.kills() | faults.partitions()


class RequeuesOnceWhenCutOff(ExternalOutbox):
    hosts = {"mailer": partial(mailer, retries=False)}


# -- a journal that crashes while it repairs a torn record ---------------------------------------------


async def journal(host, *, rewrites):
    data = await host.disk.read("log") if await host.disk.exists("log") else b""
    whole = data[: data.rfind(b"\n") + 1]
    if whole != data and rewrites:
        await host.disk.remove("log")
        await host.disk.write("log", whole)
    elif whole != data:
        await host.disk.truncate("log", len(whole))
    entries = whole.decode().split()
    while True:
        message = await host.receive()
        if message.body:
            await host.disk.append("log", message.body.encode())
            await host.killpoint("half-written")
            await host.disk.append("log", b"\n")
            entries.append(message.body)
        message.reply(tuple(entries))


async def ask(client, host, body):
    return await client.request(host, body, timeout=0.5)


class Journal(Scenario):
    hosts = {"journal": partial(journal, rewrites=False)}
    faults = faults.kills()
    properties = (Durable("add", "entries"),)

    @operation(entry=unique.text("entry-{}"))
    async def add(self, client, entry):
        await ask(client, "journal", entry)

    @operation(final=True)
    async def entries(self, client):
        return await ask(client, "journal", "")


class RewritesInPlace(Journal):
    hosts = {"journal": partial(journal, rewrites=True)}


# -- drafts whose older version overwrites a newer one -------------------------------------------------


async def shelf(host, *, compares):
    versions = {}
    while True:
        message = await host.receive()
        key, version = message.body
        if version > (versions.get(key, 0) if compares else 0):
            versions[key] = version
        message.reply(versions.get(key, 0))


async def gateway(host):
    while True:
        message = await host.receive()
        with suppress(trio.TooSlowError):
            message.reply(await host.request("shelf", message.body, timeout=0.3))


class Drafts(Scenario):
    hosts = {"gateway": gateway, "shelf": partial(shelf, compares=True)}
    clients = 1
    faults = faults.pauses()

    async def send(self, client, key, version):
        return await ask(client, "gateway", (key, version))

    @operation(key=any_key, version=unique)
    async def save(self, client, key, version):
        await self.send(client, key, 0)
        await self.send(client, key, version)
        client.memory[key] = version

    @operation(key=any_key)
    async def read(self, client, key):
        assert await self.send(client, key, 0) >= client.memory.get(key, 0), "a saved draft was overwritten"


class OverwritesAfterTimeout(Drafts):
    hosts = {"gateway": gateway, "shelf": partial(shelf, compares=False)}


async def tcp_shelf(host, *, compares):
    versions = {}

    async def serve(reader, writer):
        async for line in reader:
            key, version = line.split()
            if int(version) > (versions.get(key, 0) if compares else 0):
                versions[key] = int(version)
            writer.write(b"%d\n" % versions.get(key, 0))
        writer.close()

    await (await asyncio.start_server(serve, "0.0.0.0", 7000)).serve_forever()


class TcpDrafts(Drafts):
    hosts = {"shelf": partial(tcp_shelf, compares=True)}
    loop = "asyncio"
    faults = faults.cancellations()

    async def send(self, client, key, version):
        reader, writer = await asyncio.open_connection("shelf", 7000)
        try:
            writer.write(f"{key} {version}\n".encode())
            return int(await reader.readline())
        finally:
            writer.close()


class OverwritesAfterCancellation(TcpDrafts):
    hosts = {"shelf": partial(tcp_shelf, compares=False)}


class OverwritesByRetransmission(OverwritesAfterCancellation):
    faults = faults.partitions()
    message_noise = ()
