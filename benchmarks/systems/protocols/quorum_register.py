"""Multi-writer ABD registers on five hosts without a leader, with five planted bugs.

killpoint explore benchmarks/systems/protocols/quorum_register.py:QuorumRegister --mutant volatile-repair
"""

import math
from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.faults import Kill, Partition, Pause, PowerLoss

NODES = ("n1", "n2", "n3", "n4", "n5")
QUORUM = 3
RETRANSMIT = 0.1
ATTEMPTS = 2
JOURNAL = "journal"
UNWRITTEN = ((0, "", 0), None)


class NoQuorumError(Exception):
    """Too few replicas answered in time."""


class Node:
    """A replica of all registers, and a coordinator for clients.  `epoch` and `registers` are durable.

    A version is (stamp, value), and a stamp is (counter, coordinator, epoch).  The epoch counts the coordinator's starts.
    """

    def __init__(self, host):
        self.host = host
        self.epoch = 0
        self.registers = {}
        self.issued = {}  # key: the highest counter that this process has issued
        self.rounds = 0
        self.inboxes = {}
        self.lock = trio.Lock()

    async def run(self):
        """Recover, then handle each message in its own task."""
        await self.recover()
        async with trio.open_nursery() as nursery:
            while True:
                message = await self.host.receive()
                kind, *arguments = message.body
                if kind == "answer":
                    self.route_answer(message.sender, *arguments)
                else:
                    nursery.start_soon(getattr(self, f"on_{kind}"), message, *arguments)

    async def recover(self):
        """Replay the journal up to its torn tail, and start a new epoch."""
        disk = self.host.disk
        if not await disk.exists(JOURNAL):
            await disk.write(JOURNAL, b"")
        *lines, _ = (await disk.read(JOURNAL)).split(b"\n")
        size = 0
        for line in lines:
            try:
                self.epoch, key, version = msgspec.json.decode(line)
            except msgspec.DecodeError:
                break
            if version is not None:
                self.registers[key] = (tuple(version[0]), version[1])
            size += len(line) + 1
        await self.remove_tail(size)
        self.epoch += 1
        await self.save(None, None)
        await disk.fsync_directory()

    async def remove_tail(self, size):
        """Cut the journal after its last whole record."""
        await self.host.disk.truncate(JOURNAL, size)

    async def save(self, key, version):
        """Add a durable record to the journal."""
        await self.host.disk.append(JOURNAL, msgspec.json.encode((self.epoch, key, version)) + b"\n")
        await self.host.disk.fsync(JOURNAL)

    async def query(self, key):
        """Return this replica's version."""
        return self.registers.get(key, UNWRITTEN)

    async def store(self, key, version):
        """Keep a version if it is newer than this replica's."""
        async with self.lock:
            if version[0] > self.registers.get(key, UNWRITTEN)[0]:
                await self.save(key, version)
                self.registers[key] = version

    async def repair(self, key, version):
        """Keep a version that a reader is about to return."""
        await self.store(key, version)

    async def on_ask(self, message, round_id, action, arguments):
        """Run `query`, `store` or `repair` for a coordinator."""
        result = await getattr(self, action)(*arguments)
        self.host.send(message.sender, ("answer", round_id, result))

    def route_answer(self, sender, round_id, result):
        """Pass an answer to its round, unless the round has ended."""
        if round_id in self.inboxes:
            self.inboxes[round_id].send_nowait((sender, result))

    def new_round(self):
        """Return an id that no earlier round of this host had."""
        self.rounds += 1
        return self.epoch, self.rounds

    async def gather(self, action, *arguments):
        """Run an action on all replicas, and return the results of a quorum, the local one first."""
        round_id = self.new_round()
        self.inboxes[round_id], inbox = trio.open_memory_channel(math.inf)
        results = {}
        try:
            for _ in range(ATTEMPTS):
                for peer in self.host.peers:
                    if peer not in results:
                        self.host.send(peer, ("ask", round_id, action, arguments))
                if not results:
                    results[self.host.name] = await getattr(self, action)(*arguments)
                with trio.move_on_after(RETRANSMIT):
                    while len(results) < QUORUM:
                        sender, result = await inbox.receive()
                        results[sender] = result
                    return list(results.values())
            raise NoQuorumError
        finally:
            del self.inboxes[round_id]

    async def on_client(self, message, function, *arguments):
        """Run `stamp`, `write` or `read`, and reply with whether it succeeded and its result."""
        try:
            message.reply((True, await getattr(self, function)(*arguments)))
        except NoQuorumError:
            message.reply((False, None))

    async def stamp(self, key):
        """Return a unique stamp above those of all completed writes."""
        versions = await self.gather("query", key)
        highest = max(stamp[0] for stamp, _ in versions)
        self.issued[key] = max(highest, self.issued.get(key, 0)) + 1
        return self.issued[key], self.host.name, self.epoch

    async def write(self, key, version):
        """Store a version on a quorum.  The client supplies the stamp, so a duplicated request is harmless."""
        await self.gather("store", key, version)

    async def read(self, key):
        """Return the newest value, once a quorum has it."""
        versions = await self.gather("query", key)
        newest = max(versions, key=lambda version: version[0])
        if not self.is_settled(newest[0], [stamp for stamp, _ in versions]):
            await self.gather("repair", key, newest)
        return newest[1]

    def is_settled(self, newest, stamps):
        """Return True if the answers show that a quorum has the stamp `newest`."""
        return stamps.count(newest) >= QUORUM


class _MajorityOfAnswers(Node):
    def is_settled(self, newest, stamps):
        return stamps.count(newest) > len(stamps) // 2


class _VolatileRepair(Node):
    async def repair(self, key, version):
        async with self.lock:
            if version[0] > self.registers.get(key, UNWRITTEN)[0]:
                self.registers[key] = version


