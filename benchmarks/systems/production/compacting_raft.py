"""A key-value store on Raft with pre-votes, quorum checks and snapshots, after etcd, with four planted bugs.

killpoint explore benchmarks/systems/production/compacting_raft.py:CompactingRaft --mutant snapshot-merged
"""

import math
from functools import partial

import trio
from _service import CALL_TIMEOUT, JOURNAL, Server, Store, make_hosts, submit
from _triggers import make_schedule, put

from killpoint import Boundary, Call, Inject, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import Available, Converges, KeyValue, Linearizable, Progress
from killpoint.sim.faults import Kill, Partition, PowerLoss

NODES = ("n1", "n2", "n3")
QUORUM = 2
ELECTION_TIMEOUT = 5.0
SNAPSHOT_TIMEOUT = 15.0
COMPACT_AFTER = 1000
NOOP = ("", 0, "get", "", None)


class Member(Server):
    """A Raft member.  `log[0]` stands for the snapshot's last entry, whose index is `base`.  Reads go through the log."""

    def __init__(self, host):
        super().__init__(host)
        self.store = Store(host)
        self.rank = NODES.index(self.name)
        self.term, self.vote = 0, None
        self.log = [(0, NOOP)]
        self.base = self.commit = 0
        self.role = None
        self.deadline = 0.0
        self.leader_seen = -math.inf
        self.match, self.heard, self.snapshot_sent = {}, {}, {}

    @property
    def last(self):
        """The index of the last entry."""
        return self.base + len(self.log) - 1

    def has_entry(self, index, term):
        """Return True if the log has this entry."""
        return self.base <= index <= self.last and self.log[index - self.base][0] == term

    async def start(self):
        """Replay the journal.  The first member of a new cluster campaigns at once."""
        for term, vote, index, entries, snapshot in await self.read_journal():
            self.term, self.vote = term, vote
            if snapshot:
                self.base = self.commit = index
                self.store.restore(*snapshot)
            self.log[index - self.base :] = entries
        self.become("follower")
        if self.term == 0 and self.rank == 0:
            self.deadline = -math.inf

    async def save(self, index, entries=()):
        """Replace the log from `index` on, and persist that change with the term and the vote."""
        self.log[index - self.base :] = entries
        await self.persist(self.term, self.vote, index, entries, None)

    def become(self, role):
        """Take a role, and restart the election timer.  The timeouts are staggered to avoid split votes."""
        if role != self.role:
            self.host.observe(role=role, term=self.term)
        self.role = role
        self.deadline = trio.current_time() + ELECTION_TIMEOUT + 2 * self.rank

    def broadcast(self, *body):
        """Send a message to the other members."""
        for peer in self.host.peers:
            self.send(peer, *body)

    async def learn_term(self, term):
        """Step down if `term` is new.  Return True unless it is outdated."""
        if term > self.term:
            self.term, self.vote = term, None
            self.become("follower")
            await self.save(self.last + 1)
        return term == self.term

    async def tick(self):
        """Send heartbeats, or start a pre-vote."""
        if self.role != "leader":
            if trio.current_time() >= self.deadline:
                self.become("pre-candidate")
                self.broadcast("poll", self.term, (self.log[-1][0], self.last))
        elif self.has_quorum():
            self.broadcast("append", self.term, self.last, self.log[-1][0], (), self.commit)
        else:
            self.become("follower")

    def has_quorum(self):
        """Return True if a quorum has answered recently."""
        return 1 + sum(trio.current_time() - time < ELECTION_TIMEOUT for time in self.heard.values()) >= QUORUM

    async def on_poll(self, message, term, position):
        """Grant a pre-vote, unless a leader is alive."""
        if self.role == "leader" or trio.current_time() - self.leader_seen < ELECTION_TIMEOUT - 1:
            return
        await self.learn_term(term)
        if position >= (self.log[-1][0], self.last):
            self.send(message.sender, "support", self.term)

    async def on_support(self, _message, term):
        """Start an election, because one other member makes a quorum."""
        if self.role == "pre-candidate" and term >= self.term:
            self.term, self.vote = term + 1, self.name
            await self.save(self.last + 1)
            self.become("candidate")
            self.broadcast("campaign", self.term, (self.log[-1][0], self.last))

    async def on_campaign(self, message, term, position):
        """Vote once per term, for a log that is up to date."""
        if await self.learn_term(term) and self.vote is None and position >= (self.log[-1][0], self.last):
            self.vote = message.sender
            await self.save(self.last + 1)
            self.become("follower")
            self.send(message.sender, "vote", term)

    async def on_vote(self, _message, term):
        """Take over."""
        if self.role == "candidate" and term == self.term:
            self.become("leader")
            self.match = dict.fromkeys(self.host.peers, 0)
            self.heard = dict.fromkeys(self.host.peers, trio.current_time())
            self.snapshot_sent = {}
            await self.propose(NOOP)

    async def on_request(self, message, command):
        """Propose a client's command."""
        if self.role != "leader":
            message.reply(("not-leader", None))
            return
        self.store.waiting[command] = message
        await self.propose(command)

    async def propose(self, command):
        """Replicate a command while it is written here."""
        entries = ((self.term, command),)
        self.broadcast("append", self.term, self.last, self.log[-1][0], entries, self.commit)
        await self.save(self.last + 1, entries)

    async def follow(self, term):
        """Follow the leader of `term` and return True, unless the term is outdated."""
        if not await self.learn_term(term):
            return False
        self.become("follower")
        self.leader_seen = trio.current_time()
        return True

    async def on_append(self, message, term, previous, previous_term, entries, commit):
        """Store the entries that continue the log, or ask for those after the commit index."""
        if not await self.follow(term) or not self.has_entry(previous, previous_term):
            self.send(message.sender, "behind", self.term, self.commit)
            return
        for offset, (entry_term, _) in enumerate(entries):
            if not self.has_entry(previous + 1 + offset, entry_term):
                await self.save(previous + 1 + offset, entries[offset:])
                break
        self.send(message.sender, "stored", term, previous + len(entries))
        await self.advance(min(commit, previous + len(entries)))

    async def on_stored(self, message, term, index):
        """Commit an entry of this term that a follower has stored too."""
        if self.role != "leader" or term != self.term:
            return
        self.heard[message.sender] = trio.current_time()
        self.match[message.sender] = max(index, self.match[message.sender])
        self.snapshot_sent.pop(message.sender, None)
        if self.has_entry(index, term):
            await self.advance(index)

    async def on_behind(self, message, term, commit):
        """Send a follower the missing entries, or a snapshot if they are compacted."""
        if not await self.learn_term(term) or self.role != "leader":
            return
        peer = message.sender
        self.heard[peer] = trio.current_time()
        previous = min(max(commit, self.match[peer]), self.last)
        if previous >= self.base:
            (previous_term, _), *entries = self.log[previous - self.base :]
            self.send(peer, "append", term, previous, previous_term, tuple(entries), self.commit)
        elif not self.is_sending_snapshot(peer):
            self.snapshot_sent[peer] = trio.current_time()
            self.send(peer, "snapshot", term, self.commit, self.log[self.commit - self.base][0], self.store.take_snapshot())

    def is_sending_snapshot(self, peer):
        """Return True if a snapshot may still be on its way to a follower."""
        return trio.current_time() - self.snapshot_sent.get(peer, -math.inf) < SNAPSHOT_TIMEOUT

    async def on_snapshot(self, message, term, index, last_term, snapshot):
        """Install a snapshot, unless the log covers it."""
        if not await self.follow(term):
            return
        if index > self.commit and not self.has_entry(index, last_term):
            self.base = self.commit = index
            self.log = [(last_term, NOOP)]
            self.install(*snapshot)
            await self.compact()
        self.send(message.sender, "stored", term, index)

    def install(self, data, sequences, revision):
        """Take the leader's state."""
        self.store.restore(data, sequences, revision)

    async def advance(self, commit):
        """Apply the entries up to `commit`, and compact a long log."""
        if commit <= self.commit:
            return
        self.store.apply(self.log[self.commit + 1 - self.base : commit + 1 - self.base])
        self.commit = commit
        if commit - self.base >= COMPACT_AFTER:
            await self.compact()

    async def compact(self):
        """Replace the journal with a snapshot and the uncommitted entries."""
        del self.log[: self.commit - self.base]
        self.base = self.commit
        await self.host.disk.write("next", b"")
        await self.host.disk.truncate("next", 0)
        await self.persist(self.term, self.vote, self.base, self.log, self.store.take_snapshot(), path="next")
        await self.switch_journal()

    async def switch_journal(self):
        """Put the new journal in place durably."""
        await self.host.disk.rename("next", JOURNAL)
        await self.host.disk.fsync_directory()


