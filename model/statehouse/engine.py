"""The engine, which turns transactions into durable state.  The server uses only this interface.

**Group commit.**  Concurrent commits share one write and one fsync.  A single writer task writes all queued commits, and later ones wait
for the next batch.  Clients that were answered together tend to return one after another.  So the writer waits for them, for up to a tenth
of the last write's duration.  A transaction becomes visible once it is durable, and is acknowledged after that.  The result goes to a
callback, so a waiting commit needs no task.

**Blocking.**  Files are normally written in a thread, because an fsync takes milliseconds and readers should not wait for it.  If the last
write took less than 0.2 ms, or up to 2 ms for a batch of many commits, the writer task skips the thread, which would be slower.  If it took
almost no time, the caller writes directly and skips the task too.  That happens on a RAM disk, without fsync, and on a simulated host.  The
caller also writes directly if no other client could be kept waiting.

**Snapshots** are written by a separate task, every `snapshot_interval` commits or `snapshot_bytes`.  The same task compacts the log every
`compaction_bytes`, which frees the memory of old versions.  Commits wait while the log is truncated, and while that task is far behind.

**Retention** trims the history after each snapshot and at each start.  It keeps the commits after the older of the two snapshots, so
that a damaged newest snapshot still loses nothing.

**Defects.**  An unexpected exception in the writer or snapshot task may leave the in-memory state half updated.  The engine then stops
committing and fails all waiting commits.  Its owner must exit, and the next start recovers from disk.

Each rule is a small method, so that a planted bug can override it.
"""

import time
import uuid
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

import trio
from trio.lowlevel import Abort, Task, current_task, reschedule, spawn_system_task, wait_task_rescheduled

from .failures import CommitFailures
from .records import (
    DEFAULT_NAMESPACE,
    Agent,
    Cell,
    Changes,
    Event,
    RecordKey,
    Records,
    State,
    Transaction,
    build_replay_event,
    decode_cell,
    encode_value,
)
from .recovery import CommitMark, DirectoryLock, Recovery, explain
from .settings import Settings
from .snapshots import Snapshots, encode_snapshot_parts
from .storage import (
    BATCH_BYTES,
    DamageError,
    DirectoryError,
    MemoryStorage,
    Storage,
    StorageError,
    TrimmedError,
    UnknownOutcomeError,
    check_retained,
    is_shortage,
)
from .storage_log import EventLog
from .transactions import (
    REMEMBERED,
    AlreadyCommitted,
    Expired,
    Finished,
    Forgotten,
    Staged,
    TooLarge,
    TransactionError,
    Transactions,
    Unknown,
    stamp_id,
    undecided,
)

if TYPE_CHECKING:
    from .storage_sqlite import SqliteStorage

__all__ = [
    "AlreadyCommitted",
    "CommitCallback",
    "DamageError",
    "DirectoryError",
    "Engine",
    "Event",
    "Expired",
    "Finished",
    "Forgotten",
    "RecordKey",
    "Settings",
    "State",
    "StorageError",
    "TooLarge",
    "TransactionError",
    "TrimmedError",
    "Unknown",
    "UnknownOutcomeError",
]

IN_PLACE = 0.0002
"""Skip the worker thread if the last write took less than this many seconds."""

_IN_PLACE_PER_COMMIT = 0.00004
"""Seconds that each commit of a batch may block instead, up to ten times `IN_PLACE`.  Handling its request takes about three times that."""

ALONE = 0.05
"""Write directly for a sole client if the last write took less than this many seconds."""

LARGE = 1000
"""A batch with at least this many records is always written in a thread."""

MAX_TIMEOUT = 10 * 365 * 86400.0


CommitCallback = Callable[[int | Exception], None]
"""A callback that receives the result of a commit: its `commit_ts` or an exception."""


class _PendingCommit:
    """A commit that awaits its result."""

    __slots__ = ("staged", "told", "whole")

    def __init__(self, staged: Staged, told: CommitCallback, *, whole: bool) -> None:
        self.staged = staged
        self.told = told
        self.whole = whole


