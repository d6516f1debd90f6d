"""A primary with replicas, and three planted bugs whose failures have awkward shapes for a report: a stall, a long run and 25 nodes.

`stories.py` runs the schedules in `TRIGGERS` as they are.
"""

from functools import partial

import trio

from killpoint import Call, Inject, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable, Progress
from killpoint.sim.faults import Partition
from killpoint.sim.schedule import Load

PRIMARY = "n1"
LOG_LIMIT = 250


class Node:
    """A replica.  The primary copies one write at a time to all others, and then acknowledges it."""

    def __init__(self, host):
        self.host = host
        self.log = []
        self.snapshot = {}
        self.busy = False

    async def run(self):
        """Handle each message in its own task."""
        async with trio.open_nursery() as nursery:
            while True:
                message = await self.host.receive()
                kind, *arguments = message.body
                nursery.start_soon(getattr(self, f"on_{kind}"), message, *arguments)

    async def on_put(self, message, key, value):
        """Copy a write, unless another one is in progress."""
        if self.busy:
            return
        self.busy = True
        missing = []
        async with trio.open_nursery() as nursery:
            for peer in self.host.peers:
                nursery.start_soon(self.copy, peer, (key, value), missing)
        if not self.is_complete(missing):
            self.abort()
            return
        self.append((key, value))
        self.busy = False
        message.reply("done")

    async def copy(self, peer, entry, missing):
        """Send an entry to a peer, and note the peer if it does not answer."""
        try:
            await self.host.request(peer, ("copy", entry), timeout=0.1)
        except trio.TooSlowError:
            missing.append(peer)

    async def on_copy(self, message, entry):
        """Store the primary's entry."""
        self.append(entry)
        message.reply("copied")

    async def on_get(self, message, key):
        """Reply with the latest value."""
        message.reply((self.snapshot | dict(self.log)).get(key))

    def is_complete(self, missing):
        """Return True if a write may be acknowledged."""
        return not missing

    def abort(self):
        """Give up a write."""
        self.busy = False

    def append(self, entry):
        """Add an entry, and compact a full log."""
        self.log.append(entry)
        if len(self.log) >= LOG_LIMIT:
            self.compact()

    def compact(self):
        """Move the log into the snapshot."""
        self.snapshot.update(self.log)
        self.log = []


class _Stall(Node):
    def abort(self):
        pass


class _LongRun(Node):
    def compact(self):
        self.snapshot = dict(self.log)
        self.log = []


class _ManyNodes(Node):
    def is_complete(self, missing):
        return len(missing) <= len(self.host.peers) // 2


async def _serve(node, host):
    await node(host).run()


def _hosts(node, count=2):
    return dict.fromkeys([f"n{number}" for number in range(1, count + 1)], partial(_serve, node))


class Shapes(Scenario):
    """Clients write to the primary and read from n2."""

    hosts = _hosts(Node)
    faults = faults.partitions()
    properties = (Linearizable(KeyValue(), functions=frozenset({"put", "get"})),)
    liveness = (Progress(),)
    calm = 1.0
    mutants = planted(__name__, "Stall", "LongRun", "ManyNodes")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        await client.request(PRIMARY, ("put", key, value), timeout=0.5)

    @operation(final=True)
    async def ping(self, client):
        """Check that the primary accepts writes."""
        await client.request(PRIMARY, ("put", "ping", 0), timeout=0.5)

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        return await client.request("n2", ("get", key), timeout=0.5)


class Stall(Shapes):
    """An aborted write leaves the primary busy for ever."""

    hosts = _hosts(_Stall, 3)


class LongRun(Shapes):
    """The second compaction drops the keys of the first."""

    hosts = _hosts(_LongRun)


class ManyNodes(Shapes):
    """A majority completes a write, although any of the 25 nodes may answer a read."""

    hosts = _hosts(_ManyNodes, 25)


def _put(at, key, value):
    return Call(at, "c1", "put", {"key": key, "value": value})


def _schedule(*actions):
    return Schedule(f"{__file__}:Shapes", seed=0, actions=actions)


_CUT_WRITE = (_put(0.1, "x", 1), Inject(0.2, Partition(target="n2", shape="isolate", duration=0.3)), _put(0.3, "x", 2))

SCENARIO = Shapes
TRIGGERS: dict[str, Schedule] = {
    "stall": _schedule(*_CUT_WRITE, _put(1.0, "x", 3)),
    "long-run": _schedule(_put(0.1, "x", 1), Load.repeat(0.2, [_put(0, "y", 2)], 600, 0.01), Call(6.5, "c2", "get", {"key": "x"})),
    "many-nodes": _schedule(*_CUT_WRITE, Call(1.0, "c2", "get", {"key": "x"})),
}
