"""A grow-only set in a BookKeeper-style log, with five planted bugs.  A failover takes about a tenth of a second.

The log is a list of ledgers.  Each ledger has one writer, which sends every entry to three bookies and waits for two.  The next writer fences
the ledger, finds its end, and closes it in the metadata store.  `TRIGGERS` has a schedule for each planted bug.

    killpoint explore benchmarks/systems/protocols/ledger_log.py:LedgerLog
"""

import zlib
from contextlib import suppress
from functools import partial

import msgspec
import trio

from killpoint import Boundary, Call, Failed, Inject, Scenario, Schedule, Unknown, faults, operation, planted, unique
from killpoint.properties import GrowSet, Linearizable

METADATA = "meta"
WRITERS = ("w1", "w2")
BOOKIES = ("b1", "b2", "b3")
QUORUM = 2
HEARTBEAT = 0.025
SESSION = 0.1
RPC_TIMEOUT = 0.04
REQUEST_TIMEOUT = 0.15
ATTEMPTS = 3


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


class Store:
    """A host that has a journal and answers one request at a time.  It does not answer a request that meets a disk error."""

    def __init__(self, host):
        self.host = host
        self.journal = Journal(host.disk)

    async def run(self):
        """Recover once the journal is readable, then serve requests."""
        while True:
            with suppress(OSError):
                self.restore(await self.journal.recover())
                break
            await trio.sleep(HEARTBEAT)
        while True:
            message = await self.host.receive()
            with suppress(OSError):
                message.reply(await getattr(self, "on_" + message.body[0])(*message.body[1:]))


class Metadata(Store):
    """The list of ledgers.  An open ledger has the length None.  Safety depends on fencing, and not on the owner's session."""

    def restore(self, records):
        """Rebuild the list, and give the last owner a new session."""
        self.lengths, self.owner, self.expiry = [], None, trio.current_time()
        for record in records:
            self._apply(*record)
        self.host.observe(role="metadata")

    def _apply(self, kind, *fields):
        if kind == "create":
            self.lengths.append(None)
            self.owner, self.expiry = fields[0], trio.current_time() + SESSION
        else:
            ledger, length = fields
            self.lengths[ledger] = length

    async def record(self, *record):
        """Write a record to the journal and apply it."""
        await self.journal.append(record)
        self._apply(*record)

    async def on_lookup(self):
        """Return the writer of the last ledger."""
        return self.owner

    async def on_create(self, writer):
        """Create a ledger and return the lengths of the earlier ones.  Return None while a session lasts."""
        if trio.current_time() < self.expiry:
            return None
        await self.record("create", writer)
        return tuple(self.lengths[:-1])

    async def on_renew(self, ledger):
        """Extend the session and return True, if the ledger is still the last one."""
        if ledger != len(self.lengths) - 1:
            return False
        self.expiry = trio.current_time() + SESSION
        return True

    async def on_close(self, ledger, length):
        """Return the final length of a ledger.  Two recoveries may find different lengths, and the first one counts."""
        if self.lengths[ledger] is None:
            await self.record("close", ledger, length)
        return self.lengths[ledger]


class Bookie(Store):
    """A storage host.  It keeps the entries, which are `(index, value)` pairs, only on its disk."""

    def restore(self, records):
        """Rebuild the set of fenced ledgers."""
        self.fenced = {ledger for kind, ledger, *_ in records if kind == "fence"}
        self.host.observe(role="bookie")

    async def on_add(self, ledger, entries):
        """Store the writer's entries, unless the ledger is fenced."""
        if ledger in self.fenced:
            return "fenced"
        return await self.on_repair(ledger, entries)

    async def on_repair(self, ledger, entries):
        """Store entries, even in a fenced ledger."""
        await self.journal.append(*[("entry", ledger, *entry) for entry in entries])
        return "stored"

    async def on_fence(self, ledger):
        """Refuse all further entries from the ledger's writer, and return the stored ones."""
        if ledger not in self.fenced:
            await self.store_fence(ledger)
            self.fenced.add(ledger)
        return await self.on_read(ledger)

    async def store_fence(self, ledger):
        """Make a fence durable."""
        await self.journal.append(("fence", ledger))

    async def on_read(self, ledger):
        """Return the stored entries of a ledger."""
        records, _ = await self.journal.scan()
        return tuple(record[2:] for record in records if record[:2] == ("entry", ledger))


class OwnershipError(Exception):
    """The writer must give up its ledger."""


