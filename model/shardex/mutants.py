"""Planted bugs: variants of Shardex that each break one rule.

Each bug subclasses a part of the index, so the index itself has no switches for them.  Each docstring explains the bug and ends with its
minimal trigger, which is the shortest schedule known to expose it.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ...properties._support.syncing import sync_file, sync_path
from ..wal.planted import EndsEarly, IgnoresFsyncErrors, IgnoresMark, SkipsSpareSync
from ..wal.segmented import SegmentedLog
from .changes import Changes
from .flushing import Flush
from .index import Shardex
from .manifest import Entry, Lost, Manifest, write_manifest
from .postings import Rows, Transaction, Vectors, as_documents
from .replay import Replay
from .scenario import LostFiles, RottingDisk, ShardexScenario
from .search import Found, Part, View
from .shard import encode
from .verification import Verification, Verifier

__all__ = [
    "AnswerBeforeFsync",
    "DamageTakenForTornTail",
    "DocumentsSortedAlone",
    "FsyncErrorLeftToTheNext",
    "HalfWrittenManifest",
    "KeptThoughRefused",
    "LogCutBeforeManifest",
    "ManifestBeforeShards",
    "NewestSegmentNotMissed",
    "RemovalsForgotten",
    "ReplaysTheLastAgain",
    "RestOfShardDropped",
    "SearchMissesTheLog",
    "ShardNameNotSynced",
    "ShardNotSynced",
    "SpareNotSynced",
    "TransactionInPieces",
    "UpdateStaysRemoved",
    "VerifySkipsTheLog",
]


class AnswerBeforeFsync(ShardexScenario):
    """A transaction is acknowledged after the write, without waiting for fsync.

    Skipping the fsync saves nine tenths of the time.  A kill loses nothing, because the kernel has the data, so tests that kill the process
    pass.  A power loss loses the last transactions.

    Minimal trigger: 2 actions (add; a power loss).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801  # named after the attribute that it overrides
        """An index that does not sync transactions."""

        def sync(self) -> None:
            """Skip the fsync."""


class FsyncErrorLeftToTheNext(ShardexScenario):
    """A failed fsync is ignored, on the assumption that the next one covers the same file.

    But the kernel marks the pages clean when it reports the error, so the next fsync succeeds without writing them.  The transaction is
    acknowledged and readable, but never reaches the disk.

    Minimal trigger: 3 actions (fsync fails for a moment; add; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index whose log ignores fsync errors."""

        log_type = IgnoresFsyncErrors


class _FramePerRecordLog(SegmentedLog):
    """A log that writes each record in a separate frame."""

    def append(self, records: Sequence[bytes]) -> int:
        for record in records:
            super().append([record])
        return self.next_sequence - 1


