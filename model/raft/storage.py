"""A Raft member's durable state: a write-ahead log of term, vote and entries, and a file with the latest snapshot.

Each `save` writes one record, so its term, vote and entries become durable atomically.  A record can replace the entries from an index on,
so the file only grows between snapshots.  Recovery replays the records in order.

**Compaction** has two atomic steps: write the snapshot, then rewrite the log without the entries that it covers.  The first record of the
new log gives its base, the last entry omitted.  A snapshot at or after the base must exist.  If a host crashes between the steps, recovery
repeats the second step.  A log that was never compacted is read without looking for a snapshot.

Each rule is a small method, so that a mutant can override it.
"""

import msgspec

from ...sim.host import Disk
from ..wal import WalCorruptionError, WalFile, replace_file
from .effects import HardState, Persist, Saved
from .entries import Decode, Encode, ReadEntry, StoredEntry, decode_value, encode_value, load_entry, store_entry
from .messages import Entry
from .snapshot import Snapshot

__all__ = ["RaftStorage", "decode_value", "encode_value"]


class StoredRecord(msgspec.Struct, frozen=True, array_like=True):
    """The stored form of one `Persist`."""

    hard_state: HardState | None
    first: int = 0
    entries: tuple[StoredEntry, ...] = ()


class BaseRecord(StoredRecord, frozen=True, array_like=True):
    """The first record of a compacted log.  The snapshot covers the entries up to `base`."""

    base: int = 0


class ReadRecord(msgspec.Struct, frozen=True, array_like=True):
    """The type that both kinds of record are decoded as."""

    hard_state: HardState | None
    first: int = 0
    entries: tuple[ReadEntry, ...] = ()
    base: int = 0


_encode_record = msgspec.msgpack.Encoder().encode
_decode_record = msgspec.msgpack.Decoder(ReadRecord).decode


class RaftStorage:
    """The durable state of one member.  Call `recover` before `save`.

    `encode` and `decode` convert commands to and from bytes.  Pass your own if commands are structs.  The snapshot is stored next to the
    log, for example in `raft.snapshot` for `raft.wal`.
    """

    wal_class: type[WalFile] = WalFile

    def __init__(self, disk: Disk, path: str = "raft.wal", encode: Encode = encode_value, decode: Decode = decode_value) -> None:
        self._disk = disk
        self._path = path
        self._snapshot_path = f"{path.removesuffix('.wal')}.snapshot"
        self._wal = self.wal_class(disk, path)
        self._encode = encode
        self._decode = decode

    async def recover(self) -> Saved:
        """Return the saved state, after making it durable.  Cost: reads the whole log and the snapshot.

        Raises:
            WalCorruptionError: The snapshot or a record before the tail is unreadable, or the log and snapshot are inconsistent.
        """
        hard_state = HardState()
        entries: list[Entry] = []
        base = 0
        for number, data in enumerate(await self._wal.recover()):
            try:
                record = _decode_record(data)
                base = base or record.base
                self._replay_record(record, entries, base)
            except ValueError as error:
                raise WalCorruptionError(f"{self._path}: record {number} has a valid checksum but invalid content: {error}") from error
            hard_state = record.hard_state or hard_state
        if not base:
            return Saved(hard_state, tuple(entries))
        return await self._combine_with_snapshot(hard_state, entries, base)

    async def restore(self, snapshot: Snapshot) -> None:
        """Initialize a new member from a backup snapshot.  Call this before `recover`, on a disk without a log.

        All members of the restored cluster must start from the same snapshot.  Use `msgspec.structs.replace` to change its members.

        Raises:
            ValueError: The disk already has a log.
            WalCorruptionError: The disk has an unreadable log.
        """
        if await self._wal.recover():
            raise ValueError(f"{self._path} is not empty: a snapshot can be restored only on a host that has no log; remove its data first")
        await self.save(Persist(HardState(snapshot.term), snapshot.index + 1, snapshot=snapshot))

    async def save(self, persist: Persist) -> None:
        """Make `persist` durable.  Cost: one write and one fsync.  With a snapshot, both files are rewritten."""
        if persist.snapshot is not None:
            await self.save_snapshot(persist, persist.snapshot)
            return
        await self.append(self.record(persist))
        await self.sync()

    def record(self, persist: Persist) -> bytes:
        """Encode `persist` as one log record."""
        hard_state = self.kept_hard_state(persist.hard_state)
        entries = tuple(store_entry(entry, self._encode) for entry in persist.entries)
        if persist.snapshot is not None:
            return _encode_record(BaseRecord(hard_state, persist.first, entries, persist.snapshot.index))
        return _encode_record(StoredRecord(hard_state, persist.first, entries))

    def kept_hard_state(self, hard_state: HardState | None) -> HardState | None:
        """Return the term and vote to store, unchanged.  This is a hook for mutants."""
        return hard_state

    async def append(self, record: bytes) -> None:
        """Write a record without syncing it."""
        await self._wal.append(record)

    async def sync(self) -> None:
        """Make the written records durable."""
        await self._wal.sync()

    # ---- snapshots

    async def save_snapshot(self, persist: Persist, snapshot: Snapshot) -> None:
        """Write the snapshot, then compact the log.  The reverse order would lose entries in a crash."""
        await self.write_snapshot(snapshot)
        await self.cut_log(persist)

    async def write_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the snapshot file atomically and durably."""
        await replace_file(self._disk, self._snapshot_path, snapshot.encode())

    async def cut_log(self, persist: Persist) -> None:
        """Rewrite the log with only the entries after the snapshot."""
        await self._wal.replace((self.record(persist),))

    async def _combine_with_snapshot(self, hard_state: HardState, entries: list[Entry], base: int) -> Saved:
        """Combine the snapshot with a log that starts after `base`."""
        snapshot = await self._read_snapshot(base)
        if snapshot.index == base:
            return Saved(hard_state, tuple(entries), snapshot)
        # The host crashed before compacting the log.  Keep the later entries only if the log matches the snapshot.
        position = snapshot.index - base
        fits = position <= len(entries) and entries[position - 1].term == snapshot.term
        rest = tuple(entries[position:]) if fits else ()
        if hard_state.term < snapshot.term:
            hard_state = HardState(snapshot.term)
        await self.cut_log(Persist(hard_state, snapshot.index + 1, rest, snapshot=snapshot))
        return Saved(hard_state, rest, snapshot)

    async def _read_snapshot(self, base: int) -> Snapshot:
        path = self._snapshot_path
        advice = "restore it from a copy, or remove this host's data and let it be replicated again under a new name"
        if not await self._disk.exists(path):
            raise WalCorruptionError(f"{self._path} starts after entry {base}, but the snapshot {path} is missing: {advice}")
        try:
            snapshot = Snapshot.decode(await self._disk.read(path))
        except ValueError as error:
            raise WalCorruptionError(f"{path}: {error}; {advice}") from error
        if snapshot.index < base:
            raise WalCorruptionError(f"{self._path} starts after entry {base}, but {path} ends at entry {snapshot.index}: {advice}")
        return snapshot

    def _replay_record(self, record: ReadRecord, entries: list[Entry], base: int) -> None:
        if record.first and not base < record.first <= base + len(entries) + 1:
            raise ValueError(f"it replaces entries from {record.first} on, but only {len(entries)} precede it")
        if record.first:
            entries[record.first - base - 1 :] = [load_entry(entry, self._decode) for entry in record.entries]
