"""A key-value store on Raft over asyncio TCP streams, with five planted bugs.

killpoint explore benchmarks/systems/protocols/raft_tcp.py:Raft --mutant vote-by-length
"""

import asyncio
import contextlib
from functools import partial

import msgspec

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.faults import Kill, Partition

NODES = ("n1", "n2", "n3")
QUORUM = 2
PORT = 7000
HEARTBEAT = 0.1
BATCH = 32
JOURNAL = "journal"


def _encode(value):
    return msgspec.json.encode(value) + b"\n"


class Connection:
    """A client of one server that exchanges JSON lines, one call at a time."""

    def __init__(self, server, timeout):
        self.server = server
        self.timeout = timeout
        self.reader = None
        self.writer = None

    async def call(self, request):
        """Return the reply.  After an error, return None and reconnect at the next call."""
        try:
            async with asyncio.timeout(self.timeout):
                if self.writer is None:
                    self.reader, self.writer = await asyncio.open_connection(self.server, PORT)
                self.writer.write(_encode(request))
                return msgspec.json.decode(await self.reader.readuntil(b"\n"))
        except OSError, asyncio.IncompleteReadError:
            self.close()
            return None

    def close(self):
        """Drop the connection, if there is one."""
        if self.writer is not None:
            self.writer.transport.abort()
            self.writer = None