class Engine:
    """The state of one data directory, and the transactions on it.  Create one with `open`."""

    recovery_type = Recovery
    log_type = EventLog
    transactions_type = Transactions
    at_once = 0.00005
    """Write directly in the caller if the last write took less than this many seconds."""
    compaction_bytes = BATCH_BYTES
    """Compact the log after commits of this many bytes."""
    snapshot_bytes = 4 * BATCH_BYTES
    """Write a snapshot after commits of this many bytes, or of the last snapshot's size if that is more."""

    def __init__(self, settings: Settings, log: Callable[[str], None]) -> None:
        self.settings = settings
        self._log = log
        self._transactions = self.transactions_type()
        self._records = Records()
        self.failures = CommitFailures(log)
        self._queue: list[_PendingCommit] = []
        self._batch: list[_PendingCommit] = []
        """The commits that are being written."""
        self._expected = 1
        self._duration = 0.0 if settings.use_memory else 1.0
        """Seconds that the last write took.  The initial value sends the first disk write to a thread."""
        self._gathered: trio.Event | None = None
        self._turn: trio.Event | None = None
        """The event that wakes the writer task, or None before that task exists."""
        self._flushing = False
        self._other: Task | None = None
        """A task that waits for exclusive access to the storage, to compact or close it."""
        self.is_alone: Callable[[], bool] = lambda: False
        """Returns True if a blocking write would delay no other client.  The server sets it."""
        self.defect: Exception | None = None
        """The unexpected exception that stopped all commits, if any."""
        self.on_defect: Callable[[], None] | None = None
        """Called after a defect.  The engine's owner sets it, and must then raise `defect`.  If it is None, a defect ends the trio run."""
        self._refusal = ""
        """The reason why an open engine rejects commits, or an empty string."""
        self._closed = False
        self._ended = False
        self._names = count(1)
        self._prefix = uuid.uuid4().hex[:16]
        self._snapshot_ts = 0
        self._bytes_since_snapshot = 0
        self._bytes_since_compaction = 0
        self._keeping: trio.Event | None = None
        self._directory = Path(settings.data_dir)
        self._storage: Storage = MemoryStorage()
        self._snapshots: Snapshots | None = None
        self._lock: DirectoryLock | None = None
        self._mark: CommitMark | None = None
        if not settings.use_memory:
            self._lock = DirectoryLock(self._directory, settings.storage)
            self._snapshots = Snapshots(self._directory)
            self._storage = self.make_storage()
            if settings.fsync_on_commit:  # without fsync, the mark could be ahead of the durable data
                self._mark = CommitMark(self._directory)

    # ---- opening and closing

    @classmethod
    async def open(cls, settings: Settings, *, log: Callable[[str], None], create: bool = False) -> Self:
        """Recover the state of a data directory and return its engine.  `log` receives each phase with its duration, and each repair.

        A directory without a store is refused, because it may be a lost one.  With `create`, it gets an empty store instead.

        Raises:
            DirectoryError: The directory cannot be used.
            DamageError: Committed transactions may be missing.
        """
        engine = cls(settings, log)
        began = time.monotonic()
        lines: list[str] = []  # buffered, because `log` must not be called from a thread
        try:
            await engine.run_blocking(engine._recover, lines.append, create)
        except OSError as error:
            engine._release_resources()
            raise explain(engine._directory, error) from error
        except DamageError, DirectoryError:
            engine._release_resources()
            raise
        finally:
            for line in lines:
                log(line)
        log(f"ready, commit_ts {engine.commit_ts} ({(time.monotonic() - began) * 1000:.1f} ms in all)")
        return engine

    def _recover(self, log: Callable[[str], None], create: bool) -> None:  # run_blocking passes no keywords
        if self._lock is not None:
            self._lock.acquire(create=create)
        recovery = self.recovery_type(self._storage, self._mark, self._snapshots, log, time.monotonic)
        self._records = recovery.run()
        self._snapshot_ts = self._records.commit_ts - recovery.replayed
        self._transactions.remember_committed(self._storage.recent(REMEMBERED))
        recovery.log_repairs()
        if self.settings.retain_commits and self._snapshots is not None:
            self._trim_or_log_failure(self._snapshot_ts, log)

    def make_storage(self) -> Storage:
        """Create the storage that the settings select."""
        if self.settings.storage == "sqlite":
            return import_sqlite_storage()(self._directory, synced=self.settings.fsync_on_commit)
        return self.log_type(self._directory, synced=self.settings.fsync_on_commit)

    async def close(self) -> None:
        """Wait for running commits and any snapshot, then unlock the directory.  Open transactions are lost.

        This also returns if the writer task has died.
        """
        if self._closed:
            return
        self._closed = True
        with trio.CancelScope(shield=True):
            if self._keeping is not None:
                await self._keeping.wait()
            await self._take_turn()
            self._ended = True
            self.failures.log_remaining()
            if self._turn is not None:
                self._turn.set()
            await self.run_blocking(self._release_resources)

    def _release_resources(self) -> None:
        self._closed = True
        self._storage.close()
        if self._mark is not None:
            self._mark.close()
        if self._lock is not None:
            self._lock.release()

    @property
    def commit_ts(self) -> int:
        """The number of the latest committed transaction, or 0 if there is none."""
        return self._records.commit_ts

    # ---- transactions

    def begin(self, timeout_ms: int | None = None, txn_id: str | None = None) -> str:
        """Begin a transaction and return its id.

        A client may choose `txn_id` to make retries safe, because beginning an open transaction again has no effect.

        Raises:
            Finished: The transaction with this id has ended.
            UnknownOutcomeError: The transaction with this id may have been committed.
        """
        txn_id = txn_id or stamp_id(f"{self._prefix}-{next(self._names)}", self.commit_ts)
        timeout = (self.settings.tx_timeout_ms if timeout_ms is None else timeout_ms) / 1000
        self._transactions.begin(txn_id, trio.current_time(), min(timeout, MAX_TIMEOUT))
        return txn_id

    def write(self, txn: str, record: RecordKey, value: dict[str, Any]) -> None:
        """Stage a write.  It replaces any earlier write to the record in this transaction.

        Raises:
            TransactionError: The transaction is unknown, expired or finished.
            UnknownOutcomeError: The transaction may already be committed.
            InvalidValueError: The value is not a JSON object.
        """
        self._transactions.write(txn, _normalize_key(record), encode_value(value), trio.current_time())

    def delete(self, txn: str, record: RecordKey) -> None:
        """Stage a delete.

        Raises:
            TransactionError: The transaction is unknown, expired or finished.
        """
        self._transactions.write(txn, _normalize_key(record), None, trio.current_time())

    def abort(self, txn: str) -> None:
        """Discard a transaction's writes.  Calling this twice is harmless.

        Raises:
            TransactionError: The transaction is unknown or committed.
            UnknownOutcomeError: The transaction may be committed.  Commit it again to find out.
        """
        self._transactions.abort(txn, trio.current_time())

    async def commit(self, txn: str) -> int:
        """Apply all writes of a transaction, and return its `commit_ts` once they are durable.

        The commit may still complete if this call is cancelled.

        Raises:
            AlreadyCommitted: The transaction was committed earlier.
            TransactionError: The transaction is unknown, expired or finished.
            StorageError: The write failed.  The transaction is still open, so commit it again or abort it.
            UnknownOutcomeError: This attempt or an earlier one may have succeeded.  Commit again to find out.
        """
        decided = trio.Event()
        results: list[int | Exception] = []

        def on_result(result: int | Exception) -> None:
            results.append(result)
            decided.set()

        waiting = self.submit(txn, on_result)
        try:
            await decided.wait()
        except trio.Cancelled:
            if waiting in self._queue:
                self._queue.remove(waiting)
                waiting.staged.committing = False
            raise
        if isinstance(results[0], Exception):
            raise results[0]
        return results[0]

    def submit(self, txn: str, told: CommitCallback) -> _PendingCommit:
        """Start a commit, and pass its result to the callback `told`, possibly before returning.

        Raises:
            TransactionError, StorageError: The commit was not started.
        """
        staged = self._transactions.get_open(txn, trio.current_time())
        return self._enqueue_commit(_PendingCommit(staged, told, whole=False))

    def apply(self, txn: str, writes: dict[RecordKey, bytes | None], told: CommitCallback) -> None:
        """Commit a whole transaction under a client-chosen id, and pass the result to the callback `told`.

        Each value in `writes` is JSON text, or None for a delete.  A failed transaction is aborted, so that a late duplicate of the request
        fails too.  A transaction with an unknown outcome is not aborted.

        Raises:
            TransactionError, StorageError: The commit was not started.
        """
        try:
            staged = self._transactions.register_complete(txn, writes)
        except TooLarge:
            self._transactions.discard_expired(trio.current_time())
            try:
                staged = self._transactions.register_complete(txn, writes)
            except TooLarge as error:
                if self._transactions.is_undecided(txn):  # an earlier copy of the request may have been committed
                    raise undecided(txn, str(error)) from None
                self._transactions.mark_rejected(txn)
                raise
        self._enqueue_commit(_PendingCommit(staged, told, whole=True))

    def _enqueue_commit(self, waiting: _PendingCommit) -> _PendingCommit:
        if self._closed or self._refusal:
            txn_id, why = waiting.staged.txn_id, self._refusal or "the daemon is stopping"
            if waiting.whole:
                self._transactions.forget(txn_id)
            raise undecided(txn_id, why) if self._transactions.is_undecided(txn_id) else StorageError(why)
        waiting.staged.committing = True
        self._queue.append(waiting)
        if self._flushing:
            if self._gathered is not None and len(self._queue) >= self._expected:
                self._gathered.set()
        elif self._is_compaction_behind():
            pass  # the snapshot task wakes the writer when it ends
        elif (self._duration < self.at_once or (self._duration < ALONE and self.is_alone())) and len(waiting.staged.writes) < LARGE:
            self._flushing = True
            self._write_at_once()
        else:
            self._flushing = True
            self._wake_writer()
        return waiting

    def _write_at_once(self) -> None:
        """Write the queued commits in the calling task."""
        try:
            batch = self._take_next_batch()
            try:
                transactions = self._append_batch(batch)
            except Exception as error:  # noqa: BLE001  # the committing clients receive every error, including defects
                self.fail_batch(batch, error)
            else:
                self.succeed(batch, transactions, None)
            self._batch = []
            self._release_storage_access()
            self._start_snapshot_if_due()
        except Exception as error:  # noqa: BLE001  # logged here, and raised by the engine's owner
            self._stop_after_defect(error)

    def _take_next_batch(self) -> list[_PendingCommit]:
        """Move all queued commits into a batch and return it."""
        self._batch, self._queue = self._queue, []
        self.begin_write(len(self._batch))
        return self._batch

    def _wake_writer(self) -> None:
        """Wake the writer task, starting it if necessary."""
        if self._turn is None:
            self._turn = trio.Event()
            spawn_system_task(self._supervise_writer)
        self._turn.set()

    async def _supervise_writer(self) -> None:
        """Run the writer loop.  If it fails or is cancelled, fail all waiting commits."""
        try:
            await self._run_writer()
        except trio.Cancelled:  # the program is exiting because another task failed
            self._fail_pending_commits("the daemon is stopping")
            raise
        except Exception as error:  # noqa: BLE001  # raised by the engine's owner
            self._stop_after_defect(error)

    async def _run_writer(self) -> None:
        while True:
            assert self._turn is not None
            await self._turn.wait()
            if self._ended:
                return
            self._turn = trio.Event()
            if len(self._queue) < self._expected:
                await self.wait_for_more_commits(min(self._duration / 10, 0.002))
            if self._queue:  # empty if the waiting commits were cancelled
                await self._write_batch()
            self._release_storage_access()
            self._start_snapshot_if_due()

    async def _write_batch(self) -> None:
        batch = self._take_next_batch()
        try:
            transactions, changes = await self.persist(batch)
        except Exception as error:  # noqa: BLE001  # the committing clients receive every error
            self.fail_batch(batch, error)
        else:
            self.succeed(batch, transactions, changes)
        self._batch = []
        self._expected = len(batch) + len(self._queue)

    async def wait_for_more_commits(self, seconds: float) -> None:
        """Wait up to `seconds` for more commits to join the next batch.  Stop early once the expected number has arrived."""
        if seconds > IN_PLACE / 10:
            self._gathered = trio.Event()
            with trio.move_on_after(seconds):
                await self._gathered.wait()
            self._gathered = None

    async def _take_turn(self) -> None:
        """Wait for exclusive access to the storage, which lasts until `_release_storage_access`."""
        if self._flushing:
            self._other = current_task()

            def abort_wait(_: object) -> Abort:
                self._other = None
                return Abort.SUCCEEDED

            await wait_task_rescheduled(abort_wait)
        self._flushing = True

    def begin_write(self, number: int) -> None:
        """Do nothing.  Subclasses override this hook, which runs before `number` transactions are written."""

    async def persist(self, batch: list[_PendingCommit]) -> tuple[list[Transaction], Changes | None]:
        """Make a batch durable and return its transactions.  For a large batch, also return the precomputed changes to the records."""
        large = sum(len(item.staged.writes) for item in batch) >= LARGE
        allowed = min(len(batch) * _IN_PLACE_PER_COMMIT, 10 * IN_PLACE)
        if self._duration < max(allowed, IN_PLACE) and not large:
            return self._append_batch(batch), None
        transactions = await self.run_blocking(self._append_batch, batch)
        return transactions, await self.run_blocking(self._records.compute_changes, transactions) if large else None

    def _append_batch(self, batch: list[_PendingCommit]) -> list[Transaction]:
        transactions = self._records.number_transactions([(item.staged.txn_id, item.staged.writes) for item in batch])
        began = time.monotonic()
        self._storage.append(transactions)
        if self._mark is not None:
            self._mark.write(transactions[-1].commit_ts)
        self._duration = time.monotonic() - began
        return transactions

    async def run_blocking(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Run a blocking function in a thread, or directly if the state is only in memory."""
        if self.settings.use_memory:
            return function(*arguments)
        return await trio.to_thread.run_sync(function, *arguments)

    def succeed(self, batch: list[_PendingCommit], transactions: list[Transaction], changes: Changes | None) -> None:
        """Make durable transactions visible, then acknowledge them."""
        self._transactions.clear_undecided()
        if self.failures.pending:
            self.failures.record_success(trio.current_time())
        size = sum(item.staged.size for item in batch)
        self._bytes_since_snapshot += size
        self._bytes_since_compaction += size
        if changes is not None:
            self._records.install_changes(changes, transactions[-1].commit_ts)
        for transaction in transactions:
            if changes is None:
                self._records.apply(transaction)
            self._transactions.mark_committed(transaction)
        for item, transaction in zip(batch, transactions, strict=True):
            item.told(transaction.commit_ts)

    def fail_batch(self, batch: list[_PendingCommit], error: Exception) -> None:
        """Report `error` to each commit of the batch.  Report an unknown outcome if this or an earlier attempt may have reached the disk."""
        reason = (error.strerror or str(error)) if isinstance(error, OSError) else str(error)
        self.failures.record_failure(len(batch), sum(item.staged.size for item in batch), reason, trio.current_time())
        if isinstance(error, OSError):
            error = StorageError(f"the commit could not be written: {reason}; nothing of it was applied")
        unknown = isinstance(error, UnknownOutcomeError)
        if unknown or not self._storage.in_doubt:
            self._transactions.clear_undecided()
        for item in batch:
            txn_id, told = item.staged.txn_id, error
            item.staged.committing = False
            if unknown or self._transactions.is_undecided(txn_id):
                self._transactions.undecided(txn_id)
                told = error if unknown else undecided(txn_id, reason)
            elif item.whole:
                self.abort(txn_id)
            item.told(type(told)(*told.args) if isinstance(told, StorageError) else told)  # a copy, so that each gets its own traceback

    def _release_storage_access(self) -> None:
        """Give up access to the storage and wake the next user.  A waiting task goes before queued commits, except during `close`."""
        writable = bool(self._queue) and not self._is_compaction_behind()
        self._flushing = writable or self._other is not None
        if self._other is not None and not (writable and self._closed):
            other, self._other = self._other, None
            reschedule(other)
        elif writable:
            self._wake_writer()

    # ---- health

    async def probe_if_failing(self) -> None:
        """Try the disk if commits were failing and none has tried it lately.

        A load balancer sends no commits to a sick daemon, so no commit would show its recovery.
        """
        if self._closed or self._keeping is not None or not self.failures.is_probe_due(trio.current_time()):
            return
        self._keeping = trio.Event()  # only one task may wait for the storage, so take the place of the snapshot task
        try:
            with trio.CancelScope(shield=True):
                await self._run_between_commits(self._storage.probe, self.failures.size)
        except OSError, StorageError, DamageError:
            self.failures.record_failed_probe(trio.current_time())
        except Exception as error:  # noqa: BLE001  # logged here, and raised by the engine's owner
            self._stop_after_defect(error)
        else:
            if self.failures.is_probe_due(trio.current_time()):  # otherwise a commit has given a better answer meanwhile
                self.failures.record_success(trio.current_time())
        finally:
            self._end_keeping()

    # ---- defects

    def _stop_after_defect(self, error: Exception) -> None:
        """Stop committing after an unexpected exception, and arrange for the exception to be raised."""
        what = f"{type(error).__name__}: {error}"
        if self.defect is None:
            self.defect = error
            self._log(f"defect: the engine failed, and commits nothing any more: {what}")
        self._fail_pending_commits(f"the daemon has a defect, and ends ({what})")
        if self.on_defect is not None:
            self.on_defect()
        else:
            spawn_system_task(_raise, error)

    def _fail_pending_commits(self, why: str) -> None:
        """Reject future commits, fail all waiting ones, and wake any task that waits for the storage."""
        self._refusal = self._refusal or why
        batch, self._batch = self._batch, []
        queue, self._queue = self._queue, []
        for item in (*batch, *queue):
            txn_id = item.staged.txn_id
            item.staged.committing = False
            told: StorageError = undecided(txn_id, why)  # the commit may have reached the disk
            with suppress(Exception):  # the defect may recur here, and the other commits must still get a result
                if item in batch:
                    self._transactions.undecided(txn_id)
                elif not self._transactions.is_undecided(txn_id):
                    told = StorageError(f"{why}; nothing of the commit was applied")
            told.__cause__ = self.defect
            with suppress(Exception):
                item.told(told)
        self._flushing = False
        other, self._other = self._other, None
        if other is not None:
            reschedule(other)

    # ---- snapshots

    def _start_snapshot_if_due(self) -> None:
        """Start a snapshot, or only a compaction, if one is due."""
        if self._snapshots is None:
            self._trim_memory_if_due()
            return
        if self._keeping is not None or self._closed:
            return
        interval = self.settings.snapshot_interval
        many_commits = self.commit_ts - self._snapshot_ts >= interval
        many_bytes = self._bytes_since_snapshot >= max(self.snapshot_bytes, self._snapshots.size)
        with_snapshot = interval > 0 and (many_commits or many_bytes)
        if with_snapshot:
            self._bytes_since_snapshot = 0
        elif self.settings.storage != "log" or self._bytes_since_compaction < self.compaction_bytes:
            return
        self._bytes_since_compaction = 0
        self._keeping = trio.Event()
        spawn_system_task(self._snapshot_or_log_failure, with_snapshot)

    def _is_compaction_behind(self) -> bool:
        """Return whether commits must wait for the snapshot task.  A large state takes longer to write, so it allows more commits."""
        if self._keeping is None or self._snapshots is None:
            return False
        return self._bytes_since_compaction >= max(self.compaction_bytes, self._snapshots.size)

    async def _snapshot_or_log_failure(self, with_snapshot: bool) -> None:
        """Compact the storage, with or without a snapshot.  Only log a storage failure, because the events are still intact."""
        assert self._keeping is not None
        try:
            if with_snapshot:
                await self.snapshot()
            else:
                commit_ts = self.commit_ts
                await self.run_blocking(self._storage.archive, commit_ts)
                await self._run_between_commits(self._storage.compact, commit_ts)
        except (OSError, StorageError, DamageError) as error:
            self._log(f"no {'snapshot' if with_snapshot else 'compaction'} at commit_ts {self.commit_ts}: {error}")
            self._snapshot_ts = self.commit_ts  # retry when the next snapshot is due
        except Exception as error:  # noqa: BLE001  # logged here, and raised by the engine's owner
            self._stop_after_defect(error)
        finally:
            self._end_keeping()

    def _end_keeping(self) -> None:
        """Wake the commits, and any `close`, that wait for the snapshot task."""
        assert self._keeping is not None
        keeping, self._keeping = self._keeping, None
        keeping.set()
        if not self._flushing:
            self._release_storage_access()

    async def snapshot(self) -> int:
        """Write a snapshot of the current state, compact the storage, and return the snapshot's `commit_ts`.

        Raises:
            OSError: A write failed.  No transaction is lost.
            StorageError: The engine has stopped after a defect.
        """
        assert self._snapshots is not None, "a state that is kept in memory has no snapshots"
        records = self._records.copy()
        created_at = int(time.time())
        commit_ts = self.snapshot_label(records)
        # Without fsync, SQLite archives through the connection that commits use.
        exclusive = self.settings.storage == "sqlite" and not self.settings.fsync_on_commit
        if exclusive:
            await self._run_between_commits(self._storage.archive, commit_ts)

        lines: list[str] = []  # buffered, because `log` must not be called from a thread

        def write() -> None:
            assert self._snapshots is not None
            if not exclusive:
                self._storage.archive(commit_ts)  # a snapshot must not be ahead of the events
            self._snapshots.write(commit_ts, encode_snapshot_parts(records, created_at, commit_ts))
            if self.settings.retain_commits:
                lines.extend(self._snapshots.remove_damaged(commit_ts))
            self._snapshots.remove_old()

        await self.run_blocking(write)
        self._snapshot_ts = commit_ts
        await self._run_between_commits(self._storage.compact, commit_ts)
        self._log(f"snapshot written, commit_ts {commit_ts}, {len(records)} records")
        if self.settings.retain_commits:
            await self._run_between_commits(partial(self._trim_or_log_failure, log=lines.append), commit_ts)
            for line in lines:
                self._log(line)
        return commit_ts

    async def _run_between_commits(self, step: Callable[[int], None], commit_ts: int) -> None:
        await self._take_turn()
        try:
            if self._refusal:
                raise StorageError(self._refusal)
            await self.run_blocking(step, commit_ts)
        finally:
            self._release_storage_access()

    def snapshot_label(self, records: Records) -> int:
        """Return the `commit_ts` for a snapshot of `records`, which is the number of their last transaction."""
        return records.commit_ts

    # ---- retention

    def _trim_or_log_failure(self, snapshot_ts: int, log: Callable[[str], None]) -> None:
        """Trim the history, given the latest sound snapshot.  Only log a failure, because the next snapshot tries again."""
        before = self._storage.trimmed
        try:
            limit = self.find_trim_limit(snapshot_ts)
            if limit > before:
                self._storage.trim(limit, REMEMBERED)
        except (OSError, DamageError) as error:
            log(f"the history cannot be trimmed: {error}; the next snapshot tries again")
            return
        if self._storage.trimmed > before:
            log(f"history trimmed up to commit_ts {self._storage.trimmed}")

    def find_trim_limit(self, snapshot_ts: int) -> int:
        """Return the last transaction that neither the setting nor a recovery needs."""
        assert self._snapshots is not None
        return min(self.commit_ts - self.settings.retain_commits, self._snapshots.find_fallback(snapshot_ts, self._storage.trimmed))

    def _trim_memory_if_due(self) -> None:
        """Trim a history in memory once it is a quarter too long, which keeps the cost per commit constant."""
        retained = self.settings.retain_commits
        limit = self.commit_ts - retained
        if retained and limit - self._storage.trimmed > retained // 4:
            self._storage.trim(limit, REMEMBERED)

    # ---- reading

    def get(self, record: RecordKey) -> State:
        """Return the current state of a record."""
        return decode_cell(self._records.cell(_normalize_key(record)))

    def get_at_version(self, record: RecordKey, version: int) -> State:
        """Return the state of a record at `version`.  A version that does not exist reads like a record that was never written.

        Raises:
            TrimmedError: Retention has removed the version.
            DamageError: The history is damaged.
            StorageError: The history cannot be read.
        """
        record = _normalize_key(record)
        now = self._records.cell(record)
        if version == now.version:
            return decode_cell(now)
        if not 0 < version < now.version:
            return decode_cell(Cell(None, 0, 0))
        try:
            found = self._storage.find_write(record, version)
        except OSError as error:
            raise _build_read_error(error) from error
        except TrimmedError:
            raise _build_trimmed_version_error(record, version, now.version, self._storage.trimmed) from None
        if found is None:
            raise _build_missing_version_error(record, version)
        return decode_cell(Cell(found[0].value, version, found[1]))

    def list_keys(self, namespace: str, agent_id: str) -> list[str]:
        """Return the sorted keys of an agent's records, without deleted ones."""
        return [key for key, _ in self._records.scan((namespace or DEFAULT_NAMESPACE, agent_id))]

    def scan(self, namespace: str, agent_id: str, prefix: str) -> list[tuple[str, State]]:
        """Return (key, state) for an agent's records whose keys start with `prefix`, sorted by key and without deleted ones."""
        return [(key, decode_cell(cell)) for key, cell in self.scan_cells(namespace, agent_id, prefix)]

    def scan_cells(self, namespace: str, agent_id: str, prefix: str) -> list[tuple[str, Cell]]:
        """Return the same records as `scan`, but leave the values as JSON text, which is faster."""
        return self._records.scan((namespace or DEFAULT_NAMESPACE, agent_id), prefix)

    async def replay(self, namespace: str, agent_id: str, start_ts: int | None = None, end_ts: int | None = None) -> AsyncGenerator[Event]:
        """Yield an agent's transactions in order, from `start_ts` to `end_ts` inclusive.  Omit those committed after the replay starts.

        Raises:
            TrimmedError: Retention has removed, or may have removed, some of them.  The events yielded so far are correct.
            DamageError: The history is damaged.  The events yielded so far are correct.
            StorageError: The history cannot be read.
        """
        agent = (namespace or DEFAULT_NAMESPACE, agent_id)
        start = start_ts or 0
        end = self.commit_ts if end_ts is None else min(end_ts, self.commit_ts)
        latest = self._records.versions(agent, start, end)
        if self._storage.trimmed and max(start, 1) > end:
            return
        try:
            if max(start, 1) <= self._storage.trimmed:
                start = await self._skip_trimmed(agent)
            portions = self._storage.agent_transactions(agent, start, end)
            while (portion := await self.run_blocking(next, portions, None)) is not None:
                for transaction in portion:
                    event = build_replay_event(transaction, agent)
                    for key, _, version in event.operations:
                        if latest.get(key) == version:
                            del latest[key]
                    yield event
        except OSError as error:
            raise _build_read_error(error) from error
        for key, version in latest.items():
            raise _build_missing_version_error(RecordKey(*agent, key), version)

    async def _skip_trimmed(self, agent: Agent) -> int:
        """Return the first retained `commit_ts`, or raise TrimmedError if the agent wrote before it.  Cost: one more replay."""
        trimmed, end = self._storage.trimmed, self.commit_ts
        missing = sum(self._records.versions(agent, 0, end).values())  # a version counts the writes of its record
        portions = self._storage.agent_transactions(agent, trimmed + 1, end)
        while (portion := await self.run_blocking(next, portions, None)) is not None:
            for transaction in portion:
                missing -= sum((item.namespace, item.agent_id) == agent for item in transaction.operations)
        if missing:
            check_retained(1, self._storage.trimmed)
        return trimmed + 1


async def _raise(error: Exception) -> None:
    raise error


def _build_missing_version_error(record: RecordKey, version: int) -> DamageError:
    name = ":".join(record)[:200]
    return DamageError(f"the history is damaged: it lacks version {version} of {name!r}; restore the data directory from a copy")


def _build_trimmed_version_error(record: RecordKey, version: int, current: int, trimmed: int) -> TrimmedError:
    name = ":".join(record)[:200]
    return TrimmedError(
        f"version {version} of {name!r} was trimmed with the history up to commit_ts {trimmed} (STATEHOUSE_RETAIN_COMMITS): "
        f"read a later version, up to the current {current}, or use a backup"
    )


def _build_read_error(error: OSError) -> StorageError:
    advice = "; try again, or raise the daemon's limits" if is_shortage(error) else ""
    return StorageError(f"the history cannot be read: {error}{advice}")


def import_sqlite_storage() -> type[SqliteStorage]:
    """Import the SQLite storage on first use, because it needs an optional dependency."""
    try:
        from .storage_sqlite import SqliteStorage  # noqa: PLC0415
    except ImportError as error:
        raise DirectoryError("STATEHOUSE_STORAGE=sqlite needs apsw: pip install apsw") from error
    return SqliteStorage


def _normalize_key(record: RecordKey) -> RecordKey:
    """Return the record key with an empty namespace replaced by the default one."""
    return record if record.namespace else RecordKey(DEFAULT_NAMESPACE, record.agent_id, record.key)
