"""A replicated key-value store on two-phase commit, with presumed abort and cooperative termination.

A put is a transaction on all participants, and a get asks one participant.  `TRIGGERS` has a schedule for each planted bug.

    killpoint explore benchmarks/systems/protocols/atomic_commit.py:AtomicCommit --mutant torn-tail-kept
"""

import zlib
from dataclasses import dataclass, field
from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Message, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable

COORDINATOR = "tm"
PARTICIPANTS = ("p1", "p2", "p3")
TICK = 0.1
ASK_COORDINATOR_AFTER = 0.15
ASK_PEERS_AFTER = 0.35
VOTE_TIMEOUT = 1.0


class Node:
    """A host that has a checksummed log and handles one message or tick at a time."""

    def __init__(self, host):
        self.host = host

    async def run(self):
        """Recover, then serve messages and ticks."""
        await self.recover(await self.open_log())
        next_tick = trio.current_time() + TICK
        while True:
            message = None
            with trio.move_on_at(next_tick):
                message = await self.host.receive()
            if message is None:
                self.tick()
                next_tick = trio.current_time() + TICK
            else:
                await getattr(self, "on_" + message.body[0])(message, *message.body[1:])

    async def open_log(self):
        """Return the intact records, and make them durable before anything depends on them."""
        if not await self.host.disk.exists("log"):
            await self.host.disk.write("log", b"")
        await self.host.disk.fsync_directory()
        content = await self.host.disk.read("log")
        records, size = [], 0
        for line in content.split(b"\n")[:-1]:
            if line[:8] != b"%08x" % zlib.crc32(line[8:]) or not line[8:]:
                break
            records.append(msgspec.json.decode(line[8:]))
            size += len(line) + 1
        if size < len(content):
            await self.drop_torn_tail(size)
        await self.sync_recovered_log()
        return records

    async def drop_torn_tail(self, size):
        """Cut the log after its last intact record."""
        await self.host.disk.truncate("log", size)

    async def sync_recovered_log(self):
        """Sync the records that a killed process left in the page cache."""
        await self.host.disk.fsync("log")

    async def log(self, *record, force):
        """Append a record, and sync it if `force` is true."""
        payload = msgspec.json.encode(record)
        await self.host.disk.append("log", b"%08x%s\n" % (zlib.crc32(payload), payload))
        if force:
            await self.host.disk.fsync("log")


@dataclass
class Ballot:
    """A transaction that waits for the votes of the participants in `missing`."""

    request: Message
    key: str
    value: int
    deadline: float
    missing: list[str] = field(default_factory=lambda: list(PARTICIPANTS))


class Coordinator(Node):
    """The transaction manager.  It logs only commits, and forgets the acknowledged ones when it restarts."""

    async def recover(self, records):
        """Resume unfinished commits, and start a new series of transaction ids."""
        self.begun, self.open, self.ballots = 0, set(), {}
        self.unacknowledged = {}
        for kind, txn in records:
            if kind == "commit":
                self.unacknowledged[txn] = list(PARTICIPANTS)
            else:
                self.unacknowledged.pop(txn, None)
        self.committed = set(self.unacknowledged)
        await self.host.disk.append("boots", b".")
        await self.host.disk.fsync("boots")
        await self.host.disk.fsync_directory()
        self.boot = len(await self.host.disk.read("boots"))
        self.host.observe(role="coordinator")

    def tick(self):
        """Repeat unanswered messages, and abort overdue transactions."""
        for txn, ballot in list(self.ballots.items()):
            if trio.current_time() > ballot.deadline:
                self._abort(txn)
            else:
                self._send(ballot.missing, "prepare", txn, ballot.key, ballot.value)
        for txn, missing in self.unacknowledged.items():
            self._send(missing, "outcome", txn, "commit")

    def _send(self, participants, *body):
        for participant in participants:
            self.host.send(participant, body)

    def _abort(self, txn):
        self.ballots.pop(txn).request.reply("abort")
        self._send(PARTICIPANTS, "outcome", txn, "abort")

    async def on_begin(self, message):
        """Issue a transaction id, which is valid for one put."""
        self.begun += 1
        txn = f"{self.boot}.{self.begun}"
        self.open.add(txn)
        message.reply(txn)

    async def on_put(self, message, txn, key, value):
        """Start the voting phase."""
        if txn in self.open:
            self.open.remove(txn)
            self.ballots[txn] = Ballot(message, key, value, trio.current_time() + VOTE_TIMEOUT)
            self._send(PARTICIPANTS, "prepare", txn, key, value)

    async def on_vote(self, message, txn, yes):
        """Abort on the first no, and commit on the last yes."""
        ballot = self.ballots.get(txn)
        if ballot is None or message.sender not in ballot.missing:
            return
        if not yes:
            self._abort(txn)
            return
        ballot.missing.remove(message.sender)
        if not ballot.missing:
            await self.log("commit", txn, force=True)
            del self.ballots[txn]
            self.committed.add(txn)
            self.unacknowledged[txn] = list(PARTICIPANTS)
            self._send(PARTICIPANTS, "outcome", txn, "commit")
            ballot.request.reply("commit")

    async def on_ack(self, message, txn):
        """End a transaction once every participant has committed it."""
        missing = self.unacknowledged.get(txn, [])
        if message.sender in missing:
            missing.remove(message.sender)
            if not missing:
                del self.unacknowledged[txn]
                await self.log("end", txn, force=False)

    async def on_inquire(self, message, txn):
        """Send the outcome.  An unknown transaction is presumed to have aborted."""
        if txn not in self.ballots:
            self._send([message.sender], "outcome", txn, "commit" if txn in self.committed else "abort")


