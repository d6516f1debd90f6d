"""A leader that evicts silent followers for good. An evicted follower never serves a client again."""

import itertools
from functools import partial

import trio

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable

NODES = ("n1", "n2", "n3")
LEADER = "n1"
HEARTBEAT_SECONDS = 0.25
SESSION_SECONDS = 1.0


async def leader(host, *, readmit):
    count = 0
    applied = set()  # The network may duplicate a message.
    last_seen = dict.fromkeys(host.peers, trio.current_time())
    while True:
        message = await host.receive()
        now = trio.current_time()
        last_seen = {name: seen for name, seen in last_seen.items() if now - seen < SESSION_SECONDS}
        match message.body:
            case ("heartbeat", name) if readmit or name in last_seen:
                last_seen[name] = now
            case ("forward", name, number, amount) if name in last_seen and (name, number) not in applied:
                applied.add((name, number))
                count += amount
                host.send(name, ("result", number, count))
            case ("add", amount):
                count += amount
                message.reply(count)


async def follower(host):
    waiting = {}

    async def send_heartbeats():
        while True:
            host.send(LEADER, ("heartbeat", host.name))
            await trio.sleep(HEARTBEAT_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send_heartbeats)
        for number in itertools.count():
            message = await host.receive()
            match message.body:
                case ("add", amount):
                    waiting[number] = message
                    host.send(LEADER, ("forward", host.name, number, amount))
                case ("result", answered, count) if answered in waiting:
                    waiting.pop(answered).reply(count)


class Broken(Scenario):
    hosts = {LEADER: partial(leader, readmit=False), "n2": follower, "n3": follower}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.request(client.random.choice(NODES), ("add", 1), timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request(client.random.choice(NODES), ("add", 0), timeout=1.0)


class Corrected(Broken):
    hosts = {LEADER: partial(leader, readmit=True), "n2": follower, "n3": follower}
