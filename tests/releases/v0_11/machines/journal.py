"""A journal with two bugs.  `IS_FIXED` repairs them."""
# ruff: noqa: RUF012

import trio

from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable

IS_FIXED = False


async def keep_entries(host):
    """Append entries, and rewrite the file after every third."""
    disk = host.disk
    entries = (await disk.read("journal")).decode().split() if await disk.exists("journal") else []
    while True:
        host.observe(entries=tuple(entries))
        message = await host.receive()
        if message.body is not None and message.body not in entries:
            await disk.append("journal", f"{message.body} ".encode())
            entries.append(message.body)
            if len(entries) % 3 == 0:
                content = await disk.read("journal")
                if not IS_FIXED:
                    await disk.remove("journal")
                await disk.write("new", content)
                await disk.rename("new", "journal")
        message.reply(tuple(entries))


async def ask(client, body):
    try:
        return await client.request("journal", body, timeout=0.2)
    except trio.TooSlowError:
        raise Unknown("no reply") from None


class Journal(Scenario):
    hosts = {"journal": keep_entries}
    faults = faults.kills()

    @operation(entry=unique.text("e{}"))
    async def add(self, client, entry):
        await ask(client, entry)

    @operation(final=True, weight=1)
    async def read(self, client):
        return await ask(client, None)


class CheckedJournal(Journal):
    properties = [Durable("add", "read")]


async def number_sessions(host):
    """Name a session after its object, and shorten the name."""
    sessions = []
    while True:
        message = await host.receive()
        sessions.append(object())
        name = id(sessions[-1])
        message.reply(name if IS_FIXED else name // 16 % 8)


class Sessions(Scenario):
    hosts = {"journal": number_sessions}
    faults = faults.pauses()
    repeatable_ids = ["journal"]

    @operation()
    async def open(self, client):
        return await ask(client, None)
