"""Planted bugs: Shardex as it would be if one rule had been forgotten.

Each is a small variant of one class of the index, found here and not behind a switch in it.  A docstring tells the bug's story and, in its
last line, the minimal trigger: the shortest schedule known to expose it, in actions.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ..wal.ordinary import sync_directory
from ..wal.planted import EndsEarly, IgnoresMark, Patient, Unsettled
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
    """A transaction is answered when it is written, and synced with the next flush.

    The fsync took nine tenths of the time, and the log is on a good disk.  A kill loses nothing, since the kernel has what was written, so
    all tests that killed the process passed.  A power loss takes the last transactions.

    Minimal trigger: 2 actions (add; a power loss).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801  # the attribute that it overrides
        """Leaves syncing for later."""

        def sync(self) -> None:
            """Some day."""


class FsyncErrorLeftToTheNext(ShardexScenario):
    """An fsync that fails is no reason to refuse a transaction: the next one covers the same file.

    It looks like patience with a busy disk.  But the kernel has marked the pages as clean when it reported the error, so the next fsync has
    nothing to do for them and succeeds: the transaction is acknowledged, can be read, and is on no platter.

    Minimal trigger: 3 actions (fsync fails for a moment; add; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With the patient log."""

        log_type = Patient


class _OneByOne(SegmentedLog):
    """Writes each record by itself."""

    def append(self, records: Sequence[bytes]) -> int:
        for record in records:
            super().append([record])
        return self.next_sequence - 1


