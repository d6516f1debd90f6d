"""A key-value store on Zab, with five planted bugs.  A failover takes about three seconds.

The server with the newest history starts an epoch, synchronizes a follower, and then broadcasts transactions.  With three servers, the leader
and any follower are a quorum.  `TRIGGERS` has a schedule for each planted bug.

    killpoint explore benchmarks/systems/protocols/zab.py:Zab
"""

import zlib
from dataclasses import dataclass, field
from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Message, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable

SERVERS = ("z1", "z2", "z3")
TICK = 0.5
VOTE_LIFETIME = 0.75
SILENCE_LIMIT = 2.0
CONNECT_TIMEOUT = 0.25
REQUEST_TIMEOUT = 1.0


class Journal:
    """A file of checksummed records."""

    def __init__(self, disk):
        self.disk = disk

    async def recover(self):
        """Return the intact records, after cutting off a torn tail and syncing the rest."""
        if not await self.disk.exists("journal"):
            await self.disk.write("journal", b"")
        await self.disk.fsync_directory()
        records, size = await self.scan()
        await self.disk.truncate("journal", size)
        await self.disk.fsync("journal")
        return records

    async def scan(self):
        """Return the intact records and their size in bytes."""
        content = await self.disk.read("journal")
        records, size = [], 0
        for line in content.split(b"\n")[:-1]:
            if line[:8] != b"%08x" % zlib.crc32(line[8:]):
                break
            records.append(msgspec.json.decode(line[8:], type=tuple))
            size += len(line) + 1
        return records, size

    async def append(self, *records, sync=True):
        """Append records in one write, and make them durable if `sync` is true."""
        if not records:
            return
        payloads = map(msgspec.json.encode, records)
        await self.disk.append("journal", b"".join(b"%08x%s\n" % (zlib.crc32(payload), payload) for payload in payloads))
        if sync:
            await self.disk.fsync("journal")


@dataclass
class Leadership:
    """The volatile state of a leader.

    `lengths` has the acknowledged length of each synchronized follower's history.  `waiting` has each request with its answer, and with
    the broadcast and the length that a follower must acknowledge first.
    """

    broadcasts: int = 0
    lengths: dict[str, int] = field(default_factory=dict)
    waiting: list[tuple[Message, int | None, int, int]] = field(default_factory=list)