class _NoQuorumCheck(Member):
    def has_quorum(self):
        return True


class _SnapshotSentOnce(Member):
    def is_sending_snapshot(self, peer):
        return peer in self.snapshot_sent


class _SnapshotMerged(Member):
    def install(self, data, sequences, revision):
        super().install(self.store.data | dict(data), sequences, revision)


class _UnsyncedCompaction(Member):
    async def switch_journal(self):
        await self.host.disk.rename("next", JOURNAL)


class CompactingRaft(Scenario):
    """Three members of a key-value store."""

    hosts = make_hosts(Member, NODES)
    roles = ("leader", "follower")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.shapes() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    liveness = (Available(within=60), Progress(), Converges("revision"))
    survives_outages = True
    calm = 40.0
    mutants = planted(__name__, "NoQuorumCheck", "SnapshotSentOnce", "SnapshotMerged", "UnsyncedCompaction")

    @operation(key=any_key, value=unique, timeout=CALL_TIMEOUT)
    async def put(self, client, key, value):
        """Write a key."""
        await submit(client, "put", key, value)

    @operation(key=any_key, timeout=CALL_TIMEOUT)
    async def get(self, client, key):
        """Read a key."""
        return await submit(client, "get", key)

    @operation(key=any_key, timeout=CALL_TIMEOUT, weight=0.3)
    async def delete(self, client, key):
        """Remove a key."""
        await submit(client, "delete", key)


