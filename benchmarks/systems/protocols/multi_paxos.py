"""A key-value store on Multi-Paxos over messages, with five planted bugs.

killpoint explore benchmarks/systems/protocols/multi_paxos.py:MultiPaxos --mutant own-value-wins
"""

from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.faults import Kill, Partition, Pause, PowerLoss

NODES = ("n1", "n2", "n3")
QUORUM = 2
HEARTBEAT = 0.1
JOURNAL = "journal"
NOOP = ("", "noop", "", None)


class Replica:
    """An acceptor, proposer and learner.  Only `promised` and `accepted` are durable.

    A command is (request id, function, key, value).  Reads go through the log.
    """

    def __init__(self, host):
        self.host = host
        self.rank = NODES.index(host.name)
        self.promised = 0
        self.accepted = {}  # slot: (ballot, command)
        self.role = "follower"
        self.ballot = 0  # the highest ballot seen, which is the host's own unless it is a follower
        self.deadline = 0.0
        self.promises = {}
        self.proposals = {}  # slot: (command, the hosts that accepted it)
        self.chosen = []
        self.data = {}
        self.executed = set()
        self.waiting = {}

    async def run(self):
        """Recover, then handle messages and timeouts one at a time."""
        await self.recover()
        self.become("follower")
        while True:
            with trio.move_on_at(self.deadline) as scope:
                message = await self.host.receive()
            if not scope.cancelled_caught:
                kind, *arguments = message.body
                await getattr(self, f"on_{kind}")(message, *arguments)
            elif self.role == "leader":
                self.send_heartbeat()
            else:
                await self.campaign()

    async def recover(self):
        """Replay the journal, and remove its torn tail."""
        disk = self.host.disk
        if not await disk.exists(JOURNAL):
            await disk.write(JOURNAL, b"")
        *lines, _ = (await disk.read(JOURNAL)).split(b"\n")
        size = 0
        for line in lines:
            try:
                self.promised, slot, command = msgspec.json.decode(line)
            except msgspec.DecodeError:
                break
            if slot is not None:
                self.accepted[slot] = (self.promised, tuple(command))
            size += len(line) + 1
        self.ballot = self.promised
        await disk.truncate(JOURNAL, size)
        await self.sync_recovered()

    async def sync_recovered(self):
        """Sync the journal, because the previous process may have died before it did."""
        await self.host.disk.fsync(JOURNAL)
        await self.host.disk.fsync_directory()

    async def append(self, *record):
        """Add a record to the journal, without syncing it."""
        await self.host.disk.append(JOURNAL, msgspec.json.encode(record) + b"\n")

    async def promise(self, ballot):
        """Promise durably to reject lower ballots."""
        self.promised = ballot
        await self.append(ballot, None, None)
        await self.host.disk.fsync(JOURNAL)

    async def accept(self, ballot, slot, command):
        """Accept a command durably, unless the proposal is a retransmission."""
        if self.accepted.get(slot) == (ballot, command):
            return
        self.promised = ballot
        self.accepted[slot] = (ballot, command)
        await self.append(ballot, slot, command)
        await self.host.disk.fsync(JOURNAL)

    def become(self, role):
        """Take a role and restart the timer.  The timeouts are staggered to avoid duelling proposers."""
        self.role = role
        self.deadline = trio.current_time() + 0.3 + 0.1 * self.rank
        self.host.observe(role=role, term=self.ballot)

    def broadcast(self, *body):
        """Send a message to the other replicas."""
        for peer in self.host.peers:
            self.host.send(peer, body)

    def admit(self, message, ballot):
        """Follow the sender and return True, or reject its outdated ballot."""
        if ballot < self.ballot:
            self.host.send(message.sender, ("reject", self.ballot))
            return False
        self.ballot = ballot
        self.become("follower")
        return True

    def accepted_from(self, first):
        """Return (slot, ballot, command) for the accepted slots from `first` on."""
        return tuple((slot, *entry) for slot, entry in self.accepted.items() if slot >= first)

    async def campaign(self):
        """Start phase 1 for all slots that are not known to be chosen."""
        self.ballot = (self.ballot // len(NODES) + 1) * len(NODES) + self.rank
        self.become("candidate")
        await self.promise(self.ballot)
        self.promises = {self.host.name: self.accepted_from(len(self.chosen))}
        self.broadcast("prepare", self.ballot, len(self.chosen))

    async def on_prepare(self, message, ballot, first):
        """Promise, and report the accepted commands."""
        if not self.admit(message, ballot):
            return
        if ballot > self.promised:
            await self.promise(ballot)
        self.host.send(message.sender, ("promise", ballot, self.accepted_from(first)))

    async def on_promise(self, message, ballot, entries):
        """Take over once a quorum has promised, and finish the open slots."""
        if self.role != "candidate" or ballot != self.ballot:
            return
        self.promises[message.sender] = entries
        if len(self.promises) < QUORUM:
            return
        self.become("leader")
        self.proposals = {}
        self.send_heartbeat()
        commands = self.merge_promises()
        for slot in range(len(self.chosen), max(commands, default=-1) + 1):
            await self.propose(commands.get(slot, NOOP))

    def merge_promises(self):
        """Return the command with the highest ballot for each slot."""
        entries = [entry for promise in self.promises.values() for entry in promise]
        entries.sort(key=lambda entry: entry[1])
        return {slot: command for slot, _, command in entries}

    async def on_reject(self, _message, ballot):
        """Step down for a higher ballot."""
        if ballot > self.ballot:
            self.ballot = ballot
            self.become("follower")

    async def on_request(self, message, command):
        """Propose a client's command."""
        if self.role != "leader":
            message.reply(("not-leader", None))
            return
        self.waiting[command[0]] = message
        await self.propose(command)

    async def propose(self, command):
        """Start phase 2 for the next free slot."""
        slot = len(self.chosen) + len(self.proposals)
        self.broadcast("accept", self.ballot, slot, command)
        await self.accept(self.ballot, slot, command)
        self.proposals[slot] = (command, {self.host.name})

    async def on_accept(self, message, ballot, slot, command):
        """Accept and acknowledge a proposal."""
        if self.admit(message, ballot):
            await self.accept(ballot, slot, command)
            self.host.send(message.sender, ("accepted", ballot, slot))

    async def on_accepted(self, message, ballot, slot):
        """Count an acknowledgement, and execute the chosen commands in order."""
        if self.role != "leader" or ballot != self.ballot or slot not in self.proposals:
            return
        self.proposals[slot][1].add(message.sender)
        while self.proposals:
            command, acceptors = self.proposals[len(self.chosen)]
            if len(acceptors) < QUORUM:
                break
            del self.proposals[len(self.chosen)]
            self.execute(command)

    def send_heartbeat(self):
        """Announce the number of chosen slots, and retransmit the open proposals."""
        self.broadcast("heartbeat", self.ballot, len(self.chosen))
        for slot, (command, _) in self.proposals.items():
            self.broadcast("accept", self.ballot, slot, command)
        self.deadline = trio.current_time() + HEARTBEAT

    async def on_heartbeat(self, message, ballot, count):
        """Execute the chosen commands that are known here, and fetch the others."""
        if not self.admit(message, ballot):
            return
        while len(self.chosen) < count:
            slot = len(self.chosen)
            if not self.has_proposal(slot, ballot):
                self.host.send(message.sender, ("fetch", slot))
                return
            self.execute(self.accepted[slot][1])

    def has_proposal(self, slot, ballot):
        """Return True if the command accepted for `slot` is the one that the leader of `ballot` proposed."""
        return slot in self.accepted and self.accepted[slot][0] == ballot

    async def on_fetch(self, message, first):
        """Send the chosen commands from slot `first` on."""
        self.host.send(message.sender, ("learn", first, tuple(self.chosen[first:])))

    async def on_learn(self, _message, first, commands):
        """Execute the fetched commands that are new."""
        if self.role != "follower" or first > len(self.chosen):
            return
        for command in commands[len(self.chosen) - first :]:
            self.execute(command)

    def execute(self, command):
        """Apply the next chosen command at most once, and answer its client."""
        self.chosen.append(command)
        request, function, key, value = command
        if function == "put" and request not in self.executed:
            self.executed.add(request)
            self.data[key] = value
        if request in self.waiting:
            self.waiting.pop(request).reply(("ok", self.data.get(key)))


class _OwnValueWins(Replica):
    def merge_promises(self):
        own = {slot: command for slot, _, command in self.promises[self.host.name]}
        return super().merge_promises() | own


class _LearnsAnyBallot(Replica):
    def has_proposal(self, slot, _ballot):
        return slot in self.accepted


class _UnsyncedPromise(Replica):
    async def promise(self, ballot):
        self.promised = ballot
        await self.append(ballot, None, None)


class _UnsyncedDirectory(Replica):
    async def sync_recovered(self):
        await self.host.disk.fsync(JOURNAL)


class _UnsyncedRecovery(Replica):
    async def sync_recovered(self):
        await self.host.disk.fsync_directory()


async def _serve(replica, host):
    await replica(host).run()


def _hosts(replica):
    return dict.fromkeys(NODES, partial(_serve, replica))


async def _submit(client, function, key, value=None):
    """Try each replica once, starting with the last known leader."""
    memory = client.memory
    memory["calls"] = memory.get("calls", 0) + 1
    command = (f"{client.name}-{memory['calls']}", function, key, value)
    for _ in NODES:
        leader = memory.get("leader", 0)
        with trio.move_on_after(0.25):
            status, result = await client.request(NODES[leader], ("request", command), timeout=1.0)
            if status == "ok":
                return result
        memory["leader"] = (leader + 1) % len(NODES)
    if function == "get":
        raise Failed("no leader answered")
    raise Unknown("no leader answered")


class MultiPaxos(Scenario):
    """Three replicas of a key-value store."""

    hosts = _hosts(Replica)
    roles = ("leader", "follower", "candidate")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "OwnValueWins", "LearnsAnyBallot", "UnsyncedPromise", "UnsyncedDirectory", "UnsyncedRecovery")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        await _submit(client, "put", key, value)

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        return await _submit(client, "get", key)