class Server:
    """A replica that handles one message or tick at a time.

    A transaction is `(epoch, counter, key, value)`, and its first two fields are its zxid.  `accepted` is the last promised epoch with its
    leader, and `current` is the last epoch whose history the server adopted.
    """

    def __init__(self, host):
        self.host = host
        self.journal = Journal(host.disk)
        self.history, self.accepted, self.current = [], (0, ""), 0
        self.votes = {}

    async def run(self):
        """Recover, then serve messages and ticks."""
        for record in await self.journal.recover():
            self.apply(*record)
        self._become("looking")
        while True:
            await self.tick()
            next_tick = trio.current_time() + TICK
            while trio.current_time() < next_tick:
                message = None
                with trio.move_on_at(next_tick):
                    message = await self.host.receive()
                if message is not None:
                    await getattr(self, "on_" + message.body[0])(message, *message.body[1:])

    def apply(self, kind, *fields):
        """Apply a journal record to the state in memory."""
        if kind == "txn":
            self.history.append(fields)
        elif kind == "truncate":
            del self.history[fields[0] :]
        elif kind == "accepted":
            self.accepted = fields
        else:
            self.current = fields[0]

    async def record(self, *records, sync=True):
        """Write records to the journal and apply them."""
        await self.journal.append(*records, sync=sync)
        for record in records:
            self.apply(*record)

    async def extend(self, txns, *, sync=True):
        """Add transactions to the history."""
        await self.record(*[("txn", *txn) for txn in txns], sync=sync)

    def _become(self, role):
        self.role, self.last_contact = role, trio.current_time()
        self.leadership = Leadership() if role == "leader" else None
        self.host.observe(role=role, term=self.accepted[0])

    def _leads(self, epoch):
        return self.role == "leader" and epoch == self.accepted[0]

    def _is_serving(self):
        return self.role == "leader" and bool(self.leadership.lengths)

    def get_last_zxid(self):
        """Return the zxid of the last transaction."""
        return self.history[-1][:2] if self.history else (0, 0)

    def rank(self):
        """Return a value that is greater for a newer history."""
        return (self.current, self.get_last_zxid())

    async def tick(self):
        """Leave a silent quorum, and repeat the messages of this server's role."""
        if trio.current_time() - self.last_contact > SILENCE_LIMIT:
            self._become("looking")
        if self.role == "looking":
            await self._elect()
        if self.role == "leader":
            self._broadcast()

    async def _elect(self):
        now = trio.current_time()
        votes = [vote for received, vote in self.votes.values() if now - received < VOTE_LIFETIME]
        own = (self.rank(), self.host.name, self.accepted[0])
        if votes and own > max(votes):
            await self.record(("accepted", 1 + max(epoch for _, _, epoch in [own, *votes]), self.host.name))
            self._become("leader")
            return
        for peer in self.host.peers:
            self.host.send(peer, ("vote", self.rank(), self.accepted))

    def _broadcast(self):
        self.leadership.broadcasts += 1
        for peer in self.host.peers:
            start = self.leadership.lengths.get(peer)
            if start is None:
                self.host.send(peer, ("new_epoch", self.accepted[0]))
            else:
                self.host.send(peer, ("propose", self.current, self.leadership.broadcasts, start, tuple(self.history[start:])))

    async def on_vote(self, message, rank, accepted):
        """Note a vote.  A leader resigns if the sender's promise keeps it from ever joining this epoch."""
        self.votes[message.sender] = (trio.current_time(), (rank, message.sender, accepted[0]))
        if self.role != "leader" or accepted == self.accepted:
            return
        if accepted[0] >= self.accepted[0]:
            self._become("looking")

    async def on_new_epoch(self, message, epoch):
        """Join a newer epoch, and report the end of the history."""
        if epoch > self.accepted[0]:
            await self.promise(epoch, message.sender)
        if self.accepted == (epoch, message.sender):
            self._become("follower")
            self.host.send(message.sender, ("ack_epoch", epoch, self.rank(), self.get_last_zxid()))

    async def promise(self, epoch, leader):
        """Promise to ignore the leaders of earlier epochs."""
        await self.record(("accepted", epoch, leader))

    async def on_ack_epoch(self, message, epoch, rank, zxid):
        """Send a follower the transactions that it lacks.  Resign if the first follower has a newer history."""
        if not self._leads(epoch):
            return
        if self.current < epoch:
            if rank > self.rank():
                self._become("looking")
                return
            await self.record(("current", epoch))
        common = sum(txn[:2] <= zxid for txn in self.history)
        self.host.send(message.sender, ("new_leader", epoch, common, tuple(self.history[common:])))

    async def on_new_leader(self, message, epoch, common, txns):
        """Adopt the leader's history, once in each epoch."""
        if self.accepted != (epoch, message.sender):
            return
        if self.current < epoch:
            if common > len(self.history):
                return  # an interrupted synchronization has shortened the history since it was reported
            if common < len(self.history):
                await self.truncate(common)
            await self.adopt(epoch, txns)
        self.host.send(message.sender, ("ack", epoch, 0, len(self.history)))

    async def truncate(self, length):
        """Drop the transactions that the leader does not have."""
        await self.record(("truncate", length))

    async def adopt(self, epoch, txns):
        """Store the missing transactions.  The epoch comes last, because it raises this server's rank."""
        await self.extend(txns)
        await self.record(("current", epoch))

    async def on_propose(self, message, epoch, broadcast, start, txns):
        """Store the new transactions.  A proposal without any is a heartbeat."""
        if self.accepted != (epoch, message.sender):
            return
        if self.current < epoch:
            await self.on_new_epoch(message, epoch)
            return
        if self.role != "follower":
            self._become("follower")
        self.last_contact = trio.current_time()
        await self.extend(txns[len(self.history) - start :])
        self.host.send(message.sender, ("ack", epoch, broadcast, len(self.history)))

    async def on_ack(self, message, epoch, broadcast, length):
        """Answer the requests that now have a quorum."""
        if not self._leads(epoch):
            return
        self.last_contact = trio.current_time()
        self.leadership.lengths[message.sender] = length
        waiting = self.leadership.waiting
        while waiting:
            request, answer, needed_broadcast, needed_length = waiting[0]
            if broadcast < needed_broadcast or length < needed_length:
                break
            request.reply(answer)
            del waiting[0]

    def _answer_after_quorum(self, request, answer):
        self._broadcast()
        self.leadership.waiting.append((request, answer, self.leadership.broadcasts, len(self.history)))

    async def on_connect(self, message):
        """Report whether this server takes requests."""
        message.reply(self._is_serving())

    async def on_put(self, message, key, value):
        """Propose a write.  Values are unique, so a known value is a duplicated request."""
        if not self._is_serving():
            return
        if all(txn[3] != value for txn in self.history):
            epoch, counter = self.get_last_zxid()
            counter = counter + 1 if epoch == self.current else 1
            await self.extend([(self.current, counter, key, value)])
        self._answer_after_quorum(message, None)

    async def on_get(self, message, key):
        """Return the last value, once it is committed and a follower has confirmed the epoch."""
        if self._is_serving():
            data = dict(txn[2:] for txn in self.history)
            self._answer_after_quorum(message, data.get(key))


async def _run(kind, host):
    await kind(host).run()


def _hosts(server=Server):
    return dict.fromkeys(SERVERS, partial(_run, server))


async def _ask_leader(client, *body):
    """Send one request to a serving leader, or raise `Failed` if there is none."""
    order = client.memory.setdefault("order", list(SERVERS))
    for _ in SERVERS:
        try:
            serving = await client.request(order[0], ("connect",), timeout=CONNECT_TIMEOUT)
        except trio.TooSlowError:
            serving = False
        if serving:
            return await client.request(order[0], body, timeout=REQUEST_TIMEOUT)
        order.append(order.pop(0))
    raise Failed("no leader")


