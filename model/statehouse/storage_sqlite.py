"""A storage that keeps transactions in SQLite, through apsw.  It needs the extra `sqlite`.

`statehouse.db` has a row for each transaction and a row for each write.  The write rows index the transactions by agent and by record
version.  The database uses WAL mode with `synchronous=FULL`, so each commit is durable after one fsync.

SQLite has no page checksums, so each transaction row has its own.  Write rows need none.  A missing row shows as a gap in the versions, and
the transaction that a row points to must contain that write.

SQLite treats damage in the middle of its WAL as the end of the WAL.  `CommitMark` detects the resulting loss.

**Trimming** deletes the oldest rows in ordinary SQLite transactions.  The first one converts the database to version 2, which adds the
table `trimmed` for the ids of the newest deleted transactions.  The row of each record's last trimmed write stays, so that a trimmed
version can be distinguished from a lost row.
"""

import errno
import os
from array import array
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from heapq import merge
from itertools import groupby, islice
from pathlib import Path
from typing import Any
from zlib import crc32

import apsw

from ...properties._support.syncing import sync_file, sync_path
from ...sqlite import connect
from .events import decode_operations, pack
from .records import Agent, Operation, RecordKey, Transaction
from .storage import BATCH_BYTES, DamageError, UnknownOutcomeError, check_committed, check_retained, find_write, probe_directory

__all__ = ["SqliteStorage"]

APPLICATION = 0x4B505348
"""The SQLite application id, "KPSH", by which tools such as `file` recognize the database."""

VERSION = 1
PORTION = 500
CHECKED = 64 * 2**20
"""Databases up to this many bytes get a full integrity check at each start.  The check takes about a second per 200 MB."""

_TABLES = (
    "CREATE TABLE events (commit_ts integer primary key, txn_id text not null, operations blob not null, checksum integer not null)",
    "CREATE TABLE writes (namespace, agent_id, key, version, commit_ts, primary key (namespace, agent_id, key, version)) without rowid",
)
_TRIMMED_VERSION = 2
_TRIMMED_TABLE = "CREATE TABLE trimmed (commit_ts integer primary key, txn_id text not null)"
_SCHEMAS = {VERSION: _TABLES, _TRIMMED_VERSION: (*_TABLES, _TRIMMED_TABLE)}

SLACK = 4 * BATCH_BYTES
"""The database is rewritten if more than this many bytes, and three quarters of the file, are unused."""


