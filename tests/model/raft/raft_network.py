"""A cluster of bare Raft cores on an in-memory network.  It runs thousands of seeded schedules in seconds.

Each host's effects are performed in the order that `RaftNode` uses: persist, observe, send, apply.  A crash may occur between any two of
them.  Killpoint's Raft properties check the observations online.
"""

from random import Random

from msgspec.structs import replace

from killpoint.model.raft import Config, HardState, MembershipError, Raft, Role, Saved, Snapshot
from killpoint.model.raft.membership import apply_member_change
from killpoint.model.raft.storage import decode_value, encode_value
from killpoint.properties.history import Observe
from killpoint.properties.raft import ElectionSafety, LeaderCompleteness, LogMatching, StateMachineSafety


class Violation(Exception):
    """A property failed; the verdict is the argument."""


class Storage:
    """One host's durable state."""

    def __init__(self):
        self.hard_state = HardState()
        self.entries = []
        self.snapshot = None

    def save(self, persist):
        if persist.hard_state is not None:
            self.hard_state = persist.hard_state
        if persist.snapshot is not None:
            self.snapshot = persist.snapshot
            self.entries = list(persist.entries)
        elif persist.first:
            self.entries[persist.first - 1 - (self.snapshot.index if self.snapshot else 0) :] = persist.entries

    @property
    def saved(self):
        return Saved(self.hard_state, tuple(self.entries), self.snapshot)


