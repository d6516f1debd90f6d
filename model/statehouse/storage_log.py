"""The default storage, which keeps recent transactions in a write-ahead log and older ones in compressed archives.

- `events/` is the log (see `wal.segmented`) since the last compaction.  Each transaction is one record, numbered by its `commit_ts`.
- `events.end` names the newest segment of the log (see `wal.end_mark`).
- `history/FIRST-LAST.events` are immutable archives, named after the transactions that they hold.
- `history/LAST.trimmed` replaces the archives up to transaction LAST, if retention has removed them (see `trimmed`).

**Compaction** moves transactions from the log, and so out of memory, to an archive.  First the archive becomes durable, then the log
drops the segments that hold only archived transactions.  An event can therefore be in both places, and recovery uses the archived copy.
Ten small archives are merged into one.  Each compaction removes the archives that are no longer in use.

**Trimming** removes whole archives.  First their trim mark becomes durable, then they are removed in any order.

Each rule is a small method, so that a planted bug can override it.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from ...properties._support.syncing import sync_path
from ..wal import EndMark, SegmentedLog, WalCorruptionError
from ..wal.ordinary import make_directory, read_file, replace_file_atomically
from ..wal.reading import find_segments
from .events import Archive, LargeArchive, decode_transactions, encode_archive, pack
from .history_files import Span, list_history, name_archive, name_trim_mark, select_archives
from .old_log import ADVICE, OldLog
from .records import Agent, Operation, RecordKey, Transaction
from .storage import (
    BATCH_BYTES,
    END_MARK,
    DamageError,
    Tail,
    UnknownOutcomeError,
    check_committed,
    check_order,
    check_retained,
    find_write,
    is_shortage,
    probe_directory,
)
from .trimmed import TrimmedIds

__all__ = ["EventLog"]

LARGE = 4 * 2**20
"""Archives with this many bytes, or more than 5000 transactions, are not merged.  Such a file is read in parts."""

PORTION = 10_000
"""The most transactions to decode or convert at once during a start."""


class EventLog:
    """A `Storage` made of a write-ahead log and archives.  If `synced` is False, `append` skips the fsync."""

    wal_type = SegmentedLog
    segment_size = 1 << 20
    merge_at = 10
    """The number of small archives that triggers a merge."""

    def __init__(self, directory: Path, *, synced: bool = True) -> None:
        self.last = 0
        self.trimmed = 0
        self.repairs: list[str] = []
        self.in_doubt = False
        self._synced = synced
        self._directory = directory / "events"
        self._end = directory / END_MARK
        self._log: SegmentedLog | None = None
        self._archived = 0
        self._unmergeable = 0
        """The last event of the newest archive that was too large for a merge once decompressed."""
        self._history = directory / "history"
        self._view: tuple[tuple[Span, ...], Tail] = ((), Tail())
        """The archives in order, and the unarchived transactions.  They share one attribute so that replay threads see a consistent pair.
        """

    # ---- opening

    def open(self, committed: int) -> None:
        """Open the archives and the log.  See `Storage.open`."""
        make_directory(self._history)
        files = list_history(self._history)
        self.trimmed = files.trimmed
        archives = select_archives(files.archives, self.trimmed)
        end = archives[-1][1] if archives else self.trimmed
        old = self._directory.with_name("events.wal")
        if old.exists():
            self._convert_old_log(old, end, committed)

        def check_log(log: SegmentedLog) -> None:
            if end and not log.report.segments:
                raise DamageError(f"{self._directory} is missing, but there are older events in {self._history}: {ADVICE}")
            self._load_log(log, end)
            check_committed(self._directory, self.last, committed)

        try:
            self._log = self.wal_type.open(self._directory, segment_size=self.segment_size, accept=check_log, mark=EndMark(self._end))
        except WalCorruptionError as error:
            raise DamageError(f"{error}; {ADVICE}") from error
        self._view = (archives, self._view[1])
        if end:
            sync_path(self._history)  # after a process kill, the newest archive's name may be only in the page cache
        for name in files.unfinished:
            with suppress(OSError):  # a leftover only wastes space
                (self._history / name).unlink()
        if self._view[1].base + len(self._view[1].transactions) < self.last:
            self._archive_long_log()
        if end:
            self.append_missing_transactions()

    def _load_log(self, log: SegmentedLog, archived: int) -> None:
        """Check the whole log, and load its first batch of transactions after number `archived`.

        Raises:
            DamageError: Transactions are missing or cannot be decoded.
        """
        for damage in log.report.damaged:
            if damage.first is not None:
                raise DamageError(f"{damage}; {ADVICE}")
            self.repairs.append(str(damage))
        if log.report.segments and not log.report.marked:
            self.repairs.append(f"{self._end} is missing or damaged, so the log was not checked against it; it is written anew")
        if log.report.torn is not None:
            self.repairs.append(f"{log.report.torn.file}: dropped a write that never ended, at offset {log.report.torn.offset}")
        tail = Tail(archived)
        self._view = ((), tail)
        self.last = archived
        first = log.next_sequence
        start = archived + 1 if self.skips_archived(log, archived) else None
        for transactions in self._read_log(log, start):
            first = min(first, transactions[0].commit_ts)
            if tail.transactions:
                self.last += len(transactions)
            else:
                self.add_to_tail(self.unarchived(transactions, archived))
        if first > archived + 1:
            raise DamageError(f"{self._directory} begins with event {first}, but {self._history} lacks event {archived + 1}: {ADVICE}")

    def skips_archived(self, log: SegmentedLog, archived: int) -> bool:
        """Return whether to leave the archived records of the log undecoded.  One of them may have 64 MB."""
        return log.first_sequence <= archived

    def _read_log(self, log: SegmentedLog, first: int | None = None) -> Iterator[Sequence[Transaction]]:
        """Yield the log's transactions in batches, from number `first` on."""
        records = log.view_records(first)
        while batch := _take_batch(records):
            try:
                transactions = self.join(decode_transactions(batch))
                check_order(transactions, first)
            except ValueError as error:
                raise DamageError(f"{self._directory} has valid checksums but invalid content: {error}; {ADVICE}") from error
            del batch  # it may keep a large segment in memory
            first = transactions[-1].commit_ts + 1
            yield transactions

    def _archive_long_log(self) -> None:
        """Load the log's other batches, and archive each one before the next.  Keep them in memory if no archive can be written."""
        loaded = self._view[1].transactions[-1].commit_ts
        writable = True
        try:
            for transactions in self._read_log(self._open_log, loaded + 1):
                if writable:
                    writable = self._try_compaction(transactions[0].commit_ts - 1)
                self._view[1].add(transactions)
        except WalCorruptionError as error:
            raise DamageError(f"{error}; {ADVICE}") from error

    def _try_compaction(self, commit_ts: int) -> bool:
        try:
            self.archive(commit_ts)
        except OSError as error:  # a full disk must not prevent reads
            self.repairs.append(f"{self._directory} is held in memory, because it cannot be archived: {error}")
            return False
        self.compact(commit_ts)
        return True

    def join(self, records: Sequence[Transaction]) -> Sequence[Transaction]:
        """Convert decoded records to transactions.  Each record is already a whole transaction."""
        return records

    def unarchived(self, transactions: Sequence[Transaction], archived: int) -> Sequence[Transaction]:
        """Return the transactions after number `archived`."""
        return transactions[archived + 1 - transactions[0].commit_ts :] if transactions else ()

    def add_to_tail(self, transactions: Sequence[Transaction]) -> None:
        """Add transactions to the in-memory tail, and advance `last`."""
        self._view[1].add(transactions)
        self.last += len(transactions)

    def _convert_old_log(self, path: Path, archived: int, committed: int) -> None:
        """Convert an old single-file log to segments.  The old file stays authoritative until they are durable, and is then removed."""
        old = OldLog.read(path)
        check_committed(path, old.base + len(old.transactions), committed)
        if old.base > archived:
            raise DamageError(f"{path} starts after event {old.base}, but {self._history} lacks event {archived + 1}: {ADVICE}")
        for segment in find_segments(self._directory):  # left by an interrupted conversion
            segment.path.unlink()
        with SegmentedLog.open(self._directory, segment_size=self.segment_size) as log:
            log.truncate_before(old.base + 1)
            for start in range(0, len(old.transactions), PORTION):
                log.append([pack(transaction) for transaction in old.transactions[start : start + PORTION]])
        path.unlink()
        sync_path(path.parent)
        self.repairs += [old.repair] if old.repair else []

    # ---- committing

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Write transactions and make them durable.  See `Storage.append`."""
        log = self._open_log
        if log.failed or log.next_sequence <= self.last:
            self._repair_log()
        try:
            for records in self.writes(transactions):
                log.append(records)
                self.make_durable()
        except OSError as error:
            self.take_back(error)
            raise
        self.add_to_tail(transactions)

    def writes(self, transactions: Sequence[Transaction]) -> Sequence[Sequence[bytes]]:
        """Encode a group commit as a sequence of writes.  There is a single write, with one record per transaction."""
        return ([pack(transaction) for transaction in transactions],)

    def make_durable(self) -> None:
        """Sync the log, unless fsync is off.  No commit is acknowledged before this returns."""
        if self._synced:
            self._open_log.sync()

    def take_back(self, error: OSError) -> None:
        """Remove the records of a failed commit from the log.

        Raises:
            UnknownOutcomeError: The rollback failed too, so the commit may be complete on disk.
        """
        if not self._open_log.failed:
            return  # there was no space for a new segment, so nothing was written
        try:
            self._repair_log()
        except OSError:
            self.in_doubt = self._open_log.failed
            if not self.in_doubt:
                return
            reason = f"the disk failed while a commit was made durable: {error.strerror or error}"
            raise UnknownOutcomeError(f"{reason}; whether it was applied shows after the next start") from error

    def _repair_log(self) -> None:
        """Restore the log after an error, so that it holds exactly the committed transactions."""
        log = self._open_log
        if log.failed:
            log.roll_back()
            self.in_doubt = False
        self.append_missing_transactions()

    def append_missing_transactions(self) -> None:
        """Append the transactions that the log lacks, from the archives and from memory.

        Without fsync, the log can lose records that are already archived.  Skipping them would leave a gap.  If power failed before the
        older segment was durably removed, the next start would treat that gap as damage.  So records are skipped only if their archive is
        damaged.
        """
        log, tail = self._open_log, self._view[1]
        if self.trimmed < log.next_sequence <= tail.base:
            with suppress(DamageError):
                for transactions in self._read_batches(log.next_sequence, tail.base, None):
                    log.append([pack(transaction) for transaction in transactions])
        log.truncate_before(tail.base + 1)
        log.append([pack(transaction) for transaction in tail.transactions[log.next_sequence - 1 - tail.base :]])

    def probe(self, size: int) -> None:
        """Repair the log, and check that a new segment for `size` bytes could be written.  See `Storage.probe`."""
        if self._open_log.failed or self._open_log.next_sequence <= self.last:
            self._repair_log()
        probe_directory(self._directory, max(size, self.segment_size))

    @property
    def _open_log(self) -> SegmentedLog:
        assert self._log is not None, "open() comes first"
        return self._log

    # ---- reading

    def transactions_since(self, commit_ts: int) -> Iterator[Transaction]:
        """Yield the transactions after `commit_ts`.  See `Storage.transactions_since`."""
        for transactions in self._read_batches(commit_ts + 1, self.last, None):
            yield from transactions

    def agent_transactions(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """Iterate over an agent's transactions, in batches."""
        return self._read_batches(max(start, 1), end, agent)

    def _read_batches(self, start: int, end: int, agent: Agent | None) -> Iterator[Sequence[Transaction]]:
        """Yield batches of `agent`'s transactions, or of all for None.  Locate each batch again, because a compaction may have moved it."""
        while start <= end:
            archives, tail = self._view
            check_retained(start, self.trimmed)  # after reading the view, because `trim` changes them in the other order
            if start > tail.base:
                yield tail.agent_transactions(agent, start, end) if agent else tail.transactions[start - tail.base - 1 : end - tail.base]
                return
            span = next(span for span in archives if span[1] >= start)
            archive = self._read_archive(span)
            if archive is None:
                continue
            if agent is None or agent in archive.head.agents:
                for batch in self._decode_archive(archive):
                    inside = (item for item in batch if start <= item.commit_ts <= end)
                    yield [item for item in inside if agent is None or _changes_agent(item, agent)]
            start = span[1] + 1

    def find_write(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Find the write of a version.  Search the log first, then the archives from newest to oldest."""
        archives, tail = self._view
        found = tail.find_write(record, version)
        for span in reversed(archives):
            if found is not None:
                break
            archive = self._read_archive(span)
            if archive is None:
                return self.find_write(record, version)
            if (record.namespace, record.agent_id) in archive.head.agents:
                matches = (find_write(batch, record, version) for batch in self._decode_archive(archive))
                found = next(filter(None, matches), None)
        if found is None:
            check_retained(1, self.trimmed)
        return found

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """Yield (id, `commit_ts`) from the log and from enough archives to cover the last `number` transactions."""
        archives, tail = self._view
        try:
            yield from self._read_trimmed_ids()
        except ValueError as error:
            path = self._history / name_trim_mark(self.trimmed)
            self.repairs.append(f"{path} cannot be read: {error}; a retry of a trimmed commit is not recognized")
        for span in archives:
            if span[1] > self.last - number:
                try:
                    archive = self._read_archive(span)
                    yield from zip(archive.ids() if archive else (), range(span[0], span[1] + 1), strict=True)
                except (DamageError, ValueError) as error:
                    self.repairs.append(f"{error}; until then these events cannot be replayed")
        yield from ((item.txn_id, item.commit_ts) for item in tail.transactions)

    def _read_archive(self, span: Span) -> Archive | None:
        """Read an archive.  Return None if a merge or a trim has removed it meanwhile."""
        path = self._archive_path(span)
        try:
            if path.stat().st_size >= LARGE:
                return LargeArchive(path, *span)
            return Archive(read_file(path), *span)
        except (OSError, ValueError) as error:
            if span not in self._view[0]:
                return None
            if is_shortage(error):
                raise
            raise DamageError(f"{path} cannot be read: {error}; restore it from a copy") from error

    def _decode_archive(self, archive: Archive) -> Iterator[list[Transaction]]:
        try:
            yield from archive.read_batches()
        except FileNotFoundError:  # a large archive is opened again, and a trim may have removed it
            check_retained(archive.head.last, self.trimmed)
            raise
        except ValueError as error:
            path = self._archive_path((archive.head.first, archive.head.last))
            raise DamageError(f"{path} cannot be read: {error}; restore it from a copy") from error

    def _archive_path(self, span: Span) -> Path:
        return self._history / name_archive(span)

    # ---- compaction

    def archive(self, commit_ts: int) -> None:
        """Merge small archives, then durably archive the log's transactions up to `commit_ts`."""
        self.merge_small_archives()
        covered = self._tail_up_to(commit_ts)
        if covered:
            replace_file_atomically(self._archive_path((covered[0].commit_ts, commit_ts)), encode_archive(covered))
            self._archived = commit_ts

    def compact(self, commit_ts: int) -> None:
        """Truncate the log up to `commit_ts`, but only if the archive is durable.  Until then the log is the only copy."""
        if self._tail_up_to(commit_ts) and self._archived == commit_ts:
            self.cut(commit_ts)

    def _tail_up_to(self, commit_ts: int) -> Sequence[Transaction]:
        tail = self._view[1]
        return tail.transactions[: max(commit_ts - tail.base, 0)]

    def cut(self, commit_ts: int) -> None:
        """Drop the log's transactions up to `commit_ts`.  Reads switch to the archive even if truncating the files fails."""
        archives, before = self._view
        tail = Tail(commit_ts)
        tail.add(before.transactions[commit_ts - before.base :])
        self._view = ((*archives, (before.base + 1, commit_ts)), tail)
        self._open_log.truncate_before(commit_ts + 1)

    def merge_small_archives(self) -> None:
        """Merge the newest small archives if there are at least `merge_at`, and remove unused archive files."""
        archives = self._view[0]
        place = len(archives)
        while place and self._is_small(archives[place - 1]):
            place -= 1
        small = archives[place:]
        if len(small) >= self.merge_at:
            with suppress(DamageError, ValueError):  # leave a damaged archive alone, because reading it reports the damage
                self._merge_newest(small)
        self._remove_unused_files()

    def _remove_unused_files(self) -> None:
        files = list_history(self._history)
        used = set(self._view[0])
        for span in files.archives:
            if span not in used:
                self._archive_path(span).unlink()
        for commit_ts in files.trim_marks:
            if commit_ts < self.trimmed:
                (self._history / name_trim_mark(commit_ts)).unlink()

    def _is_small(self, span: Span) -> bool:
        if span[1] <= self._unmergeable:
            return False
        return span[1] - span[0] < 5000 and self._archive_path(span).stat().st_size < LARGE

    def _merge_newest(self, spans: Sequence[Span]) -> None:
        """Merge as many of the newest archives as fit into one batch.  The size of a compressed file does not show that."""
        chosen: list[Archive] = []
        size = 0
        for span in reversed(spans):
            archive = self._read_archive(span)
            assert archive is not None, "only merging replaces archives"
            size += archive.read_size()
            if size > BATCH_BYTES:
                self._unmergeable = span[1]
                break
            chosen.insert(0, archive)
        if len(chosen) > 1:
            merged = (chosen[0].head.first, chosen[-1].head.last)
            transactions = [transaction for archive in chosen for transaction in archive.transactions()]
            replace_file_atomically(self._archive_path(merged), encode_archive(transactions))
            archives, tail = self._view
            self._view = ((*archives[: -len(chosen)], merged), tail)

    # ---- trimming

    def trim(self, commit_ts: int, remembered: int) -> None:
        """Remove the archives that end at or before `commit_ts`.  See `Storage.trim`."""
        archives, tail = self._view
        reach = min(commit_ts, self._open_log.next_sequence - 1)
        old = [span for span in archives if span[1] <= reach]
        if not old:
            return
        self._open_log.sync()  # without fsync the log could lose these transactions, and only their archives can refill it
        self.save_trim_mark(old[-1][1], self._collect_ids(old, self.last - remembered))
        self.trimmed = old[-1][1]
        self._view = (archives[len(old) :], tail)
        self._remove_unused_files()

    def save_trim_mark(self, commit_ts: int, ids: TrimmedIds) -> None:
        """Record durably that the history begins after `commit_ts`.  No archive is removed before this returns."""
        replace_file_atomically(self._history / name_trim_mark(commit_ts), ids.encode())

    def _collect_ids(self, spans: Sequence[Span], forgotten: int) -> TrimmedIds:
        """Return the ids after number `forgotten` in the trim mark and in these archives.  Damage loses ids, but must not fill the disk."""
        ids = TrimmedIds()
        with suppress(ValueError, FileNotFoundError):
            ids = self._read_trimmed_ids()
        ids.forget_through(forgotten)
        for span in spans:
            if span[1] > forgotten:
                with suppress(DamageError, ValueError):
                    archive = self._read_archive(span)
                    assert archive is not None, "no merge runs during a trim"
                    first = max(span[0], forgotten + 1)
                    ids.add(first, archive.ids()[first - span[0] :])
        return ids

    def _read_trimmed_ids(self) -> TrimmedIds:
        if not self.trimmed:
            return TrimmedIds()
        return TrimmedIds.decode(read_file(self._history / name_trim_mark(self.trimmed)))

    def close(self) -> None:
        """Close the log.  A disk error is ignored, and leaves the log as a crash would."""
        if self._log is not None:
            with suppress(OSError):
                self._log.close()


def _take_batch(records: Iterator[tuple[int, bytes | memoryview]]) -> list[bytes | memoryview]:
    """Return the next log records, until there are `PORTION` of them or they have `BATCH_BYTES`."""
    batch = []
    size = 0
    for _, record in islice(records, PORTION):
        batch.append(record)
        size += len(record)
        if size >= BATCH_BYTES:
            break
    return batch


def _changes_agent(transaction: Transaction, agent: Agent) -> bool:
    """Return whether a transaction changed any of `agent`'s records."""
    return any((item.namespace, item.agent_id) == agent for item in transaction.operations)
