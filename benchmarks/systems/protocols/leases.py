"""A key-value store behind a leased cache, with fencing tokens.

The worker that holds the lease answers reads from memory, and writes through to the store.  Time protects the reads, and the token
protects the writes.  `TRIGGERS` has a schedule for each planted bug.

    killpoint explore benchmarks/systems/protocols/leases.py:Leases
"""

import time
from functools import partial

import msgspec
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, planted, unique
from killpoint.properties import KeyValue, Linearizable

WORKERS = ("w1", "w2")
LEASE = 0.5
MARGIN = 0.05
RENEWAL = 0.1
RPC_TIMEOUT = 0.1


async def _load(host, default):
    """Return the saved state.  Sync its name first, since the last process may have died just after the rename."""
    await host.disk.fsync_directory()
    if not await host.disk.exists("state"):
        return default
    return msgspec.json.decode(await host.disk.read("state"))


async def _save(host, state, *, sync_name=True):
    """Replace the saved state atomically."""
    content = msgspec.json.encode(state)
    await host.disk.write("state.new", content)
    await host.disk.truncate("state.new", len(content))
    await host.disk.fsync("state.new")
    await host.disk.rename("state.new", "state")
    if sync_name:
        await host.disk.fsync_directory()


class LeaseService:
    """The grantor of one lease.  It saves each new token, but not the renewals."""

    def __init__(self, host):
        self.host = host
        self.token, self.holder, self.expiry = 0, None, 0.0

    async def run(self):
        """Renew the holder's lease, or grant a lease that has expired.  Reply with the token, or with None."""
        await self.recover()
        self.host.observe(role="grantor")
        while True:
            message = await self.host.receive()
            if (message.sender, message.body) != (self.holder, self.token):
                if trio.current_time() < self.expiry:
                    message.reply(None)
                    continue
                self.token += 1
                self.holder = message.sender
                await self.save_grant()
            self.expiry = trio.current_time() + LEASE
            message.reply(self.token)

    async def recover(self):
        """Wait for a whole lease after a restart, because the last holder may just have renewed."""
        self.token, last_holder = await _load(self.host, (0, None))
        if last_holder is not None:
            self.expiry = trio.current_time() + LEASE

    async def save_grant(self):
        """Make the token durable, so that it is never issued again."""
        await _save(self.host, (self.token, self.holder))


class Store:
    """The durable data.  It refuses tokens below the highest one that it has seen."""

    def __init__(self, host):
        self.host = host

    async def run(self):
        """Serve the workers.  Reply with None to a stale token."""
        self.fence, self.data, self.last_calls = await _load(self.host, (0, {}, {}))
        self.host.observe(role="store")
        while True:
            message = await self.host.receive()
            kind, token, *arguments = message.body
            if token < self.fence:
                message.reply(None)
            elif kind == "open":
                await self.raise_fence(token)
                message.reply(tuple(self.data.items()))
            else:
                message.reply(await self._write(token, *arguments))

    async def raise_fence(self, token):
        """Shut out all earlier holders."""
        self.fence = token
        await self._save()

    async def _write(self, token, client, call, key, value):
        if call > self.last_calls.get(client, 0):
            self.fence = token
            self.last_calls[client] = call
            self.data[key] = value
            await self._save()
        return (self.data.get(key),)

    async def _save(self):
        await _save(self.host, (self.fence, self.data, self.last_calls))


class Worker:
    """A front end, which keeps a copy of all data while it has a token."""

    def __init__(self, host):
        self.host = host
        self.token, self.expiry, self.cache = None, 0.0, {}

    def now(self):
        """Return the monotonic time, which a step of the wall clock does not change."""
        return time.monotonic()

    async def run(self):
        """Serve clients, and ask for the lease at regular intervals."""
        self._resign()
        next_renewal = trio.current_time() + RENEWAL * WORKERS.index(self.host.name) / len(WORKERS)
        while True:
            message = None
            with trio.move_on_at(next_renewal):
                message = await self.host.receive()
            if message is None:
                await self._renew()
                next_renewal = trio.current_time() + RENEWAL
            elif self.token is None:
                message.reply(("refused",))
            elif message.body[0] == "get":
                message.reply(self._read(message.body[1]))
            else:
                message.reply(await self._write(message.sender, *message.body[1:]))

    def _resign(self):
        self.token = None
        self.host.observe(role="standby")

    async def _call_store(self, *body):
        try:
            return await self.host.request("store", body, timeout=RPC_TIMEOUT)
        except trio.TooSlowError:
            return None

    async def _renew(self):
        # The lease counts from the request, because the reply may be late.
        asked_at = self.now()
        try:
            token = await self.host.request("lock", self.token, timeout=RPC_TIMEOUT)
        except trio.TooSlowError:
            return
        if token is None:
            self._resign()
            return
        if token != self.token:
            items = await self._call_store("open", token)
            if items is None:
                self._resign()
                return
            self.fill_cache(dict(items))
            self.token = token
            self.host.observe(role="holder", term=token)
        self.expiry = asked_at + LEASE - MARGIN

    def fill_cache(self, data):
        """Replace the cache at the start of a new lease."""
        self.cache = data

    def _read(self, key):
        if self.now() < self.expiry:
            return ("done", self.cache.get(key))
        return ("refused",)

    async def _write(self, client, call, key, value):
        reply = await self._call_store("write", self.token, client, call, key, value)
        if reply is None:
            # The write may still arrive.  Only a new token fences it off and makes the cache reliable again.
            self._resign()
            return ("refused",)
        self.cache[key] = reply[0]
        return ("done", None)