class Participant(Node):
    """A replica of all keys.  A prepared transaction locks its key against reads and writes."""

    async def recover(self, records):
        """Rebuild the data, the locks and the outcomes."""
        self.data, self.prepared, self.outcomes = {}, {}, {}
        for record in records:
            self._apply(*record)
        self.host.observe(role="participant")

    def _apply(self, kind, txn, key=None, value=None):
        if kind == "prepare":
            self.prepared[txn] = (key, value, trio.current_time())
            return
        self.outcomes[txn] = kind
        if txn in self.prepared:
            key, value, _ = self.prepared.pop(txn)
            if kind == "commit":
                self.data[key] = value

    def _is_locked(self, key):
        return any(key == locked for locked, _, _ in self.prepared.values())

    async def record(self, *record, force):
        """Log a record and apply it."""
        await self.log(*record, force=force)
        self._apply(*record)

    def tick(self):
        """Ask the coordinator about transactions in doubt, and later the other participants too."""
        for txn, (_, _, since) in self.prepared.items():
            waited = trio.current_time() - since
            if waited > ASK_COORDINATOR_AFTER:
                self.host.send(COORDINATOR, ("inquire", txn))
            if waited > ASK_PEERS_AFTER:
                for peer in PARTICIPANTS:
                    if peer != self.host.name:
                        self.host.send(peer, ("inquire", txn))

    async def on_get(self, message, key):
        """Return the committed value, unless the key is locked."""
        message.reply(("locked",) if self._is_locked(key) else ("value", self.data.get(key)))

    async def on_prepare(self, message, txn, key, value):
        """Vote yes if the transaction is undecided and gets the lock."""
        if txn not in self.outcomes and not self._is_locked(key):
            await self.record("prepare", txn, key, value, force=True)
        self.host.send(message.sender, ("vote", txn, txn in self.prepared))

    async def on_outcome(self, _message, txn, outcome):
        """Apply the decision, and acknowledge a commit."""
        if txn not in self.outcomes:
            await self.decide(txn, outcome)
        if outcome == "commit":
            self.host.send(COORDINATOR, ("ack", txn))

    async def decide(self, txn, outcome):
        """Record an outcome.  A commit must be durable, because the coordinator may forget it."""
        await self.record(outcome, txn, force=outcome == "commit")

    async def on_inquire(self, message, txn):
        """Send the outcome to a peer.  A participant that has not voted aborts the transaction."""
        if txn in self.prepared:
            return
        if txn not in self.outcomes:
            await self.refuse(txn)
        self.host.send(message.sender, ("outcome", txn, self.outcomes[txn]))

    async def refuse(self, txn):
        """Promise never to vote for the transaction."""
        await self.record("abort", txn, force=True)


async def _run(kind, host):
    await kind(host).run()


def _hosts(coordinator=Coordinator, participant=Participant):
    return {COORDINATOR: partial(_run, coordinator), **dict.fromkeys(PARTICIPANTS, partial(_run, participant))}


