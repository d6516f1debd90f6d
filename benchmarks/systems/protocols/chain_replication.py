"""A key-value store on chain replication, with an external configuration service.

Reads and writes enter at the head, which answers once the tail has stored them.  The service removes silent nodes.  A node that returns
copies the tail's log and becomes the new tail.  `TRIGGERS` has a schedule for each planted bug.

    killpoint explore benchmarks/systems/protocols/chain_replication.py:ChainReplication
"""

import zlib
from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable

NODES = ("n1", "n2", "n3")
SERVICE = "config"
HEARTBEAT = 0.1
FAILURE_TIMEOUT = 0.35


class Configuration(msgspec.Struct, frozen=True):
    """The members of an epoch, head first.  Entries must also reach the `joiner`, which is not a member yet."""

    epoch: int = 0
    chain: tuple[str, ...] = ()
    joiner: str | None = None

    def neighbour(self, name, offset):
        """Return the node `offset` places after `name`, or None."""
        route = (*self.chain, self.joiner)
        if name in route and 0 <= route.index(name) + offset < len(route):
            return route[route.index(name) + offset]
        return None


class Service:
    """The configuration service.  It never fails."""

    def __init__(self, host):
        self.host = host
        self.config = Configuration(1, NODES)
        self.heard = dict.fromkeys(NODES, trio.current_time())

    async def run(self):
        """Answer each heartbeat with the current configuration."""
        while True:
            message = await self.host.receive()
            incarnation, copied_in = message.body
            self.heard[message.sender] = trio.current_time()
            chain, joiner = self.reconfigure(message.sender, copied_in)
            if (chain, joiner) != (self.config.chain, self.config.joiner):
                self.config = Configuration(self.config.epoch + 1, chain, joiner)
            self.host.send(message.sender, ("config", incarnation, self.config))

    def is_alive(self, node):
        """Return True if the node sent a heartbeat recently."""
        return trio.current_time() - self.heard[node] < FAILURE_TIMEOUT

    def reconfigure(self, sender, copied_in):
        """Return the chain and the joiner after a heartbeat.  Without a live member, wait for one: only members have all the data."""
        chain = tuple(filter(self.is_alive, self.config.chain))
        joiner = self.config.joiner
        if not chain:
            return self.config.chain, joiner
        if sender == joiner and self.has_copied(copied_in):
            return (*chain, joiner), None
        if joiner is not None and self.is_alive(joiner):
            return chain, joiner
        return chain, None if sender in chain else sender

    def has_copied(self, copied_in):
        """Return True if the joiner copied the log in the current epoch."""
        return copied_in == self.config.epoch


def _encode(records):
    payloads = map(msgspec.json.encode, records)
    return b"".join(b"%08x%s\n" % (zlib.crc32(payload), payload) for payload in payloads)


