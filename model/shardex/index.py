"""The index, which is a directory with immutable shards, a manifest, and a log of newer transactions.

- `manifest`, `manifest.copy`: the list of shards, and the last transaction that they include.
- `shards/G-N.shard`: postings written by flush number G.  A shard is replaced, but never modified.
- `log/`: transactions that are not yet in shards.
- `log.end`: how far the log has reached.  See `wal/end_mark.py`.
- `damaged/`: copies of the damaged files that a recovery dropped.
- `lock`: the writer's lock.  See `lock.py`.

**Writing.**  By default, a transaction is durable in the log before the call returns.  When enough postings are pending or the log is long
(see `backlog.py`), `flush` moves the postings to the nearest shards.  It writes the new shards, then the manifest, and only then removes
old shards and truncates the log.  A crash between any two steps leaves a consistent index, because recovery replays exactly the
transactions after the manifest's last one.

**Reading** never waits for the writer.  Any number of threads may search while one writes.  A read-only process takes no lock.

All calls block.  Each rule is a small method, so that a planted bug can override it.
"""

import errno
import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Self

import msgspec
import numpy as np
from numpy.typing import ArrayLike, NDArray

from ..wal.examining import read_log
from ..wal.report import DamageError as LogDamageError
from ..wal.report import Report
from ..wal.segmented import SegmentedLog
from .backlog import Backlog
from .changes import Changes
from .creation import SHARD_FILE, write_new_index
from .errors import DamageError, DirectoryError, InputError, ShardexError, StorageError, UnknownOutcomeError
from .flushing import Flush
from .lock import Lock
from .log_checks import build_refusal, find_damage, find_losses, open_mark
from .manifest import Lost, Manifest, is_written, read_manifest, write_manifest
from .postings import Posting, Rows, Transaction, as_documents, as_vectors
from .replay import LOG, SHARDS, Progress, Replay
from .search import Found, View, search_view
from .settings import Config

__all__ = ["Shardex", "Stats", "explain_os_error"]


class Stats(msgspec.Struct, frozen=True):
    """Statistics of an index.

    Attributes:
        shards: The number of shards.
        postings: The number of live postings.
        pending: The number of postings that are only in the log.
        removed: The number of removed postings that still take space in shards.
        documents: The number of distinct documents.
        transactions: The number of the last transaction.
        memory: Bytes of index data loaded into memory.
        disk: Total size of the files in bytes.
        lost: A description of each loss that a recovery has reported.
    """

    shards: int
    postings: int
    pending: int
    removed: int
    documents: int
    transactions: int
    memory: int
    disk: int
    lost: tuple[str, ...]


_LOG = logging.getLogger("shardex")