class Network:
    """A cluster of `n` hosts.  `step` performs one random action.  Each schedule draws its own fault rates (swarm testing).

    With `snapshots`, hosts compact their logs after a few entries.  `spares` is the number of extra hosts; if there are any, hosts are
    added and removed at random.  The state machine is a list of commands, which a snapshot must restore.
    """

    def __init__(self, seed, n=3, core=Raft, storage=Storage, snapshots=False, spares=None):
        self.random = Random(seed)
        self.spares = [f"n{n + i + 1}" for i in range(spares or 0)]
        self.names = [f"n{i + 1}" for i in range(n)] + self.spares
        self.core = core
        self.config = Config(
            append_batch=self.random.choice((1, 2, 64)),
            election_timeout=self.random.choice(((0.15, 0.3), (0.15, 0.155))),
            pre_vote=self.random.random() < 0.7,
            check_quorum=self.random.random() < 0.7,
        )
        self.crashes, self.restarts, self.cuts = (self.random.choice((0, 0.005, 0.02, 0.06)) for _ in range(3))
        self.losses, self.repeats, self.reorders = (self.random.choice((0, 0.05, 0.2, 0.4)) for _ in range(3))
        self.busy = self.random.choice((0.02, 0.1, 0.2))
        self.coups = self.random.choice((0, 0, 0.5, 0.8))  # how often a new leader is partitioned before its first message
        self.haste = self.random.choice((0.01, 0.03, 0.15))  # how often a timer expires while messages are in flight
        if snapshots:
            every, chunk = self.random.choice((1, 3, 8)), self.random.choice((10, 60, 65_536))
            self.config = replace(self.config, snapshot_every=every, snapshot_chunk=chunk)
        self.changes = 0 if spares is None else self.random.choice((0.01, 0.05, 0.2))
        self.changed = 0
        self.installed = 0
        self.states = {}
        self.known_states = {0: ()}
        self.now = 0.0
        self.events = 0
        self.monitors = [p.start() for p in (ElectionSafety(), LogMatching(), LeaderCompleteness(), StateMachineSafety())]
        self.disks = {name: storage() for name in self.names}
        self.incarnations = dict.fromkeys(self.names, 0)
        self.rafts = {}
        self.told = {}
        self.messages = []
        self.cut = set()
        self.proposed = 0
        self.reads = {}
        self.answered = 0
        self.commit = 0
        for name in self.names:
            self.start(name)

    def start(self, name):
        self.incarnations[name] += 1
        self.told[name] = (None, None)
        peers = None if name in self.spares else [other for other in self.names if other != name and other not in self.spares]
        saved = self.disks[name].saved
        self.rafts[name] = raft = self.core(name, peers, Random(self.random.random()), self.now, saved, self.config)
        self.states[name] = (0, ())
        if saved.snapshot is None:
            self.tell(name, log=(1, raft.log.terms_and_hashes(1)))
        else:
            self.tell_snapshot(name, saved.snapshot, raft.log.terms_and_hashes(saved.snapshot.index + 1))
            self.restore(name, saved.snapshot)
        self.tell_state(name)

    def tell_snapshot(self, name, snapshot, behind):
        self.tell(name, snapshot=(snapshot.index, snapshot.term, snapshot.chain), log=(snapshot.index + 1, behind))

    def restore(self, name, snapshot):
        self.reach(name, snapshot.index, decode_value(snapshot.data))
        self.tell(name, applied=(snapshot.index, snapshot.chain))

    def reach(self, name, index, state):
        """Assert that all hosts have the same state at an index, whether they reached it by commands or by a snapshot."""
        self.states[name] = (index, state)
        if self.known_states.setdefault(index, state) != state:
            raise Violation(f"{name} has another state than others after index {index}")

    def compact(self, name):
        """Take a snapshot if it is time."""
        raft, (index, state) = self.rafts[name], self.states[name]
        taken = raft.snapshot.index if raft.snapshot else 0
        if self.config.snapshot_every and not raft.is_installing and index >= taken + self.config.snapshot_every:
            members = tuple(sorted(raft.membership.members_at(index)))
            raft.compact(Snapshot(index, raft.log.term(index), raft.log.chain_hash(index), members, (), encode_value(state)))

    def tell(self, name, **values):
        self.events += 1
        event = Observe(self.events, self.now, name, self.incarnations[name], values)
        for monitor in self.monitors:
            if (verdict := monitor.feed(event)) is not None:
                raise Violation(verdict)

    def tell_state(self, name):
        raft = self.rafts[name]
        state = (str(raft.role), raft.term)
        if state != self.told[name]:
            self.told[name] = state
            if state[0] == "leader" and self.random.random() < self.coups:
                self.cut = {(a, b) for a in self.names for b in self.names if (a == name) != (b == name)}
            self.tell(name, role=state[0], term=state[1])

    def perform(self, name, crash=0.0):
        """Perform a host's effects; with this probability it crashes between two of their steps."""
        while True:
            self.compact(name)
            effects = self.rafts[name].take_effects()
            if effects is None:
                break
            crash_at = self.random.randrange(3) if self.random.random() < crash else None
            if crash_at == 0:
                return self.start(name)
            if effects.persist is not None:
                self.disks[name].save(effects.persist)
                self.tell_state(name)
                if effects.persist.snapshot is not None:
                    self.tell_snapshot(name, effects.persist.snapshot, effects.persist.summary)
                elif effects.persist.first:
                    self.tell(name, log=(effects.persist.first, effects.persist.summary))
            if crash_at == 1:
                return self.start(name)
            if effects.committed:
                last = effects.committed[-1]
                self.commit = max(self.commit, last.index)
                self.tell(name, commit=last.index)
            self.messages += [(name, to, message) for to, message in effects.messages if (name, to) not in self.cut]
            if crash_at == 2:
                return self.start(name)
            if effects.install is not None:
                self.installed += 1
                self.restore(name, effects.install)
            if effects.committed:
                applied, state = self.states[name]
                if [committed.index for committed in effects.committed] != list(range(applied + 1, last.index + 1)):
                    raise Violation(f"{name} applied {effects.committed} after index {applied}")
                self.reach(name, last.index, (*state, *(encode_value(committed.entry) for committed in effects.committed)))
                self.tell(name, applied=(last.index, last.chain))
            for read in effects.reads:
                asked = self.reads.pop((name, self.incarnations[name], read.request))
                self.answered += 1
                if read.index < asked:
                    raise Violation(f"a read that began when {asked} was committed was answered at {read.index}")
        self.tell_state(name)
        return None

    def deliver(self, index, keep=False):
        sender, to, message = self.messages[index] if keep else self.messages.pop(index)
        self.rafts[to].receive(self.now, sender, message)
        return to

    def tick(self):
        """Fire the next timer."""
        name = min(self.names, key=lambda name: self.rafts[name].deadline)
        self.now = max(self.now, self.rafts[name].deadline)
        self.rafts[name].tick(self.now)
        return name

    def leaders(self):
        return [name for name in self.names if self.rafts[name].role is Role.LEADER]

    def propose(self, name):
        self.proposed += 1
        self.rafts[name].propose(self.now, self.proposed)

    def read(self, name):
        """Start a read, which must see everything that any host has committed so far."""
        self.proposed += 1
        if self.rafts[name].read(self.now, self.proposed):
            self.reads[name, self.incarnations[name], self.proposed] = self.commit

    def step(self):
        """Perform one random action."""
        random = self.random
        self.now += random.random() * 0.004
        if random.random() < self.restarts:
            self.start(random.choice(self.names))
        if random.random() < self.cuts:
            self.cut = set() if self.cut and random.random() < 0.7 else self.some_cut()
            self.messages = [sent for sent in self.messages if sent[:2] not in self.cut]
        if self.changes and random.random() < self.changes and (leaders := self.leaders()):
            self.change(random.choice(leaders))
        if random.random() < self.busy and (leaders := self.leaders()):
            name = random.choice(leaders)
            if random.random() < 0.3:
                self.read(name)
            else:
                self.propose(name)
            if random.random() < 0.7:  # else the next step's effects join the same batch
                self.perform(name, self.crashes)
        elif self.messages and random.random() > self.haste:
            index = random.randrange(len(self.messages)) if random.random() < self.reorders else 0
            if random.random() < self.losses:
                self.messages.pop(index)
            else:
                self.perform(self.deliver(index, keep=random.random() < self.repeats), self.crashes)
        else:
            self.perform(self.tick(), self.crashes)

    def change(self, name):
        """Add or remove a random host.  A host is added only after it has caught up."""
        raft, other = self.rafts[name], self.random.choice(self.names)
        try:
            members = apply_member_change(raft.members, *((None, other) if other in raft.members else (other, None)))
        except MembershipError:
            return
        if other not in raft.members and not raft.has_caught_up(other):
            raft.start_joining(self.now, other)
        elif raft.change_members(self.now, members) is not None:
            self.changed += 1

    def some_cut(self):
        """Partition one or more hosts from the rest."""
        group = self.random.sample(self.names, self.random.randint(1, len(self.names) - 1)) if len(self.names) > 1 else []
        return {(a, b) for a in self.names for b in self.names if (a in group) != (b in group)}

    def calm(self, seconds=3.0):
        """Run without faults: deliver messages in order, and fire timers when they are due."""
        self.cut, self.coups = set(), 0
        end = self.now + seconds
        while self.now < end:
            while self.messages:
                self.perform(self.deliver(0))
            self.perform(self.tick())
