"""Rebuild the current state of an index from the manifest's shards and the later transactions in the log.

A replay writes only copies of damaged files, so it can be interrupted and repeated safely.
"""

import logging
from collections.abc import Callable, Iterable
from pathlib import Path

import numpy as np

from ..wal.ordinary import make_directory, read_file, replace_file_atomically
from ..wal.report import Report
from ..wal.segmented import SegmentedLog
from .backlog import Backlog
from .changes import Changes
from .errors import DamageError
from .log_checks import LOG, build_refusal, find_damage, find_losses
from .manifest import Lost, Manifest
from .postings import Transaction
from .search import Part, View
from .shard import Shard

__all__ = ["DAMAGED", "LOG", "SHARDS", "Progress", "Replay"]

_LOG = logging.getLogger("shardex")

Progress = Callable[[str, int, int], None]
"""A progress callback that receives a phase name, the amount done, and the total."""

SHARDS, DAMAGED = "shards", "damaged"
"""The names of an index's folders for shards and for copies of damaged files."""


class Replay:
    """One replay of the log.  If `strict` is set, damage raises `DamageError`.

    Each rule is a small method, so that a planted bug can override it.

    Attributes:
        view: The state so far.
        number: The last transaction in `view`.
        backlog: The size of the replayed transactions.
        lost: All data dropped by this or earlier recoveries.
        given_up: The part of `lost` that this replay found.
    """

    def __init__(self, directory: Path, manifest: Manifest, changes: Changes, *, strict: bool, progress: Progress | None = None) -> None:
        self.number = manifest.applied
        self.lost = list(manifest.lost)
        self.given_up: list[Lost] = []
        self.backlog = Backlog(manifest.config)
        self.replayed = 0
        self.skipped = 0
        self._log = directory / LOG
        self._damaged = directory / DAMAGED
        self._manifest = manifest
        self._changes = changes
        self._strict = strict
        self._progress = progress or (lambda _phase, _done, _total: None)
        self.view = self._load_manifest_view(directory / SHARDS)

    def _load_manifest_view(self, folder: Path) -> View:
        """Return the view of the manifest's shards, before any transaction is replayed."""
        size = self._manifest.config.vector_size
        parts, centroids = [], []
        for entry in self._manifest.shards:
            bits = np.frombuffer(entry.removed, np.uint8)
            marks = np.unpackbits(bits, count=entry.count).astype(np.bool_) if len(bits) else None
            parts.append(Part(Shard(folder / entry.file, entry.count, size), marks))
            centroids.append(np.frombuffer(entry.centroid, "<f4"))
        return View.from_shards(tuple(parts), np.array(centroids, np.float32).reshape(len(parts), size))

    # ---- shards

    def drop_damaged(self) -> None:
        """Read all shards, and drop the damaged ones from the view.  Small shards stay in memory."""
        kept, parts = [], []
        for number, part in enumerate(self.view.parts):
            path = part.shard.path
            try:
                read = part.shard.check()
                kept.append(number)
                parts.append(part._replace(shard=read) if read.is_small else part)
            except (DamageError, FileNotFoundError) as error:
                why = "it is missing" if isinstance(error, FileNotFoundError) else error.problem
                self.lost.append(Lost(0, 0, part.live_count, str(path), why))
                self.given_up.append(self.lost[-1])
                self._copy_damaged_file(path)
            self._progress("check shards", number + 1, len(self.view.parts))
        self.view = View.from_shards(tuple(parts), self.view.centroids[kept])

    def _copy_damaged_file(self, path: Path) -> None:
        """Copy a damaged file to the folder `damaged` for later inspection.  A failure is only logged, so that recovery continues."""
        try:
            make_directory(self._damaged)
            replace_file_atomically(self._damaged / path.name, read_file(path))
        except FileNotFoundError:
            return  # the loss of the file is reported already
        except OSError as error:
            _LOG.warning("%s could not be copied to %s: %s", path, self._damaged, error.strerror or error)

    # ---- the log

    def check(self, report: Report) -> list[Lost]:
        """Record and return the transactions that are lost according to the log's report.

        Raises:
            DamageError: The log is damaged and `strict` is set.
        """
        damaged = find_damage(self._log.parent, self._manifest, report)
        if damaged and self._strict:
            raise build_refusal(damaged)
        losses = find_losses(self._manifest, damaged)
        for lost in losses:
            self._record_loss(lost)
        return losses

    def run(self, log: SegmentedLog) -> None:
        """Check and replay a log that was just opened.

        Raises:
            DamageError: Transactions are missing and `strict` is set.
        """
        self.check(log.report)
        first = self._manifest.sequence
        if log.next_sequence < first:
            log.truncate_before(first)
        self.take_in(log.records(), log.next_sequence - first)
        self.number = max(self.number, self._manifest.transaction_number(log.next_sequence - 1))

    def take_in(self, records: Iterable[tuple[int, bytes]], total: int = 0) -> None:
        """Apply the transactions in these records that the shards lack."""
        for sequence, record in records:
            try:
                transaction = Transaction.decode(record)
                if not self.is_new(transaction):
                    self.skipped += 1
                    continue
                if self._strict and not self.is_next_in_sequence(transaction):
                    # Runs of planted bugs observe this text, so changing it changes their digests.
                    gap = f"it has transaction {transaction.number}, which does not follow {self.number}"
                    self._reject_record(sequence, f"has a valid checksum but is out of sequence: {gap}")
                    continue
                added = transaction.added_postings(self._manifest.config.vector_size)
            except ValueError as error:
                self._reject_record(sequence, f"has a valid checksum but cannot be decoded: {error}")
                continue
            before, removed = self.view, transaction.removed_documents()
            self.view = self._changes.apply(before, removed, added)
            self.backlog.count_transaction(len(record), len(removed), before, self.view)
            self.number = transaction.number
            self.replayed += 1
            if self.replayed % 64 == 0 or self.replayed == total:
                self._progress("replay", self.replayed, total)

    def is_new(self, transaction: Transaction) -> bool:
        """Return whether the shards lack this transaction."""
        return transaction.number > self._manifest.applied

    def is_next_in_sequence(self, transaction: Transaction) -> bool:
        """Return whether this transaction is the next in sequence."""
        return transaction.number == self.number + 1

    def _reject_record(self, sequence: int, problem: str) -> None:
        """Handle a record that has a valid checksum, but cannot be decoded or is out of sequence."""
        if sequence >= self._manifest.sequence:  # earlier records are already in the shards
            why = f"record {sequence} {problem}"
            if self._strict:
                raise DamageError(f"{self._log}: {why}; `shardex recover` saves the rest")
            number = self._manifest.transaction_number(sequence)
            self._record_loss(Lost(number, number, 0, str(self._log), why))

    def _record_loss(self, lost: Lost) -> None:
        """Record lost transactions.  If an interrupted recovery already recorded them, report its entry again."""
        known = next((other for other in self.lost if other.first == lost.first), None)
        if known is None:
            self.lost.append(lost)
            self._copy_damaged_file(Path(lost.file))
        if (known or lost) not in self.given_up:
            self.given_up.append(known or lost)