class Server:
    """A Raft server with ReadIndex reads.  `term`, `vote` and `log` are durable, and `lock` guards them.

    An entry is (term, command).  A command is (request id, key, value), or None for a leader's no-op.
    """

    def __init__(self, host):
        self.host = host
        self.term = 0
        self.vote = None
        self.log = []
        self.role = "follower"
        self.deadline = 0.0
        self.voters = set()
        self.next = {}
        self.barrier = 0  # the length of the log when this leader took over, including its no-op
        self.reads = 0
        self.confirmed = {}  # peer: the number of reads that had arrived before its latest confirmation
        self.commit = 0
        self.data = {}
        self.executed = set()
        self.lock = asyncio.Condition()
        self.wakeups = {peer: asyncio.Event() for peer in host.peers}

    async def run(self):
        """Recover, then serve connections, peers and the timer."""
        await self.recover()
        self.become("follower")
        self.reset_timer()
        async with await asyncio.start_server(self.serve, self.host.name, PORT):
            await asyncio.gather(self.tick(), *map(self.contact, self.host.peers))

    async def recover(self):
        """Replay the journal, remove its torn tail, and sync the rest."""
        disk = self.host.disk
        if not await disk.exists(JOURNAL):
            await disk.write(JOURNAL, b"")
        *lines, _ = (await disk.read(JOURNAL)).split(b"\n")
        size = 0
        for line in lines:
            try:
                record = msgspec.json.decode(line)
            except msgspec.DecodeError:
                break
            self.replay(*record)
            size += len(line) + 1
        await disk.truncate(JOURNAL, size)
        await disk.fsync(JOURNAL)
        await disk.fsync_directory()

    def replay(self, term, vote, start, entries):
        """Apply one record of the journal."""
        self.term = term
        self.vote = vote
        if entries:
            self.log[start:] = entries

    async def save(self, start=0, entries=()):
        """Store the term and the vote.  If there are `entries`, they replace the log from `start` on."""
        await self.host.disk.append(JOURNAL, _encode((self.term, self.vote, start, entries)))
        await self.host.disk.fsync(JOURNAL)
        if entries:
            self.log[start:] = entries

    def become(self, role):
        """Take a role and publish it."""
        self.role = role
        self.host.observe(role=role, term=self.term)

    def reset_timer(self):
        """Restart the election timer.  The timeouts are staggered to avoid split votes."""
        self.deadline = asyncio.get_running_loop().time() + 0.3 + 0.13 * NODES.index(self.host.name)

    def wake_peers(self):
        """Make each peer's task send its next request."""
        for wakeup in self.wakeups.values():
            wakeup.set()

    def term_at(self, length):
        """Return the term of the last of the first `length` entries."""
        return self.log[length - 1][0] if length else 0

    async def update_term(self, term):
        """Step down if `term` is newer."""
        if term <= self.term:
            return
        if self.role == "leader":
            self.reset_timer()
        self.term = term
        self.vote = None
        self.become("follower")
        await self.save()
        self.lock.notify_all()

    async def tick(self):
        """Send heartbeats as the leader, and otherwise start an election after each timeout."""
        loop = asyncio.get_running_loop()
        while True:
            async with self.lock:
                if self.role != "leader" and loop.time() >= self.deadline:
                    self.term += 1
                    self.vote = self.host.name
                    self.voters = {self.host.name}
                    self.become("candidate")
                    self.reset_timer()
                    await self.save()
                if self.role != "follower":
                    self.wake_peers()
            remaining = HEARTBEAT if self.role == "leader" else self.deadline - loop.time()
            await asyncio.sleep(min(HEARTBEAT, max(remaining, 0.001)))

    async def contact(self, peer):
        """Send vote requests and entries to one peer, and handle its replies."""
        connection = Connection(peer, timeout=0.15)
        while True:
            await self.wakeups[peer].wait()
            self.wakeups[peer].clear()
            async with self.lock:
                term, role, reads = self.term, self.role, self.reads
                if role == "leader":
                    start = self.next[peer]
                    request = ("append", term, start, self.term_at(start), self.log[start : start + BATCH], self.commit)
                elif role == "candidate":
                    request = ("vote", term, self.host.name, self.term_at(len(self.log)), len(self.log))
                else:
                    continue
            reply = await connection.call(request)
            if reply is None:
                continue
            async with self.lock:
                await self.update_term(reply[0])
                if (self.term, self.role) != (term, role):
                    continue
                if role == "leader":
                    self.confirmed[peer] = reads
                    self.record_progress(peer, *reply[1:])
                elif reply[1]:
                    await self.count_vote(peer)

    async def count_vote(self, peer):
        """Take over once a quorum has voted."""
        self.voters.add(peer)
        if len(self.voters) < QUORUM:
            return
        self.become("leader")
        self.next = dict.fromkeys(self.host.peers, len(self.log))
        self.confirmed = dict.fromkeys(self.host.peers, 0)
        await self.open_term()
        self.barrier = len(self.log)
        self.wake_peers()

    async def open_term(self):
        """Append a no-op, which commits the entries of earlier terms."""
        await self.save(len(self.log), [(self.term, None)])

    def record_progress(self, peer, success, length):
        """Handle the reply to an append.  The quorum is the leader and this peer."""
        self.next[peer] = length
        if success and self.may_commit(length):
            self.apply(length)
        if not success or length < len(self.log):
            self.wakeups[peer].set()
        self.lock.notify_all()

    def may_commit(self, length):
        """Return True if a quorum of copies commits the first `length` entries."""
        return self.term_at(length) == self.term

    def apply(self, length):
        """Execute the first `length` entries, and each request at most once."""
        for _, command in self.log[self.commit : length]:
            if command is not None and command[0] not in self.executed:
                request, key, value = command
                self.executed.add(request)
                self.data[key] = value
        self.commit = max(self.commit, length)

    async def serve(self, reader, writer):
        """Answer the requests of one connection."""
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                kind, *arguments = msgspec.json.decode(await reader.readuntil(b"\n"))
                async with self.lock:
                    reply = await getattr(self, f"on_{kind}")(*arguments)
                writer.write(_encode(reply))

    async def on_vote(self, term, candidate, last_term, length):
        """Return the term, and whether the vote is granted."""
        await self.update_term(term)
        if term < self.term or self.vote not in (None, candidate) or not self.is_up_to_date(last_term, length):
            return self.term, False
        self.vote = candidate
        await self.save()
        self.reset_timer()
        return self.term, True

    def is_up_to_date(self, last_term, length):
        """Return True if a candidate's log is at least as recent as this one."""
        return (last_term, length) >= (self.term_at(len(self.log)), len(self.log))

    async def on_append(self, term, start, previous_term, entries, commit):
        """Return the term, whether the entries were stored, and the position of the next entry to send."""
        await self.update_term(term)
        if term < self.term:
            return self.term, False, 0
        self.become("follower")
        self.reset_timer()
        if start > len(self.log) or self.term_at(start) != previous_term:
            return self.term, False, start - 1
        for offset, entry in enumerate(entries):
            index = start + offset
            if index == len(self.log) or self.log[index][0] != entry[0]:
                await self.save(index, entries[offset:])
                break
        end = start + len(entries)
        self.apply(min(commit, end))
        return self.term, True, end

    async def on_put(self, request, key, value):
        """Replicate a write.  Return whether it is known to be committed, and None."""
        if self.role != "leader":
            return False, None
        term = self.term
        await self.save(len(self.log), [(term, (request, key, value))])
        self.wake_peers()
        await self.lock.wait_for(lambda: self.term != term or request in self.executed)
        return request in self.executed, None

    async def on_get(self, key):
        """Confirm the leadership with a peer.  Return whether that succeeded, and the value."""
        if self.role != "leader":
            return False, None
        term = self.term
        self.reads += 1
        number = self.reads
        self.wake_peers()
        await self.lock.wait_for(lambda: self.term != term or self.may_read(number))
        return self.term == term, self.data.get(key)

    def may_read(self, number):
        """Return True if the state is current, and a peer has confirmed the leader since read `number` arrived."""
        return self.commit >= self.barrier and max(self.confirmed.values()) >= number


class _VoteByLength(Server):
    def is_up_to_date(self, last_term, length):
        return last_term > self.term_at(len(self.log)) or length >= len(self.log)


class _EarlyRead(Server):
    def may_read(self, number):
        return max(self.confirmed.values()) >= number


class _CommitsOldTerm(Server):
    async def open_term(self):
        pass

    def may_commit(self, _length):
        return True


