"""A release renames a command, which the old database ignores.

`First` and `Second` split the release, and pass.

    killpoint explore examples/guides/upgrade.py:Upgrade --examples 20    # fails
"""

from contextlib import suppress
from functools import partial

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Durable


def web(host, command="add"):
    while True:
        message = host.receive()
        with suppress(TimeoutError):
            host.request("db", (command, message.body), timeout=0.2)
            message.reply("stored")


def db(host, commands=("add",)):
    while True:
        message = host.receive()
        command, item = message.body
        if command in commands:
            host.disk.write(item, b"")
        message.reply(tuple(host.disk.list()) if command == "list" else None)


new_web = partial(web, command="insert")
new_db = partial(db, commands=("add", "insert"))


class Upgrade(Scenario):
    hosts = {"web": web, "db": db}
    versions = {"v2": {"web": new_web, "db": new_db}}
    tolerates = 1
    faults = faults.rolling_restarts()
    properties = [Durable("add", "items")]

    @operation(item=unique.text("item-{}"))
    async def add(self, client, item):
        await client.request("web", item, timeout=1.0)

    @operation(final=True)
    async def items(self, client):
        return await client.request("db", ("list", None), timeout=1.0)


class First(Upgrade):
    """The first release teaches the database the command."""

    versions = {"v2": {"db": new_db}}


class Second(Upgrade):
    """The second release uses it."""

    hosts = {"web": web, "db": new_db}
    versions = {"v3": {"web": new_web}}
