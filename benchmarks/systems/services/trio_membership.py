"""A leader that evicts silent followers for good. An evicted follower never serves a client again."""

import uuid
from functools import partial

import trio

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable

NODES = ("n1", "n2", "n3")
LEADER = "n1"
HEARTBEAT_SECONDS = 0.25
SESSION_SECONDS = 1.0


async def leader(host, *, readmit):
    amounts = {}  # By request id, because the network may duplicate a message.
    last_seen = dict.fromkeys(host.peers, trio.current_time())
    while True:
        message = await host.receive()
        now = trio.current_time()
        last_seen = {name: seen for name, seen in last_seen.items() if now - seen < SESSION_SECONDS}
        match message.body:
            case ("heartbeat", name) if readmit or name in last_seen:
                last_seen[name] = now
            case ("forward", name, request_id, amount) if name in last_seen:
                amounts[request_id] = amount
                host.send(name, ("result", request_id, sum(amounts.values())))
            case ("add", request_id, amount):
                amounts[request_id] = amount
                message.reply(sum(amounts.values()))


async def follower(host):
    waiting = {}

    async def send_heartbeats():
        while True:
            host.send(LEADER, ("heartbeat", host.name))
            await trio.sleep(HEARTBEAT_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send_heartbeats)
        while True:
            message = await host.receive()
            match message.body:
                case ("add", request_id, amount):
                    waiting[request_id] = message
                    host.send(LEADER, ("forward", host.name, request_id, amount))
                case ("result", answered, count) if answered in waiting:
                    waiting.pop(answered).reply(count)


class Broken(Scenario):
    hosts = {LEADER: partial(leader, readmit=False), "n2": follower, "n3": follower}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.request(client.random.choice(NODES), ("add", uuid.uuid4().hex, 1), timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request(client.random.choice(NODES), ("add", uuid.uuid4().hex, 0), timeout=1.0)


class Corrected(Broken):
    hosts = {LEADER: partial(leader, readmit=True), "n2": follower, "n3": follower}
