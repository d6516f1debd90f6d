"""A key-value store on a log with in-sync replicas and a controller, after Kafka, with four planted bugs.

killpoint explore benchmarks/systems/production/in_sync_log.py:InSyncLog --mutant uncapped-backoff
"""

from dataclasses import dataclass
from functools import partial

import trio
from _service import CALL_TIMEOUT, TICK, Server, Store, make_hosts, submit
from _triggers import make_schedule, put

from killpoint import Inject, Scenario, Schedule, any_key, faults, operation, planted, unique
from killpoint.properties import Available, Converges, KeyValue, Linearizable, Progress
from killpoint.sim.faults import Kill, Partition, Pause

BROKERS = ("b1", "b2", "b3")
CONTROLLER = "controller"
SESSION_TIMEOUT = 30.0
MAX_LAG = 30.0
MIN_IN_SYNC = 2
DISCONNECT_AFTER = 5.0
MAX_BACKOFF = 10.0
BATCH = 500


class Controller(Server):
    """The reliable service that keeps the sessions and the in-sync set, and picks the leader from that set."""

    async def start(self):
        """Begin with all brokers in sync."""
        self.sessions = dict.fromkeys(BROKERS, (0, 0))
        self.renewed = dict.fromkeys(BROKERS, trio.current_time())  # only the live sessions
        self.version = self.epoch = 1
        self.leader, self.in_sync = BROKERS[0], BROKERS

    async def tick(self):
        """Expire sessions, and replace a leader that has none."""
        for broker, time in list(self.renewed.items()):
            if trio.current_time() - time > SESSION_TIMEOUT:
                del self.renewed[broker]
                self.version += 1
                if len(self.in_sync) > MIN_IN_SYNC:
                    self.in_sync = tuple(each for each in self.in_sync if each != broker)
        if self.leader not in self.renewed:
            self.elect()

    def elect(self):
        """Pass the leadership to the next live broker that is in sync, if there is one."""
        position = BROKERS.index(self.leader)
        for broker in BROKERS[position + 1 :] + BROKERS[:position]:
            if broker in self.in_sync and broker in self.renewed:
                self.leader = broker
                self.epoch += 1
                self.version += 1
                return

    async def on_heartbeat(self, message, session, echo):
        """Open or renew a session.  The renewal counts from the echoed time, so a broker that cannot receive expires."""
        broker = message.sender
        if session > self.sessions[broker]:
            self.sessions[broker] = session
            self.renewed[broker] = trio.current_time()
            self.version += 1
            if broker == self.leader:
                self.epoch += 1
        if session != self.sessions[broker] or broker not in self.renewed:
            self.send(broker, "expired", session)
            return
        self.renewed[broker] = max(self.renewed[broker], echo)
        view = self.epoch, self.leader, self.in_sync, tuple(self.renewed)
        self.send(broker, "metadata", session, trio.current_time(), self.version, view)

    async def on_alter(self, _message, version, in_sync):
        """Change the in-sync set, or replace a leader that has too few followers."""
        if version != self.version:
            return
        self.version += 1
        if len(in_sync) >= MIN_IN_SYNC:
            self.in_sync = in_sync
        else:
            self.elect()


@dataclass
class Follower:
    """The leader's record of another broker.  `match` is None until its first acknowledgement in this epoch."""

    heard: float
    caught_up: float
    match: int | None = None
    backoff: float = TICK
    retry_at: float = 0.0


