"""consensual 0.2.3: a replicated log on three nodes. The library leaves the transport to its user, so this one sends Killpoint's messages."""

import asyncio
import itertools
import json

from consensual.raft import MessageKind, Node, ReceiverUnavailable, Sender
from yarl import URL

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Agreement

HEARTBEAT = 0.5


class HostSender(Sender):
    def __init__(self, host: Host) -> None:
        self.host = host
        self.urls = []

    async def send(self, *, kind: MessageKind, message: dict, url: URL) -> dict:
        try:
            return json.loads(await self.host.request(url.host, (kind, json.dumps(message)), timeout=0.2))
        except TimeoutError as error:
            raise ReceiverUnavailable from error


async def node(host: Host) -> None:
    slots = itertools.count(1)

    def apply(value: int) -> None:
        host.observe(decided=(next(slots), value))

    async def answer(message) -> None:
        kind, body = message.body
        if kind != "append":
            message.reply(json.dumps(await raft.receive(kind=kind, message=json.loads(body))))
        elif raft.sender.urls:
            message.reply(await raft.enqueue("append", body))
        else:
            message.reply("not attached yet")  # `enqueue` could raise KeyError

    raft = Node.from_url(URL(f"http://{host.name}"), heartbeat=HEARTBEAT, processors={"append": apply}, sender=HostSender(host))
    if host.name == "n1":
        await raft.solo()
        await raft.attach_nodes([URL(f"http://{peer}") for peer in host.peers])
    async with asyncio.TaskGroup() as tasks:
        while True:
            tasks.create_task(answer(await host.receive()))


class Log(Scenario):
    """All nodes apply the same commands in the same order."""

    loop = "asyncio"
    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    hash_seed = 0  # consensual iterates over sets of nodes
    faults = faults.partitions() | faults.pauses()  # no kills, because the log is in memory
    properties = [Agreement("decided")]

    @operation(value=unique)
    async def append(self, client: Client, value: int) -> None:
        if error := await client.request(client.random.choice(client.servers), ("append", value), timeout=1.0):
            raise Unknown(error)