class SqliteStorage:
    """A `Storage` in one SQLite database.  If `synced` is False, `append` skips the fsync."""

    def __init__(self, directory: Path, *, synced: bool = True) -> None:
        self.last = 0
        self.trimmed = 0
        self.repairs: list[str] = []
        self._path = directory / "statehouse.db"
        self.in_doubt = False
        self._synced = synced
        self._writer: apsw.Connection | None = None
        self._readers: list[apsw.Connection] = []
        """Idle read connections.  Each connection serves one thread at a time."""

    def open(self, committed: int) -> None:
        """Open the database.  See `Storage.open`."""
        with self._translate_errors():
            self._writer = database = connect(str(self._path))
            # Closing normally checkpoints the WAL.  Prevent that until all checks pass, so that a rejected database stays unchanged.
            database.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
            self._check_database(database)
            database.set_busy_timeout(5000)
            database.execute("pragma fullfsync = on")  # what `sync_file` does on macOS
            database.execute("pragma journal_mode = wal")
            database.execute(f"pragma synchronous = {'full' if self._synced else 'normal'}")
            if not database.pragma("user_version"):
                check_committed(self._path, 0, committed)
                with database:
                    database.execute(";".join((*_TABLES, f"pragma application_id={APPLICATION}", f"pragma user_version={VERSION}")))
            self.trimmed, self.last = _read_extent(database)
            check_committed(self._path, self.last, committed)
            database.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0)
            self.make_durable(database)

    def make_durable(self, database: apsw.Connection) -> None:
        """Make any unsynced commits of a killed process durable, and checkpoint them into the database.

        The WAL is first rewritten in place, which needs no free space.  That is necessary because a failed fsync marks pages clean, and
        later fsyncs skip them.  The emptied WAL is synced too, so that its old content cannot return after a power loss.
        """
        self._write_wal_again()
        with suppress(apsw.FullError):
            database.execute("pragma wal_checkpoint(truncate)")  # not `pragma()`: SQLite ignores names in quotes that it does not know
            self._sync_wal()

    def _write_wal_again(self) -> None:
        with self._wal() as wal:
            place = 0
            while part := os.pread(wal, 2**20, place):
                place += os.pwrite(wal, part, place)
            sync_file(wal)

    def _sync_wal(self) -> None:
        """Sync the WAL and its directory entry.  SQLite syncs the entry only once, at creation, even if that sync fails."""
        with self._wal() as wal:
            sync_file(wal)
        sync_path(self._path.parent)

    @contextmanager
    def _wal(self) -> Iterator[int]:
        with open(f"{self._path}-wal", "rb+", buffering=0) as wal:  # noqa: PTH123  # the database's path plus a suffix
            yield wal.fileno()

    def _check_database(self, database: apsw.Connection) -> None:
        """Raise DamageError if the database is damaged, or belongs to another program or version."""
        tables = _list_tables(database)
        if not tables:
            return
        self._check_schema(database, tables)
        if self._path.stat().st_size <= CHECKED:
            problem = database.pragma("integrity_check")
            if problem != "ok":
                raise DamageError(f"{self._path} is damaged: {str(problem).splitlines()[0][:200]}; restore the directory from a copy")

    def _check_schema(self, database: apsw.Connection, tables: tuple[str, ...]) -> None:
        if database.pragma("application_id") != APPLICATION or tables != _SCHEMAS.get(database.pragma("user_version")):
            raise DamageError(
                f"{self._path} is damaged, or a database of another program or of a newer version: set STATEHOUSE_DATA_DIR to another "
                "directory, or restore this one from a copy"
            )

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Insert transactions in one SQLite transaction.  See `Storage.append`."""
        database = self._writer
        assert database is not None
        events, writes = [], []
        for item in transactions:
            operations = pack(item.operations)
            events.append((item.commit_ts, item.txn_id, operations, _compute_checksum(item.commit_ts, item.txn_id, operations)))
            writes += [(write.namespace, write.agent_id, write.key, write.version, item.commit_ts) for write in item.operations]
        began = False
        try:
            if self.in_doubt:
                self.reset_wal(database)
            began = True
            with database:
                database.executemany("insert into events values (?, ?, ?, ?)", events)
                database.executemany("insert into writes values (?, ?, ?, ?, ?)", writes)
        except apsw.FullError as error:
            if began:
                self.take_back(database)
            raise OSError(errno.ENOSPC, "no space is left on the disk") from error
        except apsw.IOError as error:
            if not began:
                raise OSError(errno.EIO, str(error)) from error
            self.in_doubt = True
            reason = f"the disk failed while a commit was written: {error}"
            raise UnknownOutcomeError(f"{reason}; whether it was applied shows after the next start") from error
        except apsw.Error as error:
            raise OSError(errno.EIO, str(error)) from error
        self.last = transactions[-1].commit_ts

    def reset_wal(self, database: apsw.Connection) -> None:
        """Checkpoint and empty the WAL after a failed fsync.

        The pages of that fsync will never reach the disk.  They can include the previous commit's padding, which SQLite leaves to the next
        fsync.  The WAL may therefore have a gap, and a power loss would lose every later commit, even a synced one.

        The empty WAL is synced before `in_doubt` is cleared, because its old content could otherwise return.
        """
        busy, _, _ = database.execute("pragma wal_checkpoint(truncate)").get
        if busy:
            raise apsw.BusyError("a reader is blocking the checkpoint that must follow a failed fsync; try again")
        self._sync_wal()
        self.in_doubt = False

    def take_back(self, database: apsw.Connection) -> None:
        """Durably remove a commit that ran out of space from the WAL.

        SQLite pads the last sector after a commit.  If only the padding failed, the commit is complete and the next start would find it.

        Raises:
            UnknownOutcomeError: The removal failed too.
        """
        self.in_doubt = True
        try:
            self.reset_wal(database)
        except (apsw.Error, OSError) as error:
            reason = f"no space is left on the disk, and the commit could not be taken back: {error}"
            raise UnknownOutcomeError(f"{reason}; whether it was applied shows after the next start") from error

    def transactions_since(self, commit_ts: int) -> Iterator[Transaction]:
        """Yield the transactions after `commit_ts`."""
        while portion := self._query_transactions(
            "select * from events where commit_ts > ? order by commit_ts limit ?", commit_ts, 20 * PORTION
        ):
            yield from portion
            commit_ts = portion[-1].commit_ts

    def agent_transactions(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """Yield an agent's transactions from `start` to `end`, in batches of at most 500."""
        counts = self._count_writes_by_commit(agent, start, end)
        query = "select * from events where commit_ts in (select value from json_each(?)) order by commit_ts"
        wanted: dict[int, int] = {}
        while wanted := wanted or dict(islice(counts, PORTION)):
            portion = self._query_transactions(query, str(list(wanted)))
            check_retained(min(wanted), self.trimmed)  # after the query, because `trim` sets the number before it deletes
            if not portion:
                raise self._build_missing_error(f"transaction {min(wanted)}")
            for commit_ts, item in zip(list(wanted), portion, strict=False):
                writes = sum((write.namespace, write.agent_id) == agent for write in item.operations)
                if (item.commit_ts, writes) != (commit_ts, wanted.pop(commit_ts)):
                    raise self._build_missing_error(f"transaction {commit_ts}")
            yield portion

    def _count_writes_by_commit(self, agent: Agent, start: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield each `commit_ts` from `start` to `end` with its number of writes to `agent`'s records.  Cost: 8 bytes for each write."""
        query = "select key, version, commit_ts from writes where namespace = ? and agent_id = ? order by key, version"
        commits_by_key: dict[str, array[int]] = {}
        versions: dict[str, int] = {}
        rows: Any
        with self._borrow_reader() as database, closing(database.execute(query, agent)) as rows:
            for key, version, commit_ts in rows:
                expected = versions.get(key, 0) + 1
                is_valid = isinstance(commit_ts, int) and isinstance(version, int)
                if not is_valid or (version != expected and not 0 < commit_ts <= self.trimmed):
                    raise self._build_missing_error(f"version {expected} of {key!r}")
                versions[key] = version
                commits_by_key.setdefault(key, array("q")).append(commit_ts)
        check_retained(max(start, 1), self.trimmed)
        for commit_ts, writes in groupby(merge(*commits_by_key.values())):
            if start <= commit_ts <= end:
                yield commit_ts, len(list(writes))

    def _build_missing_error(self, what: str) -> DamageError:
        return DamageError(f"{self._path} is damaged: it lacks {what[:200]}; restore the directory from a copy")

    def find_write(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Return the operation that wrote this version and its `commit_ts`, or None."""
        query = "select events.* from writes join events using (commit_ts) where namespace = ? and agent_id = ? and key = ? and version = ?"
        found = find_write(self._query_transactions(query, *record, version), record, version)
        if found is None and self.trimmed:
            query = (
                "select commit_ts from writes where namespace = ? and agent_id = ? and key = ? and version >= ? order by version limit 1"
            )
            with self._borrow_reader() as database:
                following = database.execute(query, (*record, version)).get
            if isinstance(following, int):
                check_retained(following, self.trimmed)
        return found

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """Yield (id, `commit_ts`) of the last `number` transactions."""
        with self._borrow_reader() as database:
            forgotten = (self.last - number,)
            if self.trimmed:
                yield from database.execute("select txn_id, commit_ts from trimmed where commit_ts > ? order by commit_ts", forgotten)
            yield from database.execute("select txn_id, commit_ts from events where commit_ts > ? order by commit_ts", forgotten)

    def sync(self) -> None:
        """Make all commits durable."""
        if not self._synced:
            assert self._writer is not None
            with self._translate_errors():
                busy, _, _ = self._writer.execute("pragma wal_checkpoint(full)").get
            if busy:  # a backup is reading, so the checkpoint may have synced nothing
                self._sync_wal()

    def archive(self, commit_ts: int) -> None:  # noqa: ARG002  # all transactions become durable
        """Sync the database.  Old transactions stay in place, because they are indexed by number."""
        self.sync()

    def compact(self, commit_ts: int) -> None:
        """Do nothing.  Old transactions do not slow down recovery."""

    def trim(self, commit_ts: int, remembered: int) -> None:
        """Delete the transactions up to `commit_ts` in batches, and shrink a mostly unused file.  See `Storage.trim`."""
        with self._maintain() as database:
            while rows := self._query_rows("select * from events where commit_ts <= ? order by commit_ts limit ?", commit_ts, 20 * PORTION):
                self.trimmed = max(self.trimmed, rows[-1][0])
                with database:
                    self._delete_rows(database, rows, self.last - remembered)
            unused, pages = database.pragma("freelist_count"), database.pragma("page_count")
            if unused * database.pragma("page_size") > SLACK and 4 * unused > 3 * pages:
                database.execute(f"pragma journal_size_limit = {BATCH_BYTES}").fetchall()  # the new file passes through the WAL
                database.execute("vacuum")
                database.execute("pragma wal_checkpoint(passive)").fetchall()

    def _delete_rows(self, database: apsw.Connection, rows: Sequence[Any], forgotten: int) -> None:
        """Delete the oldest transactions, and keep their ids after number `forgotten`.  The last id stays, as the history's start."""
        if database.pragma("user_version") == VERSION:
            database.execute(f"{_TRIMMED_TABLE}; pragma user_version={_TRIMMED_VERSION}")
        newest: dict[tuple[str, str, str], int] = {}
        for row in rows:
            with suppress(DamageError):  # the rows of its writes go with the next versions
                for write in self._decode_transaction(*row).operations:
                    newest[write.namespace, write.agent_id, write.key] = write.version
        query = "delete from writes where namespace = ? and agent_id = ? and key = ? and version < ?"
        database.executemany(query, [(*record, version) for record, version in newest.items()])
        last = rows[-1][0]
        forgotten = min(forgotten, last - 1)
        database.execute("insert into trimmed select commit_ts, txn_id from events where commit_ts between ? and ?", (forgotten + 1, last))
        database.execute("delete from trimmed where commit_ts <= ?", (forgotten,))
        database.execute("delete from events where commit_ts <= ?", (last,))

    def probe(self, size: int) -> None:
        """Commit a change without effect, and check that the disk has room for `size` bytes.  See `Storage.probe`."""
        with self._maintain() as database:
            database.execute(f"pragma application_id={APPLICATION}")
        probe_directory(self._path.parent, max(size, 2**20))

    @contextmanager
    def _maintain(self) -> Iterator[apsw.Connection]:
        """Lend the writing connection for a change that is not a commit.  After a disk error, the WAL is reset before the next change."""
        assert self._writer is not None
        with self._translate_errors():
            if self.in_doubt:
                self.reset_wal(self._writer)
            try:
                yield self._writer
            except apsw.IOError:
                self.in_doubt = True
                raise

    @classmethod
    def copy(cls, source: Path, target: Path) -> tuple[int, int]:
        """Copy a database that may be in use between two directories, and check the copy.  Return its `trimmed` and `last`.

        Raises:
            DamageError: The database is damaged.
            OSError: A file cannot be read or written.
        """
        original = cls(source)
        path = (target / original._path.name).absolute()
        with closing(original), original._borrow_reader() as database:
            database.set_busy_timeout(5000)
            database.execute("vacuum into ?", (str(path),))  # one read transaction, so commits go on
            with closing(connect(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as copied:
                original._check_schema(copied, _list_tables(copied))
                trimmed, last = _read_extent(copied)
                expected = trimmed + 1
                for row in copied.execute("select * from events order by commit_ts"):
                    if original._decode_transaction(*row).commit_ts != expected:
                        raise original._build_missing_error(f"transaction {expected}")
                    expected += 1
        return trimmed, last

    def close(self) -> None:
        """Close all connections."""
        while self._readers:
            self._readers.pop().close()
        if self._writer is not None:
            with suppress(apsw.Error):
                self._writer.close()
            self._writer = None

    def _query_transactions(self, query: str, *arguments: object) -> list[Transaction]:
        """Return the first transactions of a query's result, until they have `BATCH_BYTES`."""
        return [self._decode_transaction(*row) for row in self._query_rows(query, *arguments)]

    def _query_rows(self, query: str, *arguments: Any) -> list[Any]:
        batch = []
        size = 0
        rows: Any
        with self._borrow_reader() as database, closing(database.execute(query, arguments)) as rows:
            for row in rows:
                batch.append(row)
                size += len(row[2])
                if size >= BATCH_BYTES:
                    break
        return batch

    def _decode_transaction(self, commit_ts: int, txn_id: str, operations: bytes, checksum: int) -> Transaction:
        if checksum != _compute_checksum(commit_ts, txn_id, operations):
            raise DamageError(f"{self._path}: transaction {commit_ts} is damaged; restore the directory from a copy")
        return Transaction(commit_ts, txn_id, decode_operations(operations))

    @contextmanager
    def _borrow_reader(self) -> Iterator[apsw.Connection]:
        """Borrow a read connection for exclusive use."""
        with self._translate_errors():
            database = self._readers.pop() if self._readers else connect(str(self._path), flags=apsw.SQLITE_OPEN_READONLY)
            yield database
            self._readers.append(database)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Convert SQLite's exceptions into those that `Storage` specifies."""
        try:
            yield
        except (apsw.CorruptError, apsw.NotADBError, apsw.FormatError, ValueError) as error:
            raise DamageError(f"{self._path} is damaged: {error}; restore the directory from a copy") from error
        except apsw.FullError as error:
            raise OSError(errno.ENOSPC, "no space is left on the disk", str(self._path)) from error
        except (apsw.ReadOnlyError, apsw.PermissionsError, apsw.CantOpenError) as error:
            raise OSError(errno.EACCES, str(error), str(self._path)) from error
        except apsw.Error as error:
            raise OSError(errno.EIO, str(error), str(self._path)) from error


def _list_tables(database: apsw.Connection) -> tuple[str, ...]:
    return tuple(sql for (sql,) in database.execute("select sql from sqlite_schema where sql is not null order by rowid"))


def _read_extent(database: apsw.Connection) -> tuple[int, int]:
    """Return the last trimmed transaction and the last transaction, each 0 if there is none."""
    last = database.execute("select ifnull(max(commit_ts), 0) from events").get
    if database.pragma("user_version") == VERSION:
        return 0, last
    return database.execute("select ifnull(max(commit_ts), 0) from trimmed").get, last


def _compute_checksum(commit_ts: int, txn_id: str, operations: bytes) -> int:
    return crc32(operations, crc32(f"{commit_ts} {txn_id}".encode()))