class Writer:
    """A host without a disk that serves the set while it owns the last ledger."""

    def __init__(self, host):
        self.host = host
        self.closed = {}  # the values of closed ledgers, which never change

    async def run(self):
        """Alternate between standing by and owning a ledger."""
        while True:
            self.host.observe(role="standby")
            lengths = await self._create_ledger()
            self.host.observe(role="writer", term=len(lengths))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._renew_session, len(lengths), nursery.cancel_scope)
                with suppress(OwnershipError):
                    await self._serve(len(lengths), await self._load(lengths))
                nursery.cancel_scope.cancel()

    async def _create_ledger(self):
        while True:
            with suppress(trio.TooSlowError):
                lengths = await self.host.request(METADATA, ("create", self.host.name), timeout=RPC_TIMEOUT)
                if lengths is not None:
                    return lengths
            with trio.move_on_after(HEARTBEAT):
                while True:
                    (await self.host.receive()).reply(None)

    async def _renew_session(self, ledger, ownership):
        while True:
            await trio.sleep(HEARTBEAT)
            with suppress(trio.TooSlowError):
                if not await self.host.request(METADATA, ("renew", ledger), timeout=RPC_TIMEOUT):
                    ownership.cancel()

    async def _load(self, lengths):
        values = []
        for ledger, length in enumerate(lengths):
            if ledger not in self.closed:
                end = await self._recover(ledger) if length is None else length
                entries = await self._merge_entries("read", ledger) if end else {}
                self.closed[ledger] = [value for index, value in sorted(entries.items()) if index < end]
            values += self.closed[ledger]
        return values

    async def _recover(self, ledger):
        # A writer has one entry in flight at most, so the entries of a quorum have no gap, and only the last can lack a quorum.
        entries = await self._merge_entries("fence", ledger)
        length = max(entries, default=-1) + 1
        if entries:
            await self.repair(ledger, max(entries.items()))
        for _ in range(ATTEMPTS):
            with suppress(trio.TooSlowError):
                return await self.host.request(METADATA, ("close", ledger, length), timeout=RPC_TIMEOUT)
        raise OwnershipError

    async def repair(self, ledger, entry):
        """Copy a recovered entry to a quorum, so that every later reader finds it."""
        await self._ask_quorum("repair", ledger, (entry,))

    async def _serve(self, ledger, values):
        start = len(values)
        while True:
            message = await self.host.receive()
            match message.body:
                case ("add", value) if value not in values:
                    await self._ask_quorum("add", ledger, ((len(values) - start, value),))
                    values.append(value)
                case ("read",):
                    # An empty add proves that no later writer has finished its recovery.
                    await self._ask_quorum("add", ledger, ())
            message.reply(tuple(values))

    async def _merge_entries(self, kind, ledger):
        return dict(entry for entries in await self._ask_quorum(kind, ledger) for entry in entries)

    async def _ask_quorum(self, *body):
        """Return the answers of a quorum of bookies.  Raise `OwnershipError` if there is none, or if the ledger is fenced."""
        senders, answers = [], []

        async def ask(bookie, attempt):
            with suppress(trio.TooSlowError):
                answers.append(await self.host.request(bookie, body, timeout=RPC_TIMEOUT))
                senders.append(bookie)
                if self.is_quorum(senders):
                    attempt.cancel()

        for _ in range(ATTEMPTS):
            async with trio.open_nursery() as nursery:
                for bookie in BOOKIES:
                    nursery.start_soon(ask, bookie, nursery.cancel_scope)
            if "fenced" in answers:
                break
            if self.is_quorum(senders):
                return answers
        raise OwnershipError

    def is_quorum(self, senders):
        """Return True if enough different bookies have answered."""
        return len(set(senders)) >= QUORUM


async def _run(kind, host):
    await kind(host).run()


def _hosts(metadata=Metadata, writer=Writer, bookie=Bookie):
    kinds = {METADATA: metadata, **dict.fromkeys(WRITERS, writer), **dict.fromkeys(BOOKIES, bookie)}
    return {name: partial(_run, kind) for name, kind in kinds.items()}


async def _ask_writer(client, *body):
    """Send one request to the last known writer.  Look the writer up again after any failure."""
    writer = client.memory.pop("writer", None)
    if writer is None:
        with suppress(trio.TooSlowError):
            writer = await client.request(METADATA, ("lookup",), timeout=RPC_TIMEOUT)
    if writer is None:
        raise Failed("no writer")
    values = await client.request(writer, body, timeout=REQUEST_TIMEOUT)
    if values is None:
        raise Unknown("refused, but a duplicate of the request may succeed")
    client.memory["writer"] = writer
    return values