async def _run(kind, host):
    await kind(host).run()


def _hosts(service=LeaseService, store=Store, worker=Worker):
    return {"lock": partial(_run, service), "store": partial(_run, store), **dict.fromkeys(WORKERS, partial(_run, worker))}


async def _ask(client, body, error):
    """Try each worker once, starting with the last known holder.  Raise `error` if none serves the request."""
    for _ in WORKERS:
        holder = client.memory.get("holder", 0)
        with trio.move_on_after(0.25):
            reply = await client.request(WORKERS[holder], body, timeout=1.0)
            if reply[0] == "done":
                return reply[1]
        client.memory["holder"] = (holder + 1) % len(WORKERS)
    raise error("no holder")


class Leases(Scenario):
    """A lease service, a store and two workers.  The wall clock may jump, but clocks do not drift."""

    hosts = _hosts()
    roles = ("holder", "standby", "grantor", "store")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses() | faults.ClockJump.mix()
    properties = (Linearizable(KeyValue()),)
    calm = 1.0
    mutants = planted(__name__, "GraceOnlyOnce", "TokenNotSynced", "FenceInMemory", "WarmCache", "WallClockExpiry")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        """Write a key.  The number of the call lets the store ignore repeats."""
        client.memory["calls"] = client.memory.get("calls", 0) + 1
        await _ask(client, ("put", client.memory["calls"], key, value), Unknown)

    @operation(key=any_key)
    async def get(self, client, key):
        """Read a key."""
        return await _ask(client, ("get", key), Failed)


SCENARIO = Leases


class _GraceOnlyOnce(LeaseService):
    async def recover(self):
        await super().recover()
        await self.save_grant()


class GraceOnlyOnce(Leases):
    """Recovery saves the lease as free before the grace period is over, so a second restart skips the wait."""

    hosts = _hosts(service=_GraceOnlyOnce)


class _TokenNotSynced(LeaseService):
    async def recover(self):
        await super().recover()
        self.expiry = trio.current_time() + LEASE

    async def save_grant(self):
        await _save(self.host, (self.token, self.holder), sync_name=False)


class TokenNotSynced(Leases):
    """The service always waits at its start, but a power loss can make it issue a token twice."""

    hosts = _hosts(service=_TokenNotSynced)


class _FenceInMemory(Store):
    async def raise_fence(self, token):
        self.fence = token


class FenceInMemory(Leases):
    """The store saves a new fence only with the next write."""

    hosts = _hosts(store=_FenceInMemory)


class _WarmCache(Worker):
    def fill_cache(self, data):
        self.cache = data | self.cache


class WarmCache(Leases):
    """A worker that regains the lease loads only the keys that it has not cached."""

    hosts = _hosts(worker=_WarmCache)


class _WallClockExpiry(Worker):
    def now(self):
        return time.time()


class WallClockExpiry(Leases):
    """A worker measures its lease on the wall clock."""

    hosts = _hosts(worker=_WallClockExpiry)


def _put(at, client, value):
    return Call(at, client, "put", {"key": "x", "value": value})


def _get(at, client):
    return Call(at, client, "get", {"key": "x"})


def _cut(at, host, seconds):
    return Inject(at, faults.Partition(target=host, duration=seconds))


def _kill(at, host, seconds):
    return Inject(at, faults.Kill(target=host, duration=seconds))


def _trigger(*actions):
    return Schedule("benchmarks/systems/protocols/leases.py:Leases", seed=0, actions=actions, budget="unlimited")


TRIGGERS: dict[str, Schedule] = {
    # The service restarts twice, and w2 writes while the lease of w1 still runs.
    "grace-only-once": _trigger(
        Inject(0.35, faults.Partition(target="w1", duration=0.28, clients=True)),
        _put(0.36, "c1", 1),
        _kill(0.37, "lock", 0.01),
        _kill(0.41, "lock", 0.01),
        _get(0.65, "c2"),
    ),
    # w2 gets the same token as w1, so the store accepts a write that w2 does not see.
    "token-not-synced": _trigger(
        Inject(0.98, faults.Pause(target="w1", duration=1.0)),
        Inject(1.0, faults.PowerLoss(target="lock", duration=0.05)),
        _put(1.9, "c1", 1),
        _get(2.5, "c2"),
    ),
    # w2 takes over, and the store restarts before w1 returns with its old token.
    "fence-in-memory": _trigger(_cut(0.35, "w1", 1.1), _kill(1.2, "store", 0.05), _put(1.451, "c1", 1), _get(2.0, "c2")),
    # The lease moves to w2, which overwrites a key, and back to w1.
    "warm-cache": _trigger(_put(0.25, "c1", 1), _cut(0.35, "w1", 1.2), _put(1.1, "c1", 2), _kill(1.7, "w2", 2.0), _get(2.8, "c2")),
    # The clock of w1 is set back while w1 cannot renew.  The first read sends c1 to w2.
    "wall-clock-expiry": _trigger(
        _cut(0.35, "w1", 2.0),
        _get(1.0, "c1"),
        Inject(1.3, faults.ClockJump(target="w1", seconds=-5.0)),
        _put(1.4, "c1", 1),
        _get(1.8, "c2"),
    ),
}