class Broker(Server):
    """A replica.  An entry is committed when all in-sync replicas have synced it.  Reads go through the log."""

    def __init__(self, host):
        super().__init__(host)
        self.store = Store(host)
        self.log = [(0, None)]
        self.epoch = self.epoch_start = self.commit = self.version = 0
        self.session, self.echo = (host.incarnation, 1), 0.0
        self.in_sync = self.live = ()
        self.joining = ()  # the controller may already count these brokers as in sync
        self.followers = {}  # empty unless this broker leads

    async def start(self):
        """Replay the journal."""
        for epoch, index, entries in await self.read_journal():
            self.epoch = epoch
            self.log[index:] = entries
        self.host.observe(role="follower", term=self.epoch)

    async def save(self, index, entries=()):
        """Replace the log from `index` on, and persist that change with the epoch."""
        self.log[index:] = entries
        await self.persist(self.epoch, index, entries)

    async def learn_epoch(self, epoch, leader):
        """Fence off the earlier leaders, and take a role in a new epoch."""
        if epoch <= self.epoch:
            return
        self.epoch, self.epoch_start = epoch, len(self.log) - 1
        await self.save(len(self.log))
        now = trio.current_time()
        self.followers = {peer: Follower(now, now) for peer in self.host.peers} if leader == self.name else {}
        self.host.observe(role="leader" if self.followers else "follower", term=epoch)

    async def tick(self):
        """Renew the session.  As the leader, also send heartbeats and review the in-sync set."""
        self.send(CONTROLLER, "heartbeat", self.session, self.echo)
        if self.followers:
            self.replicate(len(self.log) - 1)
            self.review_in_sync()

    async def on_expired(self, _message, session):
        """Open a new session."""
        if session == self.session:
            self.session = (session[0], session[1] + 1)

    async def on_metadata(self, _message, session, time, version, view):
        """Adopt the controller's decisions."""
        if session != self.session:
            return
        self.echo = max(self.echo, time)
        if version > self.version:
            self.version, self.joining = version, ()
            epoch, leader, self.in_sync, self.live = view
            await self.learn_epoch(epoch, leader)

    def review_in_sync(self):
        """Ask the controller to add the joining followers, and to remove the lagging ones."""
        wanted = tuple(each for each in self.in_sync + self.joining if each == self.name or not self.is_lagging(self.followers[each]))
        if self.joining or wanted != self.in_sync:
            self.send(CONTROLLER, "alter", self.version, wanted)

    def is_lagging(self, follower):
        """Return True if a follower has been behind or silent for too long."""
        return trio.current_time() - follower.caught_up > MAX_LAG

    async def on_request(self, message, command):
        """Append a client's command."""
        if not self.followers:
            message.reply(("not-leader", None))
            return
        self.store.waiting[command] = message
        await self.save(len(self.log), ((self.epoch, command),))
        self.replicate(len(self.log) - 2)

    def replicate(self, previous):
        """Send the entries after `previous` to the followers, backing off from the silent ones."""
        now = trio.current_time()
        for peer, follower in self.followers.items():
            if now - follower.heard < DISCONNECT_AFTER:
                follower.backoff, follower.retry_at = TICK, now
            elif now >= follower.retry_at:
                follower.backoff = self.raise_backoff(follower.backoff)
                follower.retry_at = now + follower.backoff
            else:
                continue
            if peer in self.live or peer in self.in_sync:
                self.send_batch(peer, previous)

    def raise_backoff(self, seconds):
        """Return the next delay between attempts."""
        return min(2 * seconds, MAX_BACKOFF)

    def send_batch(self, peer, previous):
        """Send one batch of the entries after `previous`."""
        entries = tuple(self.log[previous + 1 : previous + 1 + BATCH])
        self.send(peer, "append", self.epoch, previous, self.log[previous][0], entries, self.commit)

    def has_entry(self, index, epoch):
        """Return True if the log has this entry."""
        return index < len(self.log) and self.log[index][0] == epoch

    async def on_append(self, message, epoch, previous, previous_epoch, entries, commit):
        """Store the entries that continue the log, or ask for those after the commit index."""
        if epoch < self.epoch:
            return
        await self.learn_epoch(epoch, message.sender)
        if not self.has_entry(previous, previous_epoch):
            self.send(message.sender, "behind", epoch, self.commit)
            return
        for offset, (entry_epoch, _) in enumerate(entries):
            if not self.has_entry(previous + 1 + offset, entry_epoch):
                await self.save(previous + 1 + offset, entries[offset:])
                break
        self.send(message.sender, "stored", epoch, previous + len(entries))
        self.advance(min(commit, previous + len(entries)))

    async def on_behind(self, message, epoch, commit):
        """Send a follower its next batch."""
        if self.followers and epoch == self.epoch:
            follower = self.followers[message.sender]
            follower.heard = trio.current_time()
            self.send_batch(message.sender, min(max(commit, follower.match or 0), len(self.log) - 1))

    async def on_stored(self, message, epoch, index):
        """Record a follower's progress, let it join if it has caught up, and commit."""
        if not self.followers or epoch != self.epoch:
            return
        peer = message.sender
        follower = self.followers[peer]
        follower.heard = trio.current_time()
        follower.match = max(index, follower.match or 0)
        if self.has_caught_up(follower):
            follower.caught_up = follower.heard
            if peer in self.live and peer not in self.in_sync + self.joining:
                self.joining += (peer,)
                self.review_in_sync()
        self.advance(min(self.followers[each].match or 0 for each in self.in_sync + self.joining if each != self.name))

    def has_caught_up(self, follower):
        """Return True if a follower has all entries that this leader or an earlier one may have committed."""
        return follower.match >= max(self.commit, self.epoch_start)

    def advance(self, commit):
        """Apply the entries up to `commit`."""
        if commit > self.commit:
            self.store.apply(self.log[self.commit + 1 : commit + 1])
            self.commit = commit