class LedgerLog(Scenario):
    """A metadata store, two writers and three bookies."""

    hosts = _hosts()
    roles = ("writer", "standby", "bookie", "metadata")
    faults = faults.kills() | faults.power_losses() | faults.partitions() | faults.pauses() | faults.ReadError.mix()
    properties = (Linearizable(GrowSet()),)
    calm = 0.5
    mutants = planted(__name__, "LazyFence", "UnreadableAsEmpty", "NoRepair", "RetryCountedTwice", "UnconditionalClose")

    @operation(value=unique)
    async def add(self, client, value):
        """Add a value to the set."""
        await _ask_writer(client, "add", value)

    @operation(final=True, weight=1.0)
    async def read(self, client):
        """Return all values."""
        for _ in range(ATTEMPTS):
            with suppress(Failed, Unknown, trio.TooSlowError):
                return await _ask_writer(client, "read")
        raise Failed("no writer")


SCENARIO = LedgerLog


class _LazyFence(Bookie):
    async def store_fence(self, ledger):
        await self.journal.append(("fence", ledger), sync=False)


class LazyFence(LedgerLog):
    """A bookie's fence becomes durable only with the next entry."""

    hosts = _hosts(bookie=_LazyFence)


class _UnreadableAsEmpty(Bookie):
    async def on_read(self, ledger):
        try:
            return await super().on_read(ledger)
        except OSError:
            return ()


class UnreadableAsEmpty(LedgerLog):
    """A bookie answers after a read error as if it had no entries."""

    hosts = _hosts(bookie=_UnreadableAsEmpty)


class _NoRepair(Writer):
    async def repair(self, ledger, entry):
        pass


class NoRepair(LedgerLog):
    """A recovery closes a ledger after an entry that only one bookie may have."""

    hosts = _hosts(writer=_NoRepair)


class _RetryCountedTwice(Writer):
    def is_quorum(self, senders):
        return len(senders) >= QUORUM


class RetryCountedTwice(LedgerLog):
    """A writer counts one bookie's answers to two attempts as a quorum."""

    hosts = _hosts(writer=_RetryCountedTwice)


class _UnconditionalClose(Metadata):
    async def on_close(self, ledger, length):
        await self.record("close", ledger, length)
        return length


class UnconditionalClose(LedgerLog):
    """A late recovery replaces the length of a ledger that is already closed."""

    hosts = _hosts(metadata=_UnconditionalClose)


def _add(at, value):
    return Call(at, "c1", "add", {"value": value})


def _read(at, client="c2"):
    return Call(at, client, "read", {})


def _trigger(*actions):
    """Return a schedule of the actions.  w1 is the first writer."""
    return Schedule("benchmarks/systems/protocols/ledger_log.py:LedgerLog", seed=0, actions=actions, budget="unlimited")


TRIGGERS: dict[str, Schedule] = {
    # b1 misses the fence and b2 loses it, so both take an entry from the old writer.
    "lazy-fence": _trigger(
        _read(0.05, "c1"),
        Inject(0.1, faults.Partition(target="w1", duration=0.3)),
        Inject(0.11, faults.Kill(target="b1", duration=0.2)),
        Inject(0.3, faults.PowerLoss(target="b2", duration=0.02)),
        _add(0.401, 1),
    ),
    # b1 misses an entry, and b2 cannot read it during the recovery.
    "unreadable-as-empty": _trigger(
        Inject(0.1, faults.Kill(target="b1", duration=0.05)),
        _add(0.11, 1),
        Inject(0.2, faults.ReadError(target="b2", duration=0.3)),
        Inject(0.21, faults.Kill(target="w1", duration=0.3)),
    ),
    # Only b1 gets an entry.  w2 recovers and serves the entry, and w1 later reads the ledger without b1.
    "no-repair": _trigger(
        _read(0.05, "c1"),
        Inject(0.1, faults.Kill(target="w1", duration=0.3), Boundary("w1", "send", 2)),
        _add(0.1, 1),
        _read(0.35),
        Inject(0.45, faults.Kill(target="b1", duration=0.3)),
        Inject(0.46, faults.Kill(target="w2", duration=0.3)),
    ),
    # Only b3 stores an acknowledged entry, and the other bookies answer the recovery first.
    "retry-counted-twice": _trigger(
        Inject(0.1, faults.Kill(target="b1", duration=0.1)),
        Inject(0.1, faults.Kill(target="b2", duration=0.1)),
        _add(0.11, 1),
        Inject(0.3, faults.Kill(target="w1", duration=0.3)),
    ),
    # Only b1 gets an entry.  w2 recovers without b1 and pauses, w1 serves the entry, and w2 then shortens the ledger.
    "unconditional-close": _trigger(
        _read(0.05, "c1"),
        Inject(0.1, faults.Kill(target="w1", duration=0.2), Boundary("w1", "send", 2)),
        _add(0.1, 1),
        Inject(0.15, faults.Kill(target="b1", duration=0.1)),
        Inject(0.18, faults.Pause(target="w2", duration=0.3), Boundary("w2", "deliver", 3)),
        _read(0.4),
        Inject(0.6, faults.Kill(target="w1", duration=0.3)),
    ),
}