class OwnValueWins(MultiPaxos):
    """A new leader uses the promises only for slots that are empty in its own log."""

    hosts = _hosts(_OwnValueWins)


class LearnsAnyBallot(MultiPaxos):
    """A follower executes its command for a chosen slot, even if an earlier leader proposed it."""

    hosts = _hosts(_LearnsAnyBallot)


class UnsyncedPromise(MultiPaxos):
    """A promise is written but not synced."""

    hosts = _hosts(_UnsyncedPromise)


class UnsyncedDirectory(MultiPaxos):
    """The journal's name is never synced."""

    hosts = _hosts(_UnsyncedDirectory)


class UnsyncedRecovery(MultiPaxos):
    """Recovery takes all readable records for durable, so a retransmission is acknowledged from the page cache."""

    hosts = _hosts(_UnsyncedRecovery)


def _put(at, client, value, key="x"):
    return Call(at, client, "put", {"key": key, "value": value})


def _get(at, client="c3"):
    return Call(at, client, "get", {"key": "x"})


def _isolate(at, host, seconds):
    return Inject(at, Partition(target=host, duration=seconds))


def _schedule(*actions):
    return Schedule("multi_paxos.py:MultiPaxos", seed=0, actions=actions, budget="unlimited")


SCENARIO = MultiPaxos
TRIGGERS: dict[str, Schedule] = {
    # n1 and n2 fill the same slots differently.  n1 returns when n2 dies.
    "own-value-wins": _schedule(
        _isolate(0.45, "n1", 1.55),
        _put(0.46, "c1", 1, "y"),
        _get(0.9, "c2"),
        _put(1.3, "c2", 2),
        Inject(1.95, Kill(target="n2")),
        _get(3.0),
    ),
    # The same, but n1 hears a heartbeat before n2 dies.
    "learns-any-ballot": _schedule(
        _isolate(0.45, "n1", 1.55),
        _put(0.46, "c1", 1, "y"),
        _get(0.9, "c2"),
        _put(1.3, "c2", 2),
        Inject(2.5, Kill(target="n2")),
        _get(3.5),
    ),
    # n3 forgets its promise to n2, and lets n1 choose a slot that n2 believes to be free.
    "unsynced-promise": _schedule(
        _isolate(0.45, "n1", 0.42),
        Inject(0.85, Pause(target="n2", duration=0.3)),
        Inject(0.85, PowerLoss(target="n3", duration=0.01)),
        _put(0.88, "c1", 1),
        Inject(0.95, Kill(target="n1")),
        _get(2.0),
    ),
    # Only n1 and n2 have the write, and n2 loses its journal.
    "unsynced-directory": _schedule(
        _isolate(0.45, "n3", 0.1),
        _put(0.46, "c1", 1),
        Inject(0.49, PowerLoss(target="n2", duration=0.01)),
        Inject(0.49, Kill(target="n1")),
        _get(2.0),
    ),
    # n2 dies before its fsync, acknowledges the retransmission, and then loses the record.
    "unsynced-recovery": _schedule(
        _isolate(0.45, "n3", 0.15),
        Inject(0.45, Kill(target="n2", duration=0.01), Boundary("n2", "disk:fsync", 1)),
        _put(0.46, "c1", 1),
        Inject(0.55, PowerLoss(target="n2", duration=0.01)),
        Inject(0.55, Kill(target="n1")),
        _get(2.0),
    ),
}