class _SilentFollowerKept(Broker):
    def is_lagging(self, follower):
        return follower.match is not None and super().is_lagging(follower)


class _ExpiredSessionReused(Broker):
    async def on_expired(self, _message, _session):
        pass


class _UncappedBackoff(Broker):
    def raise_backoff(self, seconds):
        return 2 * seconds


class _JoinsAfterOneBatch(Broker):
    def has_caught_up(self, follower):
        return follower.match >= self.epoch_start


class InSyncLog(Scenario):
    """Three brokers and their controller."""

    hosts = make_hosts(Broker, BROKERS)
    outsiders = make_hosts(Controller, [CONTROLLER])
    roles = ("leader", "follower")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.shapes() | faults.pauses()
    properties = (Linearizable(KeyValue()),)
    liveness = (Available(within=120), Progress(), Converges("revision"))
    survives_outages = True
    calm = 40.0
    mutants = planted(__name__, "SilentFollowerKept", "ExpiredSessionReused", "UncappedBackoff", "JoinsAfterOneBatch")

    @operation(key=any_key, value=unique, timeout=CALL_TIMEOUT)
    async def put(self, client, key, value):
        """Write a key."""
        await submit(client, "put", key, value)

    @operation(key=any_key, timeout=CALL_TIMEOUT)
    async def get(self, client, key):
        """Read a key."""
        return await submit(client, "get", key)


class SilentFollowerKept(InSyncLog):
    """A follower's lag counts only after its first acknowledgement, so one that a new leader never reaches blocks all commits."""

    hosts = make_hosts(_SilentFollowerKept, BROKERS)


class ExpiredSessionReused(InSyncLog):
    """A broker takes the expiry of its session for a passing error, and keeps renewing that session."""

    hosts = make_hosts(_ExpiredSessionReused, BROKERS)


class UncappedBackoff(InSyncLog):
    """The back-off has no cap, so a follower may be ignored for as long again as it was away."""

    hosts = make_hosts(_UncappedBackoff, BROKERS)


class JoinsAfterOneBatch(InSyncLog):
    """A follower joins the in-sync set when it reaches the leader's epoch, even if it needs more batches."""

    hosts = make_hosts(_JoinsAfterOneBatch, BROKERS)


_schedule = partial(make_schedule, "benchmarks/systems/production/in_sync_log.py:InSyncLog")

SCENARIO = InSyncLog
TRIGGERS: dict[str, Schedule] = {
    # b1 loses its followers and its leadership, but keeps its session.
    "silent-follower-kept": _schedule(put(1), Inject(2, Partition(target="b1")), keeps_fault=True),
    # A pause outlasts the session.
    "expired-session-reused": _schedule(Inject(2, Pause(target="b2", duration=40)), put(50)),
    # b2 returns soon after an attempt, and the next one is four minutes later.
    "uncapped-backoff": _schedule(Inject(2, Kill(target="b2", duration=300)), put(305)),
    # b2 is two batches behind.  The leader dies after the first batch, and b2 succeeds it.
    "joins-after-one-batch": _schedule(
        Inject(2, Partition(target="b2", duration=58)),
        put(40, 600),
        Inject(61.5, Kill(target="b1")),
        calm_at=120,
    ),
}