class Shardex:
    """A crash-safe vector index in a directory.

    Get one from `create` or `open`.  Call `close` when done, or use the index in a `with` block.
    """

    log_type = SegmentedLog
    replay_type = Replay
    changes_type = Changes
    flush_type = Flush

    def __init__(self, directory: Path, manifest: Manifest, lock: Lock | None, log: SegmentedLog | None) -> None:
        self.directory = directory
        self.config = manifest.config
        self.manifest = manifest
        self._lock = lock
        self._log = log
        self._changes = self.changes_type(self.config.vector_size)
        self._generation = manifest.generation
        self._flush_at = self.config.pending
        self._unsynced = False
        self._broken = ""
        self._progress: Progress | None = None

    def _adopt_replay(self, replay: Replay) -> Self:
        """Adopt the state that a replay produced, and return the index."""
        self.replayed, self.skipped = replay.replayed, replay.skipped
        self.given_up = tuple(replay.given_up)
        self._number, self._lost, self._view = replay.number, tuple(replay.lost), replay.view
        self._backlog = replay.backlog
        return self

    # ---- opening

    @classmethod
    def create(cls, directory: Path | str, config: Config | None = None, *, progress: Progress | None = None) -> Self:
        """Create an empty index and open it for writing.

        Args:
            directory: The directory of the index.  It is created if necessary.
            config: The settings, which cannot be changed later.  The default is `Config()`.
            progress: Called with (phase, done, total) during opening and later flushes.

        Raises:
            DirectoryError: The directory already holds an index, or cannot be used.
        """
        directory = Path(directory)
        try:
            write_new_index(directory, config or Config())
        except OSError as error:
            raise explain_os_error(directory, error) from error
        return cls.open(directory, progress=progress)

    @classmethod
    def open(cls, directory: Path | str, *, read_only: bool = False, progress: Progress | None = None) -> Self:
        """Open an index and replay its log.  This also recovers from a crash, unless a file is damaged.

        Args:
            directory: The directory of the index.
            read_only: Take no lock and write nothing.  Another process may write meanwhile, and `refresh` loads its changes.
            progress: Called with (phase, done, total) during opening and later flushes.  Unused if `read_only` is set.

        Raises:
            DirectoryError: There is no index, or a newer version wrote it.
            BusyError: Another process has the index open for writing.
            DamageError: A file is damaged.  `CrashRecovery` can save the rest.
        """
        return cls._open_read_only(Path(directory)) if read_only else cls.recovered(Path(directory), strict=True, progress=progress)

    @classmethod
    def recovered(cls, directory: Path, *, strict: bool, progress: Progress | None = None, work: str = "writing to") -> Self:
        """Open an index for writing.  This is the shared implementation of `open` and `CrashRecovery.recover`.

        Unless `strict` is set, read all files, drop the damaged data, and list it in `lost`.  Copies of the damaged files go to the folder
        `damaged`.  `work` is the activity to record in the lock file.
        """
        lock = log = None
        try:
            read_manifest(directory)  # fail before creating a lock file in a directory that is not an index
            lock = Lock(directory, work)
            manifest, wrong = read_manifest(directory)
            if wrong:
                write_manifest(directory, manifest)
            index = cls(directory, manifest, lock, None)
            index._progress = progress
            replay = cls.replay_type(directory, manifest, index._changes, strict=strict, progress=progress)
            log = index._log = cls.log_type.open(
                directory / LOG,
                segment_size=manifest.config.segment_size,
                progress=partial(progress, "read the log") if progress else None,
                accept=partial(index._check_log_for_damage, replay),
                mark=open_mark(directory),
            )
            if not strict:
                replay.drop_damaged()
            replay.run(log)
            index._adopt_replay(replay)
            index.clear()
        except BaseException as error:
            if log is not None:
                with suppress(OSError):
                    log.close()
            if lock is not None:
                lock.restore()
            if isinstance(error, OSError):
                raise explain_os_error(directory, error) from error
            if isinstance(error, LogDamageError):
                raise DamageError(str(error)) from error
            raise
        return index

    def _check_log_for_damage(self, replay: Replay, log: SegmentedLog) -> None:
        """Check a log for damage before opening modifies it.

        If the log's last records are lost, record that in the manifest now.  Opening starts a new segment, which would hide the loss.
        """
        if any(not lost.last for lost in replay.check(log.report)) and tuple(replay.lost) != self.manifest.lost:
            self._generation += 1
            self.manifest = msgspec.structs.replace(self.manifest, generation=self._generation, lost=tuple(replay.lost))
            write_manifest(self.directory, self.manifest)

    @classmethod
    def _open_read_only(cls, directory: Path) -> Self:
        """Open the index read-only.  Retry if a flush happens between reading the manifest and reading the log."""
        manifest, _ = read_manifest(directory)
        while True:
            failure: DamageError | OSError | None = None
            index = cls(directory, manifest, None, None)
            try:
                replay = cls.replay_type(directory, manifest, index._changes, strict=True)
                report, records = read_log(directory / LOG, open_mark(directory), manifest.sequence)
                if lost := find_losses(manifest, find_damage(directory, manifest, report)):
                    failure = build_refusal(lost)
                else:
                    replay.take_in(records)
            except (DamageError, OSError) as error:
                failure = error
            except LogDamageError as error:
                failure = DamageError(str(error))
            before, (manifest, _) = manifest, read_manifest(directory)
            if manifest.generation == before.generation:
                if failure is None:
                    return index._adopt_replay(replay)
                raise explain_os_error(directory, failure) if isinstance(failure, OSError) else failure

    # ---- reading

    def __len__(self) -> int:
        return self._view.size

    @property
    def view(self) -> View:
        """An immutable snapshot of the index's current state."""
        return self._view

    @property
    def transactions(self) -> int:
        """The number of the last transaction."""
        return self._number

    @property
    def lost(self) -> tuple[Lost, ...]:
        """All losses that recoveries of this index have reported."""
        return self._lost

    @property
    def log_report(self) -> Report:
        """The state in which the log was found when the index was opened for writing."""
        return Report() if self._log is None else self._log.report

    def search(self, vector: ArrayLike, k: int = 10, slop: int | None = None, *, exact: bool = False) -> list[Found]:
        """Find the `k` postings with the highest cosine similarity to `vector`.

        Args:
            vector: The query, with `config.vector_size` elements.
            k: The number of results.
            slop: The search effort, in shards' worth of postings.  A higher value improves recall.  The default is `config.slop`.
            exact: Compare the query with every posting.

        Returns:
            The results, best first.  There are fewer than `k` only if the index has fewer postings.

        Raises:
            InputError: The vector has the wrong size, is not finite or is all zeros, or `k` or `slop` is less than 1.
            DamageError: A shard that the search needs is damaged.
        """
        slop = self.config.slop if slop is None else slop
        for name, value in (("k", k), ("slop", slop)):
            if not isinstance(value, int | np.integer) or value < 1:
                raise InputError(f"{name} is {value!r}: it must be a whole number of at least 1")
        wanted = as_vectors([vector], self.config.vector_size)[0]
        while True:
            view = self._view
            try:
                return search_view(view, wanted, int(k), None if exact else int(slop))
            except FileNotFoundError as error:
                if not self._was_replaced(view):
                    advice = "restore it from a copy, or give it up with `shardex recover`"
                    raise DamageError(f"{error.filename} is missing: {advice}") from error

    def _was_replaced(self, view: View) -> bool:
        """Return whether a flush has replaced `view`.  A read-only index first refreshes if another process has flushed."""
        if self._lock is None and view is self._view and read_manifest(self.directory)[0].generation > self.manifest.generation:
            self.refresh()
        return view is not self._view

    def refresh(self) -> None:
        """Load the changes that other processes have made since this read-only index was opened.  Do nothing in a writable index.

        Raises:
            DirectoryError, DamageError: As for `open`.
        """
        if self._lock is None:
            newer = type(self)._open_read_only(self.directory)
            self.manifest, self._number, self._lost, self._view = newer.manifest, newer._number, newer._lost, newer._view

    def stats(self) -> Stats:
        """Return statistics of the index.  Cost: reads the document ids of all shards."""
        while True:
            view = self._view
            try:
                return self._compute_stats(view)
            except FileNotFoundError:
                if not self._was_replaced(view):
                    raise

    def _compute_stats(self, view: View) -> Stats:
        documents = np.concatenate([view.pending_rows().documents, *(part.documents() for part in view.parts)])
        return Stats(
            shards=len(view.parts),
            postings=view.size,
            pending=view.pending_count,
            removed=sum(len(part.shard) - part.live_count for part in view.parts),
            documents=len(np.unique(documents, axis=0)),
            transactions=self._number,
            memory=view.pending.vectors.nbytes + sum(part.shard.cached_bytes for part in view.parts),
            disk=sum(path.stat().st_size for path in self.directory.rglob("*") if path.is_file()),
            lost=tuple(map(str, self._lost)),
        )

    # ---- writing

    def add_postings(self, postings: Iterable[Posting] | Rows, *, replace: bool = False, durable: bool = True) -> int:
        """Add postings in one transaction.  A posting replaces an older one with the same document, start and length.

        Args:
            postings: The postings to add.
            replace: Also remove all other postings of these documents, in the same transaction.
            durable: Sync before returning.  If False, a crash may undo the transaction until `sync` has returned.

        Returns:
            The number of the transaction.  If `postings` is empty, the number of the previous one.

        Raises:
            InputError: A posting is invalid.  Nothing was added.
            StorageError: The disk failed.  Nothing was added, unless the error is an `UnknownOutcomeError`.
        """
        rows = postings if isinstance(postings, Rows) else Rows.from_postings(postings, self.config.vector_size)
        if rows.vectors.shape[1] != self.config.vector_size:
            size = rows.vectors.shape[1]
            raise InputError(f"the vectors have {size} numbers, and the index has vectors of {self.config.vector_size}")
        rows.check_unique()
        removed = np.unique(rows.documents, axis=0) if replace else as_documents(())
        return self.commit(removed, rows, durable=durable) if len(rows) else self._number

    def remove_documents(self, documents: Iterable[int], *, durable: bool = True) -> int:
        """Remove all postings of some documents in one transaction.

        Args:
            documents: The ids of the documents.  Unknown ids are ignored.
            durable: As for `add_postings`.

        Returns:
            The number of postings removed.

        Raises:
            InputError: An id is not an unsigned 128-bit integer.
            StorageError: The disk failed, as for `add_postings`.
        """
        gone = as_documents(documents)
        before = len(self)
        if len(gone):
            self.commit(gone, Rows.empty(self.config.vector_size), durable=durable)
        return before - len(self)

    def commit(self, removed: NDArray[np.uint64], added: Rows, *, durable: bool) -> int:
        """Commit a transaction that removes the documents `removed` and then adds `added`.  Return its number."""
        log = self._require_writable_log()
        number = self._number + 1
        if len(added) >= self.config.pending:  # bypass the log, which would write the postings twice and copy them in memory
            self._write_shards(self._changes.mark_gone(self._view, removed, added), number, added)
            return number
        view = self._changes.apply(self._view, removed, added)
        records = self.records(number, removed, added)
        try:
            log.append(records)
        except OSError as error:
            full = error.errno in (errno.ENOSPC, errno.EDQUOT) and not log.failed  # an fsync of earlier records can also report a full disk
            raise self._handle_write_error(error, harmless=full) from error
        self._unsynced = True
        self._backlog.count_transaction(sum(map(len, records)), len(removed), self._view, view)
        needs_flush = view.pending_count >= self._flush_at or self._backlog.is_due
        if durable or needs_flush:  # a flush needs the sync anyway, and the caller must see its failure
            self.sync()
        self._number, self._view = number, view
        if needs_flush:
            self._flush_at = view.pending_count + self.config.pending // 4  # when to retry if this flush fails
            self._backlog.postpone()
            try:
                self.flush()
            except ShardexError as error:  # the transaction is safe in the log, so the call must not fail
                _LOG.warning("%s: a flush failed, so the log grows until one succeeds: %s", self.directory, error)
        return number

    def records(self, number: int, removed: NDArray[np.uint64], added: Rows) -> list[bytes]:
        """Encode a transaction as log records.  There is only one record, which makes the transaction atomic."""
        return [Transaction.from_changes(number, removed, added).encode()]

    def sync(self) -> None:
        """Make all earlier transactions durable.

        Raises:
            UnknownOutcomeError: The sync failed.  Reopen the index to learn which transactions survived.
        """
        if self._unsynced:
            try:
                self._require_writable_log().sync()
            except OSError as error:
                raise self._handle_write_error(error, harmless=False) from error
            self._unsynced = False

    def _require_writable_log(self) -> SegmentedLog:
        """Return the log, or raise if the index is read-only, closed, or unusable after a disk error."""
        if self._broken:
            raise UnknownOutcomeError(self._broken)
        if self._log is None:
            why = "was opened for reading only" if self._lock is None else "is closed"
            raise DirectoryError(f"the index in {self.directory} {why}: open it for writing")
        return self._log

    def _handle_write_error(self, error: OSError, *, harmless: bool) -> StorageError:
        """Return the error for a failed write.  Unless it is `harmless`, also block all writes until the index is reopened."""
        reason = f"the disk of {self.directory} refused a write: {error.strerror or error}"
        if harmless:
            return StorageError(f"{reason}; nothing was changed")
        self._broken = f"{reason}; open the index again"
        return UnknownOutcomeError(f"{self._broken}, which shows whether the last change was made")

    # ---- from the log to shards

    def flush(self) -> None:
        """Move all pending transactions from the log to shards.

        Cost: rewrites each shard that receives postings.

        Raises:
            StorageError: The disk failed.  All durable transactions are still in the index.
            DamageError: A shard that must be rewritten cannot be read.
        """
        self._require_writable_log()
        if self._number > self.manifest.applied or self._lost != self.manifest.lost:
            self._write_shards(self._view, self._number)

    def _write_shards(self, view: View, number: int, *extra: Rows) -> None:
        """Write `view` plus the `extra` postings to shards, as the state after transaction `number`.

        The log is synced first.  The manifest names the record at which replay starts, so a power loss must not shorten the log below that
        record.
        """
        self.sync()
        self._require_writable_log().sync_mark()  # cheap compared with a flush, and limits how far a power loss can set the mark back
        self._generation += 1
        flush = self.flush_type(self.directory, self.config, self._generation, self._progress)
        flush.extra += extra
        try:
            manifest, view = flush.run(view, number, self._require_writable_log().next_sequence, self._lost)
        except OSError as error:
            raise self._handle_write_error(error, harmless=True) from error
        try:
            self.publish(manifest)
        except OSError as error:
            if not is_written(self.directory, manifest):
                flush.discard()
            raise self._handle_write_error(error, harmless=not self.may_count(manifest)) from error
        self.manifest, self._number, self._view = manifest, number, view
        self._changes = self.changes_type(self.config.vector_size)
        self._flush_at = self.config.pending
        self._backlog = Backlog(self.config)
        self.clear()

    def publish(self, manifest: Manifest) -> None:
        """Write the manifest, which switches the index to the new shards.  The old shards and the log are not yet removed."""
        write_manifest(self.directory, manifest)

    def may_count(self, manifest: Manifest) -> bool:
        """Return whether a manifest whose write failed may still take effect when the index is reopened."""
        return is_written(self.directory, manifest)

    def clear(self) -> None:
        """Remove the log segments and shards that the manifest no longer needs.  After an error, leave the rest for the next call."""
        with suppress(OSError):
            self._require_writable_log().truncate_before(self.manifest.sequence)
            used = {entry.file for entry in self.manifest.shards}
            for path in sorted((self.directory / SHARDS).iterdir()):
                if SHARD_FILE.fullmatch(path.name) and path.name not in used:
                    path.unlink()

    # ---- closing

    def close(self) -> None:
        """Make all transactions durable, and release the write lock.

        Raises:
            StorageError: Transactions that were committed with `durable=False` may be lost.
        """
        log, self._log = self._log, None
        if log is None or self._lock is None:
            return
        good = False
        try:
            log.close()
            good = not self._broken
        except OSError as error:
            if not self._broken:  # otherwise the failure was already reported
                raise self._handle_write_error(error, harmless=False) from error
        finally:
            self._lock.release(good=good)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def explain_os_error(directory: Path, error: OSError) -> ShardexError:
    """Convert an OSError into a `DirectoryError` that suggests a remedy."""
    advice = {
        errno.ENOSPC: "free some space",
        errno.EDQUOT: "free some space",
        errno.EACCES: "give this user the right to write there, or open it for reading only",
        errno.EPERM: "give this user the right to write there, or open it for reading only",
        errno.EROFS: "mount it for writing, or open the index for reading only",
        errno.ENOTDIR: "name a directory",
        errno.EEXIST: "name a directory",
        errno.ENOENT: "name a directory that holds an index",
    }.get(error.errno or 0, "look at the disk")
    where = f" ({os.fsdecode(error.filename)})" if error.filename and os.fsdecode(error.filename) != os.fspath(directory) else ""
    return DirectoryError(f"the index in {directory} cannot be used: {error.strerror or error}{where}; {advice}")
