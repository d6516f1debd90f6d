"""A ring of nine nodes with gossip, quorums and hinted handoff, after Cassandra, with four planted bugs.

killpoint explore benchmarks/systems/production/gossip_ring.py:GossipRing --mutant overflow-not-repaired
"""

import zlib
from dataclasses import dataclass
from functools import partial

import trio
from _service import CALL_TIMEOUT, Server, ask, make_hosts
from _triggers import make_schedule, put

from killpoint import Inject, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import Available, Converges, KeyValue, Linearizable, Progress
from killpoint.sim.faults import Kill, Partition

NODES = tuple(f"n{number}" for number in range(1, 10))
REPLICAS = 3
RANGES = {f"range{first}": (NODES * 2)[first : first + REPLICAS] for first in range(len(NODES))}
EVICT_AFTER = 30.0
PROBE_TICKS = 10
HANDOFF_TICKS = 5
MAX_HINTS = 128
MAX_PENDING = 256
PENDING_TIMEOUT = 2.0
ABSENT = (0, 0)
"""The cell of a missing key.  A cell is (version, value), and the greater cell wins."""


def find_range(key):
    """Return the name of the range that a key belongs to."""
    return f"range{zlib.crc32(key.encode()) % len(RANGES)}"


@dataclass
class Pending:
    """A client's request that waits for the other replicas."""

    message: object
    cell: tuple
    began: float
    answers: int = 0


class Node(Server):
    """A replica of three ranges, which also coordinates their requests.  Hints are volatile, so a start repairs all neighbours."""

    def __init__(self, host):
        super().__init__(host)
        self.cells = {}
        self.digests = {name: 0 for name, owners in RANGES.items() if self.name in owners}
        self.generation = self.ticks = self.serial = 0
        self.beats = dict.fromkeys(NODES, (0, 0))
        self.heard = dict.fromkeys(host.peers, trio.current_time())
        self.hints = {peer: {} for name in self.digests for peer in RANGES[name] if peer != self.name}
        self.repairs = {}  # peer: the id of the full repair that it needs
        self.pending = {}

    async def start(self):
        """Replay the journal, and begin a new generation."""
        for generation, cells in await self.read_journal():
            self.generation = generation
            self.merge(cells)
        self.generation += 1
        await self.persist(self.generation, ())
        self.host.observe(**self.digests)
        if self.cells:
            self.repairs = dict.fromkeys(self.hints, self.make_id())

    def make_id(self):
        """Return an id that this node has never used."""
        self.serial += 1
        return self.generation, self.serial

    def merge(self, cells):
        """Keep the (key, cell) pairs that are newer, and return them."""
        newer = [(key, cell) for key, cell in cells if cell > self.cells.get(key, ABSENT)]
        for key, cell in newer:
            self.digests[find_range(key)] += sum(cell) - sum(self.cells.get(key, ABSENT))
            self.cells[key] = cell
        return newer

    async def store(self, cells):
        """Merge (key, cell) pairs durably."""
        if newer := self.merge(cells):
            await self.persist(self.generation, newer)
            self.host.observe(**{name: self.digests[name] for name in (find_range(key) for key, _ in newer)})

    def is_member(self, peer):
        """Return True unless a peer is evicted, because its heartbeat has not risen for too long."""
        return trio.current_time() - self.heard[peer] < EVICT_AFTER

    async def tick(self):
        """Gossip with the next member, and do the periodic work."""
        self.ticks += 1
        self.beats[self.name] = self.make_heartbeat()
        if members := [peer for peer in self.heard if self.is_member(peer)]:
            self.gossip(members[(self.ticks + NODES.index(self.name)) % len(members)])
        if self.ticks % PROBE_TICKS == 0:
            self.probe_evicted()
        if self.ticks % HANDOFF_TICKS == 0:
            self.hand_off()
        self.pending = {number: each for number, each in self.pending.items() if not self.has_expired(each)}

    def make_heartbeat(self):
        """Return a heartbeat that exceeds all earlier ones."""
        return self.generation, self.ticks

    def gossip(self, peer):
        """Send all known heartbeats to a peer."""
        self.send(peer, "gossip", tuple(self.beats.values()))

    def probe_evicted(self):
        """Gossip with the evicted peers, which may have evicted this node too."""
        for peer in self.heard:
            if not self.is_member(peer):
                self.gossip(peer)

    async def on_gossip(self, _message, beats):
        """Record the heartbeats that have risen."""
        for peer, beat in zip(NODES, beats, strict=True):
            if peer != self.name and beat > self.beats[peer]:
                self.beats[peer] = beat
                self.heard[peer] = trio.current_time()

    def has_expired(self, pending):
        """Return True if a request should give up its slot."""
        return trio.current_time() - pending.began > PENDING_TIMEOUT

    async def on_request(self, message, key, cell):
        """Coordinate a write of `cell`, or a read if it is `ABSENT`."""
        if len(self.pending) >= MAX_PENDING:
            message.reply(("overloaded", None))
            return
        await self.store([(key, cell)])
        number = self.make_id()
        self.pending[number] = Pending(message, self.cells.get(key, ABSENT), trio.current_time())
        for peer in RANGES[find_range(key)]:
            if peer == self.name:
                continue
            if cell != ABSENT:
                self.add_hint(peer, key)
            if self.is_member(peer):
                self.send(peer, "exchange", number, key, cell)

    async def on_exchange(self, message, number, key, cell):
        """Store a cell, and answer with the newest one."""
        await self.store([(key, cell)])
        self.send(message.sender, "answer", number, key, self.cells.get(key, ABSENT))

    async def on_answer(self, message, number, key, cell):
        """Answer the client, because one other replica makes a quorum.  Free the slot after the last replica's answer."""
        self.remove_hint(message.sender, key, cell)
        pending = self.pending.get(number)
        if pending is None:
            return
        pending.answers += 1
        if pending.answers == 1:
            pending.message.reply(("ok", (pending.cell, cell)))
        if pending.answers == REPLICAS - 1:
            del self.pending[number]

    def add_hint(self, peer, key):
        """Remember that a peer has not acknowledged a key."""
        if key in self.hints[peer] or len(self.hints[peer]) < MAX_HINTS:
            self.hints[peer][key] = self.cells[key]
        else:
            self.handle_overflow(peer)

    def handle_overflow(self, peer):
        """Schedule a full repair in place of a hint."""
        self.repairs[peer] = self.make_id()

    def remove_hint(self, peer, key, cell):
        """Remove a hint if the peer's cell covers it."""
        if cell >= self.hints[peer].get(key, ABSENT):
            self.hints[peer].pop(key, None)

    def hand_off(self):
        """Send each neighbour its hints, or all shared cells if it needs a repair."""
        for peer, hints in self.hints.items():
            if not self.is_member(peer):
                continue
            if peer in self.repairs:
                shared = tuple((key, cell) for key, cell in self.cells.items() if peer in RANGES[find_range(key)])
                self.send(peer, "handoff", self.repairs[peer], shared)
            elif hints:
                self.send(peer, "handoff", None, tuple(hints.items()))

    async def on_handoff(self, message, repair, cells):
        """Store and acknowledge missed cells."""
        await self.store(cells)
        self.send(message.sender, "received", repair, cells)

    async def on_received(self, message, repair, cells):
        """Finish a handoff."""
        for key, cell in cells:
            self.remove_hint(message.sender, key, cell)
        if self.repairs.get(message.sender) == repair:
            self.repairs.pop(message.sender, None)


