"""The index: a directory with shards, a manifest and a log.

==========================  ==========================================================================================================
`manifest`, `.copy`         which shards there are, and up to which transaction they hold everything
`shards/G-N.shard`          postings, written by the G-th flush; never changed
`log/`                      transactions that are not in shards yet
`log.end`                   how far the log has reached; see `wal/end_mark.py`
`damaged/`                  copies of files that a recovery has given up
`lock`                      who writes; see `lock.py`
==========================  ==========================================================================================================

**Writing.**  A transaction is durable in the log before it is answered.  When enough postings wait there, `flush` moves them to the nearest
shards: new files first, then the manifest that names them, and only then are old files and the log cut.  A crash between any two of these
leaves an index that is whole: the manifest says which transactions its shards have, and only later ones are taken from the log.

**Reading** never waits.  Any number of threads may search while one writes.  A process that only reads opens the index without the lock.

All calls block.  Each rule is a small method: planted bugs override one.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Self

import msgspec
import numpy as np
from numpy.typing import ArrayLike, NDArray

from ..wal.end_mark import End
from ..wal.examining import read_log
from ..wal.ordinary import make_directory
from ..wal.reading import find_segments
from ..wal.report import DamageError as LogDamageError
from ..wal.report import Report
from ..wal.segmented import SegmentedLog
from .changes import Changes
from .errors import DamageError, DirectoryError, InputError, ShardexError, StorageError, UnknownOutcomeError
from .flushing import Flush
from .lock import Lock
from .log_checks import build_refusal, find_damage, find_losses, open_mark
from .manifest import FILES, Lost, Manifest, is_written, read_manifest, write_manifest
from .postings import Posting, Rows, Transaction, as_documents, as_vectors
from .replay import LOG, SHARDS, Progress, Replay
from .search import Found, View, search_view
from .settings import Config

__all__ = ["Shardex", "Stats", "explained"]


class Stats(msgspec.Struct, frozen=True):
    """An index in numbers.

    `pending` postings are in the log only; `removed` ones still take room in shards.  `memory` is bytes that were read, `disk` of files.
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


