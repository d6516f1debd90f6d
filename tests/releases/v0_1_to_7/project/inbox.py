"""An inbox that acknowledges a letter before it is synced.  `IS_FIXED` repairs that.

Release 0.N wrote its file with `killpoint explore inbox.py:Inbox --seed 1 --examples 6 --jobs 1 --results saved/0.N.db`.
"""
# ruff: noqa: RUF012

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Durable

IS_FIXED = False


async def keep_letters(host):
    disk = host.disk
    letters = {int(name) for name in await disk.list()}
    while True:
        message = await host.receive()
        if message.body is not None:
            await disk.write(str(message.body), b"")
            if IS_FIXED:
                await disk.fsync(str(message.body))
                await disk.fsync_directory()
            letters.add(message.body)
        message.reply(tuple(sorted(letters)))


class Inbox(Scenario):
    hosts = {"inbox": keep_letters}
    tolerates = 1
    faults = faults.kills() | faults.power_losses() | faults.pauses()
    properties = [Durable("add", "read")]

    @operation(letter=unique)
    async def add(self, client, letter):
        await client.request("inbox", letter, timeout=0.2)

    @operation(final=True)
    async def read(self, client):
        return await client.request("inbox", None, timeout=0.2)