class _ForgottenVote(Server):
    def replay(self, term, _vote, start, entries):
        super().replay(term, None, start, entries)


class _RevivedSuffix(Server):
    def replay(self, term, vote, start, entries):
        super().replay(term, vote, start, entries + self.log[start + len(entries) :])


async def _serve(server, host):
    await server(host).run()


def _hosts(server):
    return dict.fromkeys(NODES, partial(_serve, server))


async def _submit(client, *request):
    """Try each server once, starting with the last known leader.  Return whether one succeeded, and its result."""
    for _ in NODES:
        leader = client.memory.get("leader", 0)
        with contextlib.closing(Connection(NODES[leader], timeout=0.25)) as connection:
            reply = await connection.call(request)
        if reply is not None and reply[0]:
            return reply
        client.memory["leader"] = (leader + 1) % len(NODES)
    return False, None


class Raft(Scenario):
    """Three servers of a key-value store."""

    loop = "asyncio"
    hosts = _hosts(Server)
    roles = ("leader", "follower", "candidate")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "VoteByLength", "EarlyRead", "CommitsOldTerm", "ForgottenVote", "RevivedSuffix")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        client.memory["writes"] = number = client.memory.get("writes", 0) + 1
        success, _ = await _submit(client, "put", f"{client.name}-{number}", key, value)
        if not success:
            raise Unknown("no leader answered")

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        success, value = await _submit(client, "get", key)
        if not success:
            raise Failed("no leader answered")
        return value


class VoteByLength(Raft):
    """A long enough log gets the vote, even if its last term is older."""

    hosts = _hosts(_VoteByLength)


class EarlyRead(Raft):
    """A new leader serves reads before it has committed an entry of its own term."""

    hosts = _hosts(_EarlyRead)


class CommitsOldTerm(Raft):
    """A leader commits entries of earlier terms by counting their copies, without a no-op (figure 8 of the Raft paper)."""

    hosts = _hosts(_CommitsOldTerm)


class ForgottenVote(Raft):
    """Recovery restores the term but not the vote."""

    hosts = _hosts(_ForgottenVote)


class RevivedSuffix(Raft):
    """Recovery overwrites conflicting entries but keeps those after them, which had been truncated."""

    hosts = _hosts(_RevivedSuffix)


def _put(at, client, value, key="x"):
    return Call(at, client, "put", {"key": key, "value": value})


def _get(at, client="c3"):
    return Call(at, client, "get", {"key": "x"})


def _isolate(at, host, seconds):
    return Inject(at, Partition(target=host, duration=seconds))


def _kill(at, host, seconds=0.0):
    return Inject(at, Kill(target=host, duration=seconds))


def _schedule(*actions):
    return Schedule("raft_tcp.py:Raft", seed=0, actions=actions, budget="unlimited")


# Three writes that only the isolated first leader stores.
_UNREPLICATED = (_put(0.46, "c1", 1, "y"), _put(0.46, "c2", 2, "y"), _put(0.46, "c3", 3, "y"))

SCENARIO = Raft
TRIGGERS: dict[str, Schedule] = {
    # n1 has the longer log, and returns when n2 dies.
    "vote-by-length": _schedule(
        _isolate(0.45, "n1", 1.55), *_UNREPLICATED, _get(0.9, "c2"), _put(1.3, "c2", 4), _kill(1.95, "n2"), _get(3.5)
    ),
    # n2 takes over before it learns of the commit.  n3 lags, so it confirms the leader while it rejects the no-op.
    "early-read": _schedule(_kill(0.45, "n3", 0.04), _put(0.46, "c1", 1), _put(0.47, "c1", 2), _kill(0.48, "n1"), _get(0.902)),
    # n1 copies its entry of term 1 to n3 in a later term.  n2 then overwrites it with an entry of term 2.
    "commits-old-term": _schedule(
        _isolate(0.45, "n1", 0.55),
        _put(0.46, "c1", 1),
        _isolate(0.9, "n2", 1.6),
        _put(0.91, "c2", 2, "y"),
        _get(2.0),
        _kill(2.45, "n1"),
        _get(4.0),
    ),
    # n2 votes for n1 and, after a restart, for n3.  Both lead term 1, and n1 misses the write that n3 commits.
    "forgotten-vote": _schedule(
        _isolate(0.1, "n3", 0.44),
        _isolate(0.3045, "n1", 1.2),
        _kill(0.32, "n2", 0.01),
        _get(0.6, "c2"),
        _put(1.0, "c2", 2),
        _kill(1.45, "n3"),
        _get(3.0),
    ),
    # After a restart, the log of n1 ends in term 1 again.  n1 then votes for n3, which lacks the write.
    "revived-suffix": _schedule(
        _isolate(0.45, "n1", 0.85),
        *_UNREPLICATED,
        _kill(1.9, "n3", 0.2),
        _put(2.0, "c2", 4),
        _kill(2.05, "n2"),
        _kill(2.05, "n1", 0.01),
        _get(4.0),
    ),
}