class _OverflowNotRepaired(Node):
    def handle_overflow(self, _peer):
        pass


class _EvictedNotProbed(Node):
    def probe_evicted(self):
        pass


class _HeartbeatRestarts(Node):
    def make_heartbeat(self):
        return 0, self.ticks


class _SlotsLeak(Node):
    def has_expired(self, pending):
        return not pending.answers and super().has_expired(pending)


async def _exchange(client, key, cell=ABSENT):
    """Write a cell to a quorum, or only read.  Return the cells of the quorum."""
    return await ask(client, RANGES[find_range(key)], "request", key, cell)


class GossipRing(Scenario):
    """Nine nodes with three replicas of each key.  Clients use the two phases of the ABD register."""

    hosts = make_hosts(Node, NODES)
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    liveness = (Available(within=60), Progress(), *map(Converges, RANGES))
    tolerates = 1
    survives_outages = True
    calm = 30.0
    mutants = planted(__name__, "OverflowNotRepaired", "EvictedNotProbed", "HeartbeatRestarts", "SlotsLeak")

    @operation(key=any_key, value=unique, timeout=CALL_TIMEOUT)
    async def put(self, client, key, value):
        """Write a key."""
        version, _ = max(await _exchange(client, key))
        await _exchange(client, key, (version + 1, value))

    @operation(key=any_key, timeout=CALL_TIMEOUT)
    async def get(self, client, key):
        """Read a key, and write it back if the quorum disagrees."""
        older, newer = sorted(await _exchange(client, key))
        if older != newer:
            await _exchange(client, key, newer)
        return None if newer == ABSENT else newer[1]


class OverflowNotRepaired(GossipRing):
    """A full hint queue drops new hints without scheduling a repair."""

    hosts = make_hosts(_OverflowNotRepaired, NODES)


class EvictedNotProbed(GossipRing):
    """Evicted peers get no gossip, so two sides that have evicted each other never merge."""

    hosts = make_hosts(_EvictedNotProbed, NODES)


class HeartbeatRestarts(GossipRing):
    """Heartbeats lack the generation, so a restarted node is ignored for as long as it had been up."""

    hosts = make_hosts(_HeartbeatRestarts, NODES)


class SlotsLeak(GossipRing):
    """Answering the client cancels a request's timeout, so its slot leaks if the third replica is down."""

    hosts = make_hosts(_SlotsLeak, NODES)


_schedule = partial(make_schedule, "benchmarks/systems/production/gossip_ring.py:GossipRing")
_, _NEIGHBOUR, _VICTIM = RANGES[find_range("k1")]

SCENARIO = GossipRing
TRIGGERS: dict[str, Schedule] = {
    # A node misses more keys than a neighbour has hints.
    "overflow-not-repaired": _schedule(Inject(1, Kill(target=_VICTIM)), put(2, 1800, gap=0.1, fresh_keys=True)),
    # A partition outlasts the eviction timeout.
    "evicted-not-probed": _schedule(Inject(1, Partition(target=_VICTIM, duration=45)), put(50)),
    # A node restarts after two minutes, and is evicted although it runs.
    "heartbeat-restarts": _schedule(Inject(120, Kill(target=_VICTIM, duration=1)), put(165)),
    # The first outage exhausts the slots of two replicas, and the second those of the third.
    "slots-leak": _schedule(
        Inject(1, Kill(target=_VICTIM, duration=40)),
        put(2, 300, gap=0.1),
        Inject(60, Partition(target=_NEIGHBOUR)),
        put(61, 300, gap=0.1),
    ),
}