class AtomicCommit(Scenario):
    """One coordinator and three participants."""

    hosts = _hosts()
    roles = ("coordinator", "participant")
    faults = faults.kills() | faults.power_losses() | faults.partitions()
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "RefusalInMemory", "LazyCommitRecord", "RecoveryWithoutSync", "TornTailKept", "OutcomesForgotten")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key on all participants."""
        try:
            txn = await client.request(COORDINATOR, ("begin",), timeout=0.2)
        except trio.TooSlowError:
            raise Failed("no coordinator") from None
        if await client.request(COORDINATOR, ("put", txn, key, value), timeout=VOTE_TIMEOUT + 0.2) == "abort":
            raise Failed("aborted")

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key.  Each client takes the participants in turn."""
        for _ in PARTICIPANTS:
            turn = client.memory.get("turn", 0)
            client.memory["turn"] = (turn + 1) % len(PARTICIPANTS)
            with trio.move_on_after(0.1):
                reply = await client.request(PARTICIPANTS[turn], ("get", key), timeout=1.0)
                if reply[0] == "value":
                    return reply[1]
        raise Failed("locked or unreachable")


SCENARIO = AtomicCommit


class _RefusalInMemory(Participant):
    async def refuse(self, txn):
        self.outcomes[txn] = "abort"


class RefusalInMemory(AtomicCommit):
    """A participant does not log that it aborted a transaction when a peer asked."""

    hosts = _hosts(participant=_RefusalInMemory)


class _LazyCommitRecord(Participant):
    async def decide(self, txn, outcome):
        await self.record(outcome, txn, force=False)


class LazyCommitRecord(AtomicCommit):
    """A participant acknowledges a commit before its record is durable."""

    hosts = _hosts(participant=_LazyCommitRecord)


class _RecoveryWithoutSync(Coordinator):
    async def sync_recovered_log(self):
        pass


class RecoveryWithoutSync(AtomicCommit):
    """The coordinator takes every commit record that it can read at recovery for durable."""

    hosts = _hosts(coordinator=_RecoveryWithoutSync)


class _TornTailKept(Participant):
    async def drop_torn_tail(self, size):
        pass


class TornTailKept(AtomicCommit):
    """A participant appends after a torn record, so its next recovery stops before the new records."""

    hosts = _hosts(participant=_TornTailKept)


class _OutcomesForgotten(Participant):
    async def recover(self, records):
        await super().recover(records)
        self.outcomes.clear()


class OutcomesForgotten(AtomicCommit):
    """A restarted participant forgets finished transactions, and answers a peer as if it had never voted."""

    hosts = _hosts(participant=_OutcomesForgotten)


def _trigger(*injections):
    """Return a schedule that writes once during the faults, and then reads from every participant."""
    put = Call(0.25, "c1", "put", {"key": "x", "value": 1})
    gets = [Call(at, "c2", "get", {"key": "x"}) for at in (2.0, 2.1, 2.2)]
    actions = sorted([*injections, put, *gets], key=lambda action: action.at)
    return Schedule("benchmarks/systems/protocols/atomic_commit.py:AtomicCommit", seed=0, actions=tuple(actions), budget="unlimited")


TRIGGERS: dict[str, Schedule] = {
    # p3 misses the prepare, aborts when its peers ask, restarts, and votes yes on the repeated prepare.
    "refusal-in-memory": _trigger(
        Inject(0.2, faults.Partition(target="p3", duration=0.2)),
        Inject(0.29, faults.Partition(target="tm", duration=0.65)),
        Inject(0.8, faults.Kill(target="p3", duration=0.05)),
    ),
    # The coordinator forgets the acknowledged commit, and p1 is in doubt again.
    "lazy-commit-record": _trigger(
        Inject(0.4, faults.Kill(target="tm", duration=0.05)),
        Inject(0.5, faults.PowerLoss(target="p1", duration=0.05)),
    ),
    # The coordinator announces an unsynced commit to p1 and p2, and loses it before p3 is back.
    "recovery-without-sync": _trigger(
        Inject(0.24, faults.Kill(target="tm", duration=0.05), Boundary("tm", "disk:fsync")),
        Inject(0.29, faults.Kill(target="p3", duration=0.4)),
        Inject(0.55, faults.PowerLoss(target="tm", duration=0.05)),
    ),
    # p1 tears its prepare record, commits after the repeated prepare, and restarts.
    "torn-tail-kept": _trigger(
        Inject(0.24, faults.PowerLoss(target="p1", keep="zeros", duration=0.05), Boundary("p1", "disk:fsync")),
        Inject(1.0, faults.Kill(target="p1", duration=0.05)),
    ),
    # p3 misses the commit, and only the restarted p1 answers its inquiry.
    "outcomes-forgotten": _trigger(
        Inject(0.24, faults.Kill(target="p3", duration=0.2), Boundary("p3", "deliver", 2)),
        Inject(0.29, faults.Kill(target="tm", duration=1.2)),
        Inject(0.35, faults.Kill(target="p1", duration=0.05)),
    ),
}