class Shardex:
    """A vector index.  `create` and `open` make one; `close` it, or use it in a `with` block."""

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

    def _begin(self, replay: Replay) -> Self:
        """Go on from what a replay has found."""
        self.replayed, self.skipped = replay.replayed, replay.skipped
        self.given_up = tuple(replay.given_up)
        self._number, self._lost, self._view = replay.number, tuple(replay.lost), replay.view
        return self

    # ---- opening

    @classmethod
    def create(cls, directory: Path | str, config: Config | None = None, *, progress: Progress | None = None) -> Self:
        """Make an empty index in a directory that has none, and open it.  `progress` is told of long flushes, too.

        Raises:
            DirectoryError: there is one, or the directory cannot be used.
        """
        directory = Path(directory)
        try:
            make_directory(directory / SHARDS)
            lock = Lock(directory, "writing to")
            try:
                if any((directory / name).exists() for name in FILES):
                    raise DirectoryError(f"there is an index in {directory} already: open it, or choose another directory")
                if any((directory / SHARDS).glob("*.shard")):
                    raise DirectoryError(f"{directory} has the shards of an index that lost its manifest: restore that, or remove them")
                if not find_segments(directory / LOG):  # so that a crash before the first segment does not look like its loss
                    with closing(open_mark(directory)) as mark:
                        mark.save(End())
                write_manifest(directory, Manifest(config or Config()))
            finally:
                lock.release()
        except OSError as error:
            raise explained(directory, error) from error
        return cls.open(directory, progress=progress)

    @classmethod
    def open(cls, directory: Path | str, *, read_only: bool = False, progress: Progress | None = None) -> Self:
        """Open an index, and take in what is in its log only.  After a crash nothing else is needed, unless a file is damaged.

        With `read_only` nothing is locked or written, and another process may write meanwhile; see `refresh`.

        Raises:
            DirectoryError: there is none, it is of a newer version, or another process writes to it (`BusyError`).
            DamageError: a file is damaged; `CrashRecovery` saves the rest.
        """
        return cls._watching(Path(directory)) if read_only else cls.recovered(Path(directory), strict=True, progress=progress)

    @classmethod
    def recovered(cls, directory: Path, *, strict: bool, progress: Progress | None = None, work: str = "writing to") -> Self:
        """Open an index for writing.  Unless `strict`, all files are read, and what is damaged is given up, and told of in `lost`.

        A copy of each damaged file is kept in the folder `damaged`.
        """
        lock = log = None
        try:
            read_manifest(directory)  # before a file is made in a directory that is no index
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
                accept=partial(index._accept_log, replay),
                mark=open_mark(directory),
            )
            if not strict:
                replay.drop_damaged()
            replay.run(log)
            index._begin(replay)
            index.clear()
        except BaseException as error:
            if log is not None:
                with suppress(OSError):
                    log.close()
            if lock is not None:
                lock.restore()
            if isinstance(error, OSError):
                raise explained(directory, error) from error
            if isinstance(error, LogDamageError):
                raise DamageError(str(error)) from error
            raise
        return index

    def _accept_log(self, replay: Replay, log: SegmentedLog) -> None:
        """Check a log before opening changes it.  A lost end is saved in the manifest first, because a new segment will cover it."""
        if any(not lost.last for lost in replay.check(log.report)) and tuple(replay.lost) != self.manifest.lost:
            self._generation += 1
            self.manifest = msgspec.structs.replace(self.manifest, generation=self._generation, lost=tuple(replay.lost))
            write_manifest(self.directory, self.manifest)

    @classmethod
    def _watching(cls, directory: Path) -> Self:
        """The index for reading only.  It is read again if a flush came between its manifest and its log."""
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
                    return index._begin(replay)
                raise explained(directory, failure) if isinstance(failure, OSError) else failure

    # ---- reading

    def __len__(self) -> int:
        return self._view.size

    @property
    def view(self) -> View:
        """The index as it is now; it does not change when the index does."""
        return self._view

    @property
    def transactions(self) -> int:
        """The number of the last transaction."""
        return self._number

    @property
    def lost(self) -> tuple[Lost, ...]:
        """What recoveries have given up, ever."""
        return self._lost

    @property
    def log_report(self) -> Report:
        """What was found in the log when the index was opened for writing."""
        return Report() if self._log is None else self._log.report

    def search(self, vector: ArrayLike, k: int = 10, slop: int | None = None, *, exact: bool = False) -> list[Found]:
        """The `k` postings whose vectors point most nearly in the direction of this one, best first; fewer if there are fewer.

        `slop` is how many shards it looks at (default: that of the settings).  `exact` looks at all.

        Raises:
            InputError: the vector is of another size, not finite or all zeros, or `k` or `slop` is less than 1.
            DamageError: a shard that it looks at is damaged.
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
                if not self._moved_on(view):
                    advice = "restore it from a copy, or give it up with `shardex recover`"
                    raise DamageError(f"{error.filename} is missing: {advice}") from error

    def _moved_on(self, view: View) -> bool:
        """Whether a flush has replaced a view whose file is gone.  In a process that only reads, the flush was another's."""
        if self._lock is None and view is self._view and read_manifest(self.directory)[0].generation > self.manifest.generation:
            self.refresh()
        return view is not self._view

    def refresh(self) -> None:
        """In an index that was opened for reading only: see what others have written since.

        Raises:
            DirectoryError, DamageError: as `open`.
        """
        if self._lock is None:
            newer = type(self)._watching(self.directory)
            self.manifest, self._number, self._lost, self._view = newer.manifest, newer._number, newer._lost, newer._view

    def stats(self) -> Stats:
        """The index in numbers.  Cost: reads the documents of all shards."""
        view = self._view
        documents = np.concatenate([view.fresh().documents, *(part.documents() for part in view.parts)])
        return Stats(
            shards=len(view.parts),
            postings=view.size,
            pending=view.waiting,
            removed=sum(len(part.shard) - part.alive for part in view.parts),
            documents=len(np.unique(documents, axis=0)),
            transactions=self._number,
            memory=view.pending.vectors.nbytes + sum(part.shard.memory for part in view.parts),
            disk=sum(path.stat().st_size for path in self.directory.rglob("*") if path.is_file()),
            lost=tuple(map(str, self._lost)),
        )

    # ---- writing

    def add_postings(self, postings: Iterable[Posting] | Rows, *, replace: bool = False, durable: bool = True) -> int:
        """Add postings in one transaction; returns its number.  One with the document, start and length of an older one replaces that.

        `replace` removes all other postings of these documents in the same transaction.  Without `durable` a crash may take it back
        until `sync` has returned.

        Raises:
            InputError: one of them cannot be used; nothing was added.
            StorageError: the disk refused: says whether nothing was added, or nobody knows.
        """
        rows = postings if isinstance(postings, Rows) else Rows.of(postings, self.config.vector_size)
        if rows.vectors.shape[1] != self.config.vector_size:
            size = rows.vectors.shape[1]
            raise InputError(f"the vectors have {size} numbers, and the index has vectors of {self.config.vector_size}")
        rows.check_unique()
        removed = np.unique(rows.documents, axis=0) if replace else as_documents(())
        return self.commit(removed, rows, durable=durable) if len(rows) else self._number

    def remove_documents(self, documents: Iterable[int], *, durable: bool = True) -> int:
        """Remove all postings of some documents in one transaction; returns how many there were.

        Raises:
            InputError: an id is no number of 128 bits.
            StorageError: the disk refused; see `add_postings`.
        """
        gone = as_documents(documents)
        before = len(self)
        if len(gone):
            self.commit(gone, Rows.none(self.config.vector_size), durable=durable)
        return before - len(self)

    def commit(self, removed: NDArray[np.uint64], added: Rows, *, durable: bool) -> int:
        """Carry out one transaction."""
        log = self._writer()
        number = self._number + 1
        if len(added) >= self.config.pending:  # by way of the log it would be written twice, and copied in memory
            self._move(self._changes.mark_gone(self._view, removed, added), number, added)
            return number
        view = self._changes.apply(self._view, removed, added)
        try:
            log.append(self.records(number, removed, added))
        except OSError as error:
            full = error.errno in (errno.ENOSPC, errno.EDQUOT) and not log.failed  # an fsync may say so, too, of what came before
            raise self._refused(error, harmless=full) from error
        self._unsynced = True
        if durable or view.waiting >= self._flush_at:  # a flush needs it, and whoever adds is told if it fails
            self.sync()
        self._number, self._view = number, view
        if view.waiting >= self._flush_at:
            self._flush_at = view.waiting + self.config.pending // 4  # the next try, if this one fails
            with suppress(ShardexError):  # the transaction is in the log, whatever becomes of the flush
                self.flush()
        return number

    def records(self, number: int, removed: NDArray[np.uint64], added: Rows) -> list[bytes]:
        """The log records of a transaction: one, so that it is there whole or not at all."""
        return [Transaction.of(number, removed, added).encode()]

    def sync(self) -> None:
        """Make durable what was added or removed.  Nobody is answered before this has returned.

        Raises:
            StorageError: whether it is shows when the index is opened again.
        """
        if self._unsynced:
            try:
                self._writer().sync()
            except OSError as error:
                raise self._refused(error, harmless=False) from error
            self._unsynced = False

    def _writer(self) -> SegmentedLog:
        """The log, for who may write."""
        if self._broken:
            raise UnknownOutcomeError(self._broken)
        if self._log is None:
            why = "was opened for reading only" if self._lock is None else "is closed"
            raise DirectoryError(f"the index in {self.directory} {why}: open it for writing")
        return self._log

    def _refused(self, error: OSError, *, harmless: bool) -> StorageError:
        """What to say of a write that failed.  Unless that was `harmless` nothing more is written before the index is opened again."""
        reason = f"the disk of {self.directory} refused a write: {error.strerror or error}"
        if harmless:
            return StorageError(f"{reason}; nothing was changed")
        self._broken = f"{reason}; open the index again"
        return UnknownOutcomeError(f"{self._broken}, which shows whether the last change was made")

    # ---- from the log to shards

    def flush(self) -> None:
        """Move everything from the log to shards.

        Cost: writes the shards anew that get postings.

        Raises:
            StorageError: the disk refused; everything is still there, and in the log, except perhaps what was not `durable`.
            DamageError: a shard that has to be written anew cannot be read.
        """
        self._writer()
        if self._number > self.manifest.applied or self._lost != self.manifest.lost:
            self._move(self._view, self._number)

    def _move(self, view: View, number: int, *extra: Rows) -> None:
        """Make `view` with the `extra` postings, which is the state after transaction `number`, that of the shards.

        The manifest says from which record of the log on to go on, so the log must not end before that one after a power loss.
        """
        self.sync()
        self._writer().sync_mark()  # cheap beside a flush, and it bounds how far a power loss can set the mark back
        self._generation += 1
        flush = self.flush_type(self.directory, self.config, self._generation, self._progress)
        flush.extra += extra
        try:
            manifest, view = flush.run(view, number, self._writer().next_sequence, self._lost)
        except OSError as error:
            raise self._refused(error, harmless=True) from error
        try:
            self.publish(manifest)
        except OSError as error:
            raise self._refused(error, harmless=not self.may_count(manifest)) from error
        self.manifest, self._number, self._view = manifest, number, view
        self._changes = self.changes_type(self.config.vector_size)
        self._flush_at = self.config.pending
        self.clear()

    def publish(self, manifest: Manifest) -> None:
        """From here on the new shards count.  What the old ones need is still there."""
        write_manifest(self.directory, manifest)

    def may_count(self, manifest: Manifest) -> bool:
        """Whether a manifest that could not be published may be found when the index is opened again."""
        return is_written(self.directory, manifest)

    def clear(self) -> None:
        """Remove what the manifest does not need, in log and shards.  What cannot be removed is left for next time."""
        with suppress(OSError):
            self._writer().truncate_before(self.manifest.sequence)
            used = {entry.file for entry in self.manifest.shards}
            for path in sorted((self.directory / SHARDS).iterdir()):
                if path.name not in used:
                    path.unlink()

    # ---- the end

    def close(self) -> None:
        """Make everything durable, and let others write.

        Raises:
            StorageError: what was added without `durable` may be lost.
        """
        log, self._log = self._log, None
        if log is None or self._lock is None:
            return
        good = False
        try:
            log.close()
            good = not self._broken
        except OSError as error:
            if not self._broken:  # else it was told
                raise self._refused(error, harmless=False) from error
        finally:
            self._lock.release(good=good)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def explained(directory: Path, error: OSError) -> ShardexError:
    """Why a directory cannot be used."""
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