class Node:
    """A node of the chain.  Its log is a prefix of its predecessor's log.

    The first record of the file is the epoch in which the log was copied.  The other records are the entries.
    """

    def __init__(self, host):
        self.host = host
        self.config = Configuration()
        self.copied_in, self.log = 0, ()
        self.successor_length = None
        self._reset_state()

    def _reset_state(self):
        self.committed, self.data, self.done, self.waiting = 0, {}, set(), {}

    async def run(self):
        """Recover, then serve messages and send heartbeats."""
        await self._recover()
        next_beat = trio.current_time()
        while True:
            message = None
            with trio.move_on_at(next_beat):
                message = await self.host.receive()
            if message is None:
                self._beat()
                next_beat = trio.current_time() + HEARTBEAT
            else:
                await getattr(self, "on_" + message.body[0])(message, *message.body[1:])

    async def _recover(self):
        if not await self.host.disk.exists("log"):
            await self.replace_log(0, ())
        records, size = [], 0
        for line in (await self.host.disk.read("log")).split(b"\n")[:-1]:
            if line[:8] != b"%08x" % zlib.crc32(line[8:]) or not line[8:]:
                break
            records.append(msgspec.json.decode(line[8:]))
            size += len(line) + 1
        await self.host.disk.truncate("log", size)
        await self.host.disk.fsync("log")
        await self.host.disk.fsync_directory()
        self.copied_in, self.log = records[0], tuple(map(tuple, records[1:]))

    async def replace_log(self, epoch, log):
        """Replace the file atomically."""
        await self.host.disk.write("log.new", b"")
        await self.host.disk.truncate("log.new", 0)
        await self.host.disk.append("log.new", _encode((epoch, *log)))
        await self.host.disk.fsync("log.new")
        await self.host.disk.rename("log.new", "log")
        await self.sync_rename()
        self.copied_in, self.log = epoch, log

    async def sync_rename(self):
        """Make the name of the new file durable."""
        await self.host.disk.fsync_directory()

    @property
    def _is_head(self):
        return self.config.chain[:1] == (self.host.name,)

    @property
    def _needs_copy(self):
        return self.config.joiner == self.host.name and self.copied_in != self.config.epoch

    def _send(self, offset, kind, *body):
        neighbour = self.config.neighbour(self.host.name, offset)
        if neighbour is not None:
            self.host.send(neighbour, (kind, self.config.epoch, *body))

    def _beat(self):
        self.host.send(SERVICE, (self.host.incarnation, self.copied_in))
        if self._needs_copy:
            self._send(-1, "fetch")
        elif self.committed < len(self.log):
            self.forward()

    async def on_config(self, _message, incarnation, config):
        """Enter a newer epoch.  A reply to an earlier incarnation could name an epoch that this node has already left."""
        if incarnation != self.host.incarnation or config.epoch <= self.config.epoch:
            return
        self.config, self.successor_length = config, None
        if self._is_head:
            role = "head"
        elif self.host.name not in config.chain:
            role = "joiner"
        elif self.host.name == config.chain[-1]:
            role = "tail"
        else:
            role = "middle"
        self.host.observe(role=role, term=config.epoch)
        if not self._is_head:
            self.waiting.clear()

    async def on_request(self, message, entry):
        """Append a client's read or write at the head."""
        if not self._is_head:
            message.reply(("refused",))
            return
        self.waiting[entry[0]] = message
        await self.extend((entry,))

    async def extend(self, entries):
        """Store entries durably, and then pass them on."""
        await self.host.disk.append("log", _encode(entries))
        await self.host.disk.fsync("log")
        self.log += entries
        self.forward()

    def forward(self):
        """Send the entries that the successor lacks.  The last node commits them instead."""
        if self.config.neighbour(self.host.name, 1) is not None:
            start = self.committed if self.successor_length is None else self.successor_length
            self._send(1, "entries", start, self.log[start:])
        elif self.host.name in (*self.config.chain, self.config.joiner):
            self._commit(len(self.log))

    async def on_entries(self, _message, epoch, start, entries):
        """Store the predecessor's new entries, or report how far this node is."""
        if epoch != self.config.epoch or self._needs_copy:
            return
        if start <= len(self.log) < start + len(entries):
            await self.extend(entries[len(self.log) - start :])
        else:
            self._send(-1, "ack", len(self.log), self.committed)

    async def on_ack(self, _message, epoch, length, committed):
        """Note the successor's progress."""
        if epoch == self.config.epoch:
            self.successor_length = min(length, len(self.log))
            self._commit(min(committed, len(self.log)))

    def _commit(self, length):
        if length <= self.committed:
            return
        for request_id, kind, key, value in self.log[self.committed : length]:
            if kind == "put" and request_id not in self.done:
                self.done.add(request_id)
                self.data[key] = value
            if request_id in self.waiting:
                self.waiting.pop(request_id).reply(("done", self.data.get(key)))
        self.committed = length
        self._send(-1, "ack", len(self.log), self.committed)

    async def on_fetch(self, _message, epoch):
        """Send the whole log to the joiner."""
        if epoch == self.config.epoch:
            self._send(1, "copy", self.log)

    async def on_copy(self, _message, epoch, log):
        """Adopt the tail's log.  The joiner's own log may end with entries that never committed."""
        if epoch == self.config.epoch and self._needs_copy:
            await self.replace_log(epoch, log)
            self._reset_state()
            self.forward()


async def _run(kind, host):
    await kind(host).run()


def _hosts(kind):
    return dict.fromkeys(NODES, partial(_run, kind))


def _outsiders(kind):
    return {SERVICE: partial(_run, kind)}


async def _ask(client, kind, key, value=None):
    """Try each node once, starting with the last known head."""
    client.memory["calls"] = client.memory.get("calls", 0) + 1
    entry = (f"{client.name}-{client.memory['calls']}", kind, key, value)
    for _ in NODES:
        head = client.memory.get("head", 0)
        with trio.move_on_after(0.25):
            reply = await client.request(NODES[head], ("request", entry), timeout=1.0)
            if reply[0] == "done":
                return reply[1]
        client.memory["head"] = (head + 1) % len(NODES)
    raise Unknown("no head") if kind == "put" else Failed("no head")