class NoQuorumCheck(CompactingRaft):
    """A leader that hears no follower stays in office, and its heartbeats prevent an election."""

    hosts = make_hosts(_NoQuorumCheck, NODES)


class SnapshotSentOnce(CompactingRaft):
    """A snapshot transfer has no timeout, so an interrupted one is never repeated."""

    hosts = make_hosts(_SnapshotSentOnce, NODES)


class SnapshotMerged(CompactingRaft):
    """A snapshot is loaded over the old data, so the keys that were deleted meanwhile remain."""

    hosts = make_hosts(_SnapshotMerged, NODES)


class UnsyncedCompaction(CompactingRaft):
    """The rename of a compacted journal is not synced, so a power loss discards all later entries."""

    hosts = make_hosts(_UnsyncedCompaction, NODES)


_schedule = partial(make_schedule, "benchmarks/systems/production/compacting_raft.py:CompactingRaft")

SCENARIO = CompactingRaft
TRIGGERS: dict[str, Schedule] = {
    # The leader can send, but not receive.
    "no-quorum-check": _schedule(
        put(1),
        Inject(2, Partition(target="n1", shape="inbound")),
        keeps_fault=True,
    ),
    # n2 misses a compaction, and dies while it installs the snapshot.
    "snapshot-sent-once": _schedule(
        Inject(1, Partition(target="n2", duration=30)),
        put(2, 1050),
        Inject(30, Kill(target="n2", duration=1), Boundary("n2", "disk", 1)),
        calm_at=40,
    ),
    # n2 misses a deletion and a compaction, and later leads.
    "snapshot-merged": _schedule(
        put(1, key="k2"),
        Inject(3, Partition(target="n2", duration=30)),
        Call(4, "c1", "delete", {"key": "k2"}),
        put(5, 1050),
        Inject(40, Kill(target="n1")),
        calm_at=60,
    ),
    # All members compact, and then lose power.
    "unsynced-compaction": _schedule(
        put(1, 1050),
        Inject(25, PowerLoss(target="all", duration=1)),
        budget="unlimited",
    ),
}