class _ReusedStamp(Node):
    async def stamp(self, key):
        counter, name, _ = await super().stamp(key)
        return counter, name, 0


class _ReusedRound(Node):
    def new_round(self):
        return super().new_round()[1]

    def route_answer(self, sender, round_id, result):
        # A stale acknowledgement has no version.  Reading it as an unwritten register keeps the bug from ending in a crash.
        super().route_answer(sender, round_id, result or UNWRITTEN)


class _TornTailKept(Node):
    async def remove_tail(self, size):
        pass


async def _serve(node, host):
    await node(host).run()


def _hosts(node):
    return dict.fromkeys(NODES, partial(_serve, node))


async def _call(client, node, *request):
    """Return whether the request succeeded, and its result."""
    try:
        return await client.request(node, ("client", *request), timeout=0.3)
    except trio.TooSlowError:
        return False, None


async def _call_any(client, *request):
    """Try three coordinators, starting with the client's nearest.  Return the one that succeeded, and its result."""
    nearest = 2 * (int(client.name.removeprefix("c")) - 1)
    for offset in range(3):
        node = NODES[(nearest + offset) % len(NODES)]
        success, result = await _call(client, node, *request)
        if success:
            return node, result
    raise Failed("no coordinator reached a quorum")


class QuorumRegister(Scenario):
    """Five replicas.  The clients c1, c2 and c3 are nearest to n1, n3 and n5."""

    hosts = _hosts(Node)
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "MajorityOfAnswers", "VolatileRepair", "ReusedStamp", "ReusedRound", "TornTailKept")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        node, stamp = await _call_any(client, "stamp", key)
        success, _ = await _call(client, node, "write", key, (stamp, value))
        if not success:
            raise Unknown("the write reached no quorum in time")

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        _, value = await _call_any(client, "read", key)
        return value


class MajorityOfAnswers(QuorumRegister):
    """A read skips the repair if most of the answers agree, which is less than a quorum."""

    hosts = _hosts(_MajorityOfAnswers)


class VolatileRepair(QuorumRegister):
    """A read repair updates the memory but not the journal."""

    hosts = _hosts(_VolatileRepair)


class ReusedStamp(QuorumRegister):
    """Stamps lack the epoch, so a restarted coordinator can give two values the same stamp."""

    hosts = _hosts(_ReusedStamp)


class ReusedRound(QuorumRegister):
    """Round ids lack the epoch, so a restarted coordinator counts answers to its previous process."""

    hosts = _hosts(_ReusedRound)


class TornTailKept(QuorumRegister):
    """Recovery appends after a torn record, so the next recovery stops there and drops the later records."""

    hosts = _hosts(_TornTailKept)


def _put(at, value, key="x"):
    return Call(at, "c1", "put", {"key": key, "value": value})


def _get(at, client, key="x"):
    return Call(at, client, "get", {"key": key})


def _cut_pair(at, first, seconds):
    """Cut off `first` and the host after it."""
    return Inject(at, Partition(target=first, shape="halves", duration=seconds))


def _schedule(*actions):
    return Schedule("quorum_register.py:QuorumRegister", seed=0, actions=actions, budget="unlimited")


# The cut falls between the two phases, so only n1 and n2 store the value.
_PARTIAL_WRITE = (_put(0.1, 1), _cut_pair(0.1045, "n1", 0.3))

SCENARIO = QuorumRegister
TRIGGERS: dict[str, Schedule] = {
    # n1, n2 and n3 return the value without repairing n3.  The next quorum is n3, n4 and n5.
    "majority-of-answers": _schedule(
        *_PARTIAL_WRITE,
        _cut_pair(0.5, "n4", 0.2),
        _get(0.55, "c1"),
        _cut_pair(0.8, "n1", 0.5),
        _get(0.9, "c3"),
    ),
    # The same, but n3 is repaired and then restarts.
    "volatile-repair": _schedule(
        *_PARTIAL_WRITE,
        _cut_pair(0.5, "n4", 0.2),
        _get(0.55, "c1"),
        Inject(0.75, Kill(target="n3", duration=0.01)),
        _cut_pair(0.8, "n1", 0.5),
        _get(0.9, "c3"),
    ),
    # n1 loses its copy, and gives the next value the stamp that n2 has.  Reads then depend on the coordinator.
    "reused-stamp": _schedule(
        Inject(0.09, PowerLoss(target="n1", duration=0.01), Boundary("n1", "disk:fsync", 1)),
        *_PARTIAL_WRITE,
        Inject(0.45, Pause(target="n2", duration=0.2)),
        _put(0.5, 2),
        _get(0.7, "c3"),
        Inject(0.8, Kill(target="n1")),
        _get(0.9, "c1"),
        _get(1.5, "c3"),
    ),
    # n5 answers a query for x after n1 has restarted, and n1 takes that for the value of y.
    "reused-round": _schedule(
        Call(0.1, "c2", "put", {"key": "x", "value": 1}),
        Inject(0.2, Pause(target="n5", duration=0.3005)),
        _get(0.25, "c1"),
        Inject(0.3, Kill(target="n1", duration=0.01)),
        _get(0.499, "c1", "y"),
    ),
    # n3 tears a record, stores the next write after it, and drops that write at its next start.
    "torn-tail-kept": _schedule(
        Inject(0.09, PowerLoss(target="n3", keep="zeros", duration=0.01), Boundary("n3", "disk:fsync", 1)),
        _put(0.1, 1, "y"),
        _cut_pair(0.5, "n4", 0.2),
        _put(0.55, 2),
        Inject(0.75, Kill(target="n3", duration=0.01)),
        _cut_pair(0.8, "n1", 0.5),
        _get(0.9, "c3"),
    ),
}