class TransactionInPieces(ShardexScenario):
    """Each posting of a transaction is logged as a separate record.

    One fsync still covers all the records.  But a power loss during that fsync may keep the first and lose the others, so recovery restores
    half of a document.

    Minimal trigger: 2 actions (add, with three postings; a power loss during its fsync keeps only the first records).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801
        """An index that splits transactions into several records."""

        log_type = _FramePerRecordLog

        def records(self, number: int, removed: NDArray[np.uint64], added: Rows) -> list[bytes]:
            """Return one record for the removals, if any, and one for each posting."""
            nobody = as_documents(())
            pieces = [Transaction.from_changes(number, nobody, added.take(slice(at, at + 1))).encode() for at in range(len(added))]
            return [*([Transaction.from_changes(number, removed, added.take(slice(0))).encode()] if len(removed) else []), *pieces]


class KeptThoughRefused(ShardexScenario):
    """A transaction is visible before it is logged, and stays visible if logging fails.

    The goal is that searches see new postings immediately.  On a full disk, the client gets an error stating that nothing changed, but
    finds its document until the next restart.

    Minimal trigger: 5 actions (the disk is full; three documents, of which the last needs another segment; search).
    """

    minimal: ClassVar[int] = 5

    class index(Shardex):  # noqa: N801
        """An index that applies a transaction before logging it."""

        def commit(self, removed: NDArray[np.uint64], added: Rows, *, durable: bool) -> int:
            """Update the view, then commit."""
            self._view = self._changes.apply(self._view, removed, added)
            return super().commit(removed, added, durable=durable)


class DamageTakenForTornTail(RottingDisk):
    """The first unreadable record is treated as the end of the log, wherever it is.

    That is correct for a last record that a crash has torn.  But one flipped bit in the middle then drops all later transactions, and
    recovery reports success.

    Minimal trigger: 4 actions (two documents; a bit of the first one's record flips; the process is killed).
    """

    minimal: ClassVar[int] = 4

    class index(Shardex):  # noqa: N801
        """An index whose log treats damage as a torn tail."""

        log_type = EndsEarly


class _OffByOneReplay(Replay):
    """A replay that also applies the manifest's last transaction."""

    def is_new(self, transaction: Transaction) -> bool:
        return transaction.number >= self._manifest.applied


class _NonReplacingChanges(Changes):
    """A variant of `Changes` that does not replace existing postings in shards."""

    def without(self, part: Part, removed: NDArray[np.uint64], added: Rows) -> Part:
        return super().without(part, removed, added.take(slice(0)))


class ReplaysTheLastAgain(ShardexScenario):
    """Replay starts at the last transaction in the shards, instead of the one after it.

    This off-by-one error is harmless while adding a posting again replaces it.  Here that look-up is also skipped, for speed.  After a
    restart, the last document before a flush appears twice.

    Minimal trigger: 3 actions (add; flush; the process is killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index with the off-by-one replay and without replacement in shards."""

        replay_type = _OffByOneReplay
        changes_type = _NonReplacingChanges


class ManifestBeforeShards(ShardexScenario):
    """The manifest lists new shards before they are written.

    The goal is that readers learn of new shards early.  A crash between the two steps leaves a manifest that lists missing files, and
    replay skips their transactions.

    Minimal trigger: 3 actions (add; flush; the process is killed once the manifest is renamed into place).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that writes the manifest before the shards."""

        class flush_type(Flush):  # noqa: N801
            """A flush that writes the manifest before the shards."""

            def run(self, view: View, number: int, sequence: int, lost: Sequence[Lost]) -> tuple[Manifest, View]:
                """Write the manifest, then the shards."""
                self._waiting: list[tuple[Path, Rows]] = []
                manifest, after = super().run(view, number, sequence, lost)
                write_manifest(self._folder.parent, manifest)
                for path, rows in self._waiting:
                    super().write_shard(path, rows)
                return manifest, after

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Queue the shard until the manifest is written."""
                self._waiting.append((path, rows))


class LogCutBeforeManifest(ShardexScenario):
    """The log is truncated after the new shards are written, but before the manifest is.

    Both steps are needed, so their order looks unimportant.  But the old shards stay in effect until the manifest is renamed into place,
    and the transactions that they lack are no longer in the log.

    Minimal trigger: 3 actions (add two documents, each in a new segment; the process is killed once the first segment is dropped).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that truncates the log too early."""

        def publish(self, manifest: Manifest) -> None:
            """Truncate the log, then write the manifest."""
            self._require_writable_log().truncate_before(manifest.sequence)
            super().publish(manifest)


class ShardNotSynced(ShardexScenario):
    """A shard is renamed into place without syncing its content.

    The rename is atomic, so no reader sees half a shard.  But after a power loss the file can exist and be empty, and the log no longer has
    its postings.

    Minimal trigger: 3 actions (add; flush; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that does not sync the content of shards."""

        class flush_type(Flush):  # noqa: N801
            """A flush that syncs only the directory."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Write and rename the shard, then sync only the directory."""
                partial = path.with_suffix(".partial")
                partial.write_bytes(encode(rows, self._config.filter_bits))
                partial.replace(path)
                sync_path(path.parent)


class ShardNameNotSynced(ShardexScenario):
    """A shard's content is synced, but its directory is not.

    A rename changes the directory, which needs its own fsync.  Writing the manifest syncs a different directory.  After a power loss, the
    manifest lists a missing file.

    Minimal trigger: 3 actions (add; flush; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that does not sync the shard directory."""

        class flush_type(Flush):  # noqa: N801
            """A flush that syncs only the file."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Write, sync and rename the shard, without syncing the directory."""
                partial = path.with_suffix(".partial")
                with partial.open("wb") as file:
                    file.write(encode(rows, self._config.filter_bits))
                    file.flush()
                    sync_file(file.fileno())
                partial.replace(path)


class RemovalsForgotten(ShardexScenario):
    """Removed postings are marked in memory and in the log, but not in the manifest.

    A shard is rewritten only when many of its postings are removed.  Until then it depends on the marks.  A flush drops the log records
    that could restore them, so the removed document returns after a restart.

    Minimal trigger: 6 actions (three documents that make a shard; remove one; flush; the process is killed).
    """

    minimal: ClassVar[int] = 6

    class index(Shardex):  # noqa: N801
        """An index whose manifest omits removals."""

        class flush_type(Flush):  # noqa: N801
            """A flush that omits removals from the manifest."""

            def entry(self, part: Part, center: Vectors) -> Entry:
                """Return the shard's entry without its bitmap of removed postings."""
                return super().entry(part._replace(removed=None), center)


class DocumentsSortedAlone(ShardexScenario):
    """A shard's document ids are sorted when it is written, but its vectors are not.

    Sorted ids allow binary search and compress better.  The bug stays hidden while documents arrive in increasing order.  Otherwise a
    search finds the right vector but returns the wrong document.

    Minimal trigger: 3 actions (add two documents, the higher id first; flush).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index whose shards have misaligned columns."""

        class flush_type(Flush):  # noqa: N801
            """A flush that sorts every column except the vectors."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Sort the rows by document, but leave the vectors in their old order."""
                order = np.lexsort((rows.documents[:, 1], rows.documents[:, 0]))
                super().write_shard(path, Rows(rows.documents[order], rows.spans[order], rows.vectors, rows.names[order]))


class _TombstoneChanges(Changes):
    """A variant of `Changes` that remembers removed document ids, and hides new postings with those ids."""

    def __init__(self, size: int) -> None:
        super().__init__(size)
        self._gone = as_documents(())

    def apply(self, view: View, removed: NDArray[np.uint64], added: Rows) -> View:
        self._gone = np.concatenate([self._gone, removed])
        view = super().apply(view, removed, added)
        hidden = (added.documents[:, None] == self._gone[None]).all(axis=2).any(axis=1)
        if not hidden.any():
            return view
        marks = np.zeros(len(view.pending), np.bool_) if view.removed is None else view.removed.copy()
        marks[len(marks) - len(hidden) :] |= hidden
        return view._replace(removed=marks)


class UpdateStaysRemoved(ShardexScenario):
    """Removed documents are hidden by id until the index is reopened.

    A set of ids is smaller than a mark for each posting.  But an update removes a document and adds it again.  The new version is
    acknowledged and logged, but no search finds it.

    Minimal trigger: 1 action (replace a document).
    """

    minimal: ClassVar[int] = 1

    class index(Shardex):  # noqa: N801
        """An index that hides removed documents by id."""

        changes_type = _TombstoneChanges


class SearchMissesTheLog(ShardexScenario):
    """An approximate search reads only the shards, and misses postings that are still in the log.

    Crash tests that use only exact searches miss the bug.  Users normally run approximate searches.

    Minimal trigger: 2 actions (add; search).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801
        """An index whose approximate search skips pending postings."""

        def search(self, vector: ArrayLike, k: int = 10, slop: int | None = None, *, exact: bool = False) -> list[Found]:
            """Search without the pending postings, unless `exact` is set."""
            view = self._view
            if not exact:
                self._view = view._replace(pending=Rows.empty(self.config.vector_size), removed=None)
            try:
                return super().search(vector, k, slop, exact=exact)
            finally:
                self._view = view


class HalfWrittenManifest(ShardexScenario):
    """A failed manifest write is always reported as "nothing was changed".

    The manifest has two files, and the first may have been written before the disk filled up.  That is harmless for logged transactions.
    But a large transaction bypasses the log, so it is reported as failed and then appears after a restart.

    Minimal trigger: 3 actions (the disk fills up after the first manifest file; add enough postings to bypass the log; the process is
    killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that assumes that a failed manifest write had no effect."""

        def may_count(self, manifest: Manifest) -> bool:  # noqa: ARG002  # skipping the check is the bug
            """Return False without checking the files."""
            return False


class RestOfShardDropped(ShardexScenario):
    """A nearly empty shard is dissolved, and its remaining postings are dropped.

    Most dissolved shards are completely empty, because a document's postings are added and removed together.  If one still holds a posting
    of another document, that posting disappears without a removal or a damaged file.

    Minimal trigger: 3 actions (two documents that share a shard; replace the larger one).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index that drops the rest of a dissolved shard."""

        class flush_type(Flush):  # noqa: N801
            """A flush that drops the rest of a dissolved shard."""

            def rest(self, part: Part) -> Rows:  # noqa: ARG002  # the shard is assumed to be empty
                """Return no postings."""
                return Rows.empty(self._config.vector_size)


class SpareNotSynced(ShardexScenario):
    """Old log segments are renamed for reuse, but the directory is not synced.

    Reusing a segment syncs the directory anyway, just after writing the new header.  If power fails in between, the old segment returns
    with the wrong header, and the index looks damaged.  No data is lost, so a recovery that drops unreadable data hides the bug.

    Minimal trigger: 4 actions (add three documents, each in a new segment; power fails just before the third segment is renamed).
    """

    minimal: ClassVar[int] = 4

    class index(Shardex):  # noqa: N801
        """An index whose log does not sync the renaming of spare segments."""

        log_type = SkipsSpareSync


class NewestSegmentNotMissed(LostFiles):
    """The log is not compared with its end mark, so it ends with the newest segment that exists.

    Each segment shows where its predecessor ends, so a missing one in the middle is noticed.  The newest one has no successor.

    Minimal trigger: 3 actions (add; its segment is deleted; the process is killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """An index whose log ignores its end mark."""

        log_type = IgnoresMark


class _ShardsOnlyVerifier(Verifier):
    def check_log(self, manifest: Manifest) -> tuple[list[str], list[str], list[tuple[int, bytes]]]:
        return [], [], super().check_log(manifest)[2]


class VerifySkipsTheLog(LostFiles):
    """Verification reads the log as far as it can, and checks only the shards.

    A gap in the middle is still detected, because the next transaction is out of sequence.  A lost end of the log goes unnoticed.

    Minimal trigger: 3 actions (add; its segment is deleted; the process is killed).
    """

    minimal: ClassVar[int] = 3

    @staticmethod
    def verify(directory: str) -> Verification:
        """Verify the index, ignoring any damage in the log."""
        return _ShardsOnlyVerifier(directory).run()