class TransactionInPieces(ShardexScenario):
    """Each posting of a transaction is a record of its own.

    Records became smaller and the code simpler, and one fsync still covers them all.  A power loss during it may keep the first and lose
    the others: half of a document comes back, and nobody had been told that any of it is there.

    Minimal trigger: 2 actions (add, with three postings; a power loss during its fsync that keeps what came first).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801
        """With small records."""

        log_type = _OneByOne

        def records(self, number: int, removed: NDArray[np.uint64], added: Rows) -> list[bytes]:
            """One for each posting, and one for what is removed."""
            nobody = as_documents(())
            pieces = [Transaction.of(number, nobody, added.take(slice(at, at + 1))).encode() for at in range(len(added))]
            return [*([Transaction.of(number, removed, added.take(slice(0))).encode()] if len(removed) else []), *pieces]


class KeptThoughRefused(ShardexScenario):
    """A transaction is visible before it is in the log, and stays so if the log refuses it.

    Searches were to see new postings at once.  When the disk is full the client is told that nothing was changed, and finds its document
    nevertheless, until the next restart.

    Minimal trigger: 5 actions (the disk is full; three documents, of which the last needs another segment; search).
    """

    minimal: ClassVar[int] = 5

    class index(Shardex):  # noqa: N801
        """Shows it first."""

        def commit(self, removed: NDArray[np.uint64], added: Rows, *, durable: bool) -> int:
            """Apply, then write."""
            self._view = self._changes.apply(self._view, removed, added)
            return super().commit(removed, added, durable=durable)


class DamageTakenForTornTail(RottingDisk):
    """The log ends at the first record that cannot be read, wherever that is.

    A crash tears the last record, so a bad checksum means that the log ends there.  One bit that rots in the middle then takes all later
    transactions with it, and recovery reports success.

    Minimal trigger: 4 actions (two documents; a bit of the first one's record flips; the process is killed).
    """

    minimal: ClassVar[int] = 4

    class index(Shardex):  # noqa: N801
        """With the log that ends early."""

        log_type = EndsEarly


class _Inclusive(Replay):
    """Counts from the manifest's transaction on, itself included."""

    def is_new(self, transaction: Transaction) -> bool:
        return transaction.number >= self._manifest.applied


class _Trusting(Changes):
    """Looks for what is removed, and not for what is there already."""

    def without(self, part: Part, removed: NDArray[np.uint64], added: Rows) -> Part:
        return super().without(part, removed, added.take(slice(0)))


class ReplaysTheLastAgain(ShardexScenario):
    """Replay begins with the last transaction that the shards have, instead of the one behind it.

    An off-by-one that nobody saw while adding a posting again replaced it.  Then somebody found that look-up too slow: new postings are
    new. Since then the last document before a flush is there twice after a restart.

    Minimal trigger: 3 actions (add; flush; the process is killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With both."""

        replay_type = _Inclusive
        changes_type = _Trusting


class ManifestBeforeShards(ShardexScenario):
    """The manifest names new shards before they are written.

    Whoever reads the manifest should know as early as possible what is coming.  A crash between the two leaves an index that speaks of
    files that do not exist, and whose log begins behind them.

    Minimal trigger: 3 actions (add; flush; the process is killed when the manifest has its name).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """Publishes first."""

        class flush_type(Flush):  # noqa: N801
            """Writes what it has published."""

            def run(self, view: View, number: int, sequence: int, lost: Sequence[Lost]) -> tuple[Manifest, View]:
                """Manifest, then shards."""
                self._waiting: list[tuple[Path, Rows]] = []
                manifest, after = super().run(view, number, sequence, lost)
                write_manifest(self._folder.parent, manifest)
                for path, rows in self._waiting:
                    super().write_shard(path, rows)
                return manifest, after

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Not yet."""
                self._waiting.append((path, rows))


class LogCutBeforeManifest(ShardexScenario):
    """The log is cut when its postings are in new shards, and the manifest that names these is written afterwards.

    Both are needed anyway, and the order seemed to be a matter of taste.  Until the manifest has its name the old shards count, and what
    they lack is in no log any longer.

    Minimal trigger: 3 actions (two documents that begin a segment each; the process is killed when the first is gone).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """Cuts first."""

        def publish(self, manifest: Manifest) -> None:
            """The log, then the manifest."""
            self._writer().truncate_before(manifest.sequence)
            super().publish(manifest)


class ShardNotSynced(ShardexScenario):
    """A shard is renamed into place before its content is synced.

    The rename is atomic, so nobody ever sees half a shard.  After a power loss the name is there, since the directory was synced, and the
    file is empty.  The log no longer has what was in it.

    Minimal trigger: 3 actions (add; flush; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With hasty shards."""

        class flush_type(Flush):  # noqa: N801
            """Syncs the directory only."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Write, rename, sync the name."""
                partial = path.with_suffix(".partial")
                partial.write_bytes(encode(rows, self._config.filter_bits))
                partial.replace(path)
                sync_directory(path.parent)


class ShardNameNotSynced(ShardexScenario):
    """A shard's content is synced, and the directory that its name stands in is not.

    Every byte is on the platter.  But a rename changes the directory, which needs an fsync of its own, and the one for the manifest is for
    another directory.  After a power loss the manifest names a file that nobody finds.

    Minimal trigger: 3 actions (add; flush; a power loss).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With nameless shards."""

        class flush_type(Flush):  # noqa: N801
            """Syncs the file only."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Write, sync, rename."""
                partial = path.with_suffix(".partial")
                with partial.open("wb") as file:
                    file.write(encode(rows, self._config.filter_bits))
                    file.flush()
                    os.fsync(file.fileno())
                partial.replace(path)


class RemovalsForgotten(ShardexScenario):
    """The marks of removed postings are in memory and in the log, and not in the manifest.

    A shard is written anew when much of it was removed, and until then its marks are enough; so nobody missed them in the manifest.  But a
    flush also ends the log that they could be read from.  After the next restart the removed document is back.

    Minimal trigger: 6 actions (three documents that make a shard; remove one; flush; the process is killed).
    """

    minimal: ClassVar[int] = 6

    class index(Shardex):  # noqa: N801
        """Without the marks."""

        class flush_type(Flush):  # noqa: N801
            """Names the shard and its centroid."""

            def entry(self, part: Part, center: Vectors) -> Entry:
                """All of it counts."""
                return super().entry(part._replace(removed=None), center)


class DocumentsSortedAlone(ShardexScenario):
    """The documents of a shard are sorted when it is written, and their vectors are not.

    Sorted ids can be found by bisection, and compress better.  The vectors are in another column.  As long as documents came in rising
    order nothing was wrong; afterwards a search finds the right vector and names another document.

    Minimal trigger: 3 actions (two documents, the higher first; flush).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With sorted documents."""

        class flush_type(Flush):  # noqa: N801
            """Sorts one column."""

            def write_shard(self, path: Path, rows: Rows) -> None:
                """Documents in order, the rest as it was."""
                order = np.lexsort((rows.documents[:, 1], rows.documents[:, 0]))
                super().write_shard(path, Rows(rows.documents[order], rows.spans[order], rows.vectors, rows.names[order]))


class _Tombstones(Changes):
    """Remembers which documents were removed, and hides whatever has such an id."""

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
    """Removed documents are remembered by their ids, until the index is opened again.

    A set of ids is smaller than marks for all their postings.  But who updates a document removes it and adds it again: that is
    acknowledged, is in the log, and nobody finds it.

    Minimal trigger: 1 action (replace a document).
    """

    minimal: ClassVar[int] = 1

    class index(Shardex):  # noqa: N801
        """With tombstones."""

        changes_type = _Tombstones


class SearchMissesTheLog(ShardexScenario):
    """An ordinary search looks at shards only; an exact one also at what waits in the log.

    All tests of what a crash leaves ask for everything, exactly.  Users do not.

    Minimal trigger: 2 actions (add; search).
    """

    minimal: ClassVar[int] = 2

    class index(Shardex):  # noqa: N801
        """Searches what is in order."""

        def search(self, vector: ArrayLike, k: int = 10, slop: int | None = None, *, exact: bool = False) -> list[Found]:
            """Without the log, unless it has to be exact."""
            view = self._view
            if not exact:
                self._view = view._replace(pending=Rows.none(self.config.vector_size), removed=None)
            try:
                return super().search(vector, k, slop, exact=exact)
            finally:
                self._view = view


class HalfWrittenManifest(ShardexScenario):
    """If a manifest cannot be written, the old one holds, and the client is told that nothing was changed.

    It stands in two files, and the disk may have had room for the first.  For what is in the log nothing follows from that.  But a
    transaction that is too large to wait there is only in the new shards: it was refused, and the next start finds it.

    Minimal trigger: 3 actions (the disk is full when the first file is in place; add, with more postings than may wait; the process is
    killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """Believes the error."""

        def may_count(self, manifest: Manifest) -> bool:  # noqa: ARG002  # nobody looks
            """It was not written."""
            return False


class RestOfShardDropped(ShardexScenario):
    """A shard of which little is left is dissolved, and what is left goes with it.

    Nearly all shards that a flush gives up have nothing left, since a document's postings come together and go together.  Where one of
    another document was among them, nobody removed it, and no file is damaged.

    Minimal trigger: 3 actions (two documents that share a shard; replace the larger one).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With clean cuts."""

        class flush_type(Flush):  # noqa: N801
            """Places nothing anew."""

            def rest(self, part: Part) -> Rows:  # noqa: ARG002  # it is as good as empty
                """Nothing."""
                return Rows.none(self._config.vector_size)


class SpareNotSynced(ShardexScenario):
    """Segments of the log that are no longer needed get another name, to be used again, and that name is not synced.

    Whoever uses one syncs the directory anyway, a moment after the new content.  If power is lost in that moment, the old segment is
    back with another one's header, and the index is taken for damaged.  Nothing is missing, so a recovery that gives up what cannot be
    read hides it.

    Minimal trigger: 4 actions (three documents that begin a segment each; a power loss when the third is about to get its name).
    """

    minimal: ClassVar[int] = 4

    class index(Shardex):  # noqa: N801
        """With the log that is in a hurry."""

        log_type = Unsettled


class NewestSegmentNotMissed(LostFiles):
    """The log is not compared with its end mark, so it ends with the newest segment that exists.

    Each segment shows where its predecessor ends, so a missing one in the middle is noticed.  The newest one has no successor.

    Minimal trigger: 3 actions (add; its segment is deleted; the process is killed).
    """

    minimal: ClassVar[int] = 3

    class index(Shardex):  # noqa: N801
        """With the log that trusts its directory."""

        log_type = IgnoresMark


class _ShardsOnly(Verifier):
    def check_log(self, manifest: Manifest) -> tuple[list[str], list[str], list[tuple[int, bytes]]]:
        return [], [], super().check_log(manifest)[2]


class VerifySkipsTheLog(LostFiles):
    """Verifying reads the log as far as it can, and checks only the shards.

    A gap in the middle is still noticed, because the next transaction does not follow.  A lost end is not, and all seems well.

    Minimal trigger: 3 actions (add; its segment is deleted; the process is killed).
    """

    minimal: ClassVar[int] = 3

    @staticmethod
    def verify(directory: str) -> Verification:
        """Verify without the findings of the log."""
        return _ShardsOnly(directory).run()