class Zab(Scenario):
    """Three servers."""

    hosts = _hosts()
    roles = ("leader", "follower")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    calm = 8.0
    mutants = planted(__name__, "EpochBeforeHistory", "EarlyNewLeaderAck", "TruncationInMemory", "LazyPromise", "RankByZxid")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        await _ask_leader(client, "put", key, value)

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        return await _ask_leader(client, "get", key)


SCENARIO = Zab


class _EpochBeforeHistory(Server):
    async def adopt(self, epoch, txns):
        await self.record(("current", epoch))
        await self.extend(txns)


class EpochBeforeHistory(Zab):
    """A follower stores the new epoch before the history of that epoch."""

    hosts = _hosts(_EpochBeforeHistory)


class _EarlyNewLeaderAck(Server):
    async def adopt(self, epoch, txns):
        await self.extend(txns, sync=False)
        await self.record(("current", epoch), sync=False)


class EarlyNewLeaderAck(Zab):
    """A follower acknowledges the new leader's history before it is durable."""

    hosts = _hosts(_EarlyNewLeaderAck)


class _TruncationInMemory(Server):
    async def truncate(self, length):
        self.apply("truncate", length)


class TruncationInMemory(Zab):
    """A follower leaves dropped transactions in its journal, so a restart restores them."""

    hosts = _hosts(_TruncationInMemory)


class _LazyPromise(Server):
    async def promise(self, epoch, leader):
        await self.record(("accepted", epoch, leader), sync=False)


class LazyPromise(Zab):
    """A follower's promise becomes durable only with the history that follows it."""

    hosts = _hosts(_LazyPromise)


class _RankByZxid(Server):
    def rank(self):
        return self.get_last_zxid()


class RankByZxid(Zab):
    """Elections compare only the last zxids, and so overlook an epoch without transactions of its own."""

    hosts = _hosts(_RankByZxid)


def _put(at, key, value):
    return Call(at, "c1", "put", {"key": key, "value": value})


def _get(at, key):
    return Call(at, "c2", "get", {"key": key})


def _trigger(*actions):
    """Return a schedule of the actions.  z3 is the first leader."""
    return Schedule("benchmarks/systems/protocols/zab.py:Zab", seed=0, actions=actions, budget="unlimited")


TRIGGERS: dict[str, Schedule] = {
    # z1 misses a write, dies while z2 synchronizes it, and then outranks z3.
    "epoch-before-history": _trigger(
        Inject(1.1, faults.Kill(target="z1", duration=1.0)),
        _put(1.2, "x", 1),
        Inject(1.8, faults.Kill(target="z3", duration=5.0)),
        Inject(2.5, faults.Kill(target="z1", duration=3.0), Boundary("z1", "disk:fsync", 2)),
        Inject(6.0, faults.Kill(target="z2", duration=6.0)),
        _get(10.0, "x"),
    ),
    # z3 commits an old proposal by synchronizing z1.  z1 loses the proposal, and forms a quorum with z2.
    "early-new-leader-ack": _trigger(
        Inject(1.1, faults.Kill(target="z2", duration=7.0)),
        Inject(1.15, faults.Partition(target="z3", duration=3.0)),
        _put(1.2, "x", 1),
        _get(6.0, "x"),
        Inject(7.0, faults.Kill(target="z3", duration=6.0)),
        Inject(7.1, faults.PowerLoss(target="z1", duration=0.5)),
        _get(11.0, "x"),
    ),
    # z3 restores a dropped proposal, takes it for the next write, and becomes the leader.
    "truncation-in-memory": _trigger(
        Inject(1.1, faults.Partition(target="z3", duration=4.0)),
        _put(1.2, "x", 1),
        Inject(6.2, faults.Kill(target="z3", duration=0.5)),
        _put(8.2, "y", 2),
        _put(8.4, "z", 3),
        Inject(9.2, faults.Kill(target="z2", duration=6.0)),
        _get(14.0, "y"),
    ),
    # z1 forgets its promise to z2, and acknowledges a write of the old leader.  Then it adopts the history of z2.
    "lazy-promise": _trigger(
        Inject(1.1, faults.Partition(target="z2", shape="inbound", duration=2.5)),
        Inject(2.8, faults.Kill(target="z1", duration=0.9)),
        Inject(3.8, faults.PowerLoss(target="z1", duration=0.05), Boundary("z1", "disk:fsync")),
        Inject(3.9, faults.Partition(target="z3", duration=0.2)),
        _put(4.2, "x", 1),
        _get(10.0, "x"),
    ),
    # z3 and z2 each keep a proposal of their own.  z3 commits the older one, and z2 then wins with the newer one.
    "rank-by-zxid": _trigger(
        Inject(1.1, faults.Partition(target="z3", duration=5.0)),
        _put(1.2, "x", 1),
        Inject(5.2, faults.Partition(target="z2", duration=6.0)),
        _put(5.3, "y", 2),
        _get(10.0, "x"),
        Inject(10.8, faults.Kill(target="z3", duration=6.0)),
        _get(15.0, "x"),
    ),
}