class ChainReplication(Scenario):
    """A chain of three nodes, which works while one member is left."""

    hosts = _hosts(Node)
    outsiders = _outsiders(Service)
    roles = ("head", "middle", "tail", "joiner")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses()
    tolerates = 2
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "ForwardBeforeSync", "JoinerKeepsSuffix", "EarlyPromotion", "UncleanRestart", "RenameNotSynced")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key."""
        await _ask(client, "put", key, value)

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        return await _ask(client, "get", key)


SCENARIO = ChainReplication


class _ForwardBeforeSync(Node):
    async def extend(self, entries):
        await self.host.disk.append("log", _encode(entries))
        self.log += entries
        has_successor = self.config.neighbour(self.host.name, 1) is not None
        if has_successor:
            self.forward()
        await self.host.disk.fsync("log")
        if not has_successor:
            self.forward()


class ForwardBeforeSync(ChainReplication):
    """A node passes entries on while it syncs them, so its successor can get ahead of it."""

    hosts = _hosts(_ForwardBeforeSync)


class _JoinerKeepsSuffix(Node):
    async def on_copy(self, message, epoch, log):
        await super().on_copy(message, epoch, self.log + log[len(self.log) :])


class JoinerKeepsSuffix(ChainReplication):
    """A joiner copies only the entries after the end of its own log."""

    hosts = _hosts(_JoinerKeepsSuffix)


class _EarlyPromotion(Service):
    def has_copied(self, _copied_in):
        return True


class EarlyPromotion(ChainReplication):
    """The service makes a joiner a member at its next heartbeat, whether or not the copy has finished."""

    outsiders = _outsiders(_EarlyPromotion)


class _UncleanRestart(Service):
    def reconfigure(self, sender, copied_in):
        if not any(map(self.is_alive, self.config.chain)):
            return (sender,), None
        return super().reconfigure(sender, copied_in)


class UncleanRestart(ChainReplication):
    """When all members are silent, the service starts a new chain from any node."""

    outsiders = _outsiders(_UncleanRestart)


class _RenameNotSynced(Node):
    async def sync_rename(self):
        pass


class RenameNotSynced(ChainReplication):
    """A joiner does not sync the directory after it has installed the copy."""

    hosts = _hosts(_RenameNotSynced)


def _put(at, value):
    return Call(at, "c1", "put", {"key": "x", "value": value})


def _kill(at, node, seconds):
    return Inject(at, faults.Kill(target=node, duration=seconds))


def _trigger(*actions):
    """Return a schedule of the actions and a last read."""
    get = Call(3.5, "c2", "get", {"key": "x"})
    return Schedule(
        "benchmarks/systems/protocols/chain_replication.py:ChainReplication", seed=0, actions=(*actions, get), budget="unlimited"
    )


TRIGGERS: dict[str, Schedule] = {
    # n1 loses a read that n2 has stored, puts a write at the same index, and is replaced by n2.
    "forward-before-sync": _trigger(
        Inject(0.24, faults.PowerLoss(target="n1", duration=0.05), Boundary("n1", "disk:fsync")),
        Call(0.25, "c3", "get", {"key": "x"}),
        _put(0.45, 1),
        _kill(1.5, "n1", 3.0),
    ),
    # n1 stores a read that nobody else has, rejoins after a write at the same index, and is the last member.
    "joiner-keeps-suffix": _trigger(
        Inject(0.15, faults.Kill(target="n1", duration=1.3), Boundary("n1", "disk:fsync")),
        Call(0.16, "c3", "get", {"key": "x"}),
        _put(0.85, 1),
        _kill(2.2, "n2", 3.0),
        _kill(2.2, "n3", 3.0),
    ),
    # n3 misses a write, and both members die while it joins.
    "early-promotion": _trigger(_kill(0.15, "n3", 1.3), _put(0.85, 1), _kill(1.48, "n1", 3.0), _kill(1.48, "n2", 3.0)),
    # n3 misses a write, and returns after both members have died.
    "unclean-restart": _trigger(_kill(0.15, "n3", 2.0), _put(0.85, 1), _kill(1.25, "n1", 3.0), _kill(1.25, "n2", 3.0)),
    # n3 rejoins, is the last member, and gets its old file back in a power loss.
    "rename-not-synced": _trigger(
        _kill(0.15, "n3", 1.0),
        _put(0.85, 1),
        _kill(2.0, "n1", 3.0),
        _kill(2.0, "n2", 3.0),
        Inject(2.8, faults.PowerLoss(target="n3", duration=0.05)),
    ),
}
