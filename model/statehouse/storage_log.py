"""The event log: transactions in a write-ahead log, old ones in compressed archives.

============================  =====================================================================================================
`events/`                     transactions since the last compaction, in segments (`wal.segmented`): each is a record, with its `commit_ts`
                              for a number
`events.end`                  the newest segment of the log (`wal.end_mark`)
`history/FIRST-LAST.events`   archives, named for the transactions in them; never changed
============================  =====================================================================================================

**Compaction** moves what a snapshot covers from the log to an archive, in two steps: the archive becomes durable, then the log drops the
segments that have nothing else.  So events may stand in both, and a start takes them from the archives.  Ten small archives become one,
which is then used in their place.  The next compaction removes what is not in use.

Each rule is a small method: planted bugs override one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from ..wal import EndMark, SegmentedLog, WalCorruptionError
from ..wal.ordinary import make_directory, read_file, replace_ordinary, sync_directory
from .events import Archive, decode_transactions, encode_archive, pack
from .old_log import ADVICE, OldLog
from .records import Agent, Operation, RecordKey, Transaction
from .storage import END_MARK, DamageError, Tail, UnknownOutcomeError, check_committed, check_order, find_write

__all__ = ["EventLog"]

LARGE = 4 * 2**20
"""Bytes of an archive that is left as it is, as is one of 5000 transactions: who reads one event decompresses them all."""

PORTION = 10_000
"""Transactions that are appended at once when a log is converted."""

_NAME = re.compile(r"(\d{16,19})-(\d{16,19})\.events")

Span = tuple[int, int]
"""The first and the last event of an archive."""


class EventLog:
    """Transactions below one directory; see `Storage`.  With `synced` off, `append` does not wait for the disk."""

    wal_type = SegmentedLog
    segment_size = 1 << 20
    merge_at = 10
    """How many small archives become one."""

    def __init__(self, directory: Path, *, synced: bool = True) -> None:
        self.last = 0
        self.repairs: list[str] = []
        self.in_doubt = False
        self._synced = synced
        self._directory = directory / "events"
        self._end = directory / END_MARK
        self._log: SegmentedLog | None = None
        self._archived = 0
        self._history = directory / "history"
        self._view: tuple[tuple[Span, ...], Tail] = ((), Tail())
        """The archives, in order, and what else is in the log.  One attribute, since replays read it from other threads."""

    # ---- opening

    def open(self, committed: int) -> None:
        """Read the log; see `Storage.open`."""
        make_directory(self._history)
        archives = _chain(self._found())
        end = archives[-1][1] if archives else 0
        old = self._directory.with_name("events.wal")
        if old.exists():
            self._convert(old, end, committed)

        def accept(log: SegmentedLog) -> None:
            if archives and not log.report.segments:
                raise DamageError(f"{self._directory} is missing, but there are older events in {self._history}: {ADVICE}")
            self._take_in(log, end)
            check_committed(self._directory, self.last, committed)

        try:
            self._log = self.wal_type.open(self._directory, segment_size=self.segment_size, accept=accept, mark=EndMark(self._end))
        except WalCorruptionError as error:
            raise DamageError(f"{error}; {ADVICE}") from error
        self._view = (archives, self._view[1])
        if archives:
            sync_directory(self._history)  # after a process kill the latest name may be in the page cache only
            self.fill_up()

    def _found(self) -> list[Span]:
        return sorted((int(match[1]), int(match[2])) for path in self._history.iterdir() if (match := _NAME.fullmatch(path.name)))

    def _take_in(self, log: SegmentedLog, archived: int) -> None:
        """Take in what the log has after this event.

        Raises:
            DamageError: something is missing.
        """
        for damage in log.report.damaged:
            if damage.first is not None:
                raise DamageError(f"{damage}; {ADVICE}")
            self.repairs.append(str(damage))
        if log.report.segments and not log.report.marked:
            self.repairs.append(f"{self._end} is missing or damaged, so the log was not checked against it; it is written anew")
        if log.report.torn is not None:
            self.repairs.append(f"{log.report.torn.file}: dropped a write that never ended, at offset {log.report.torn.offset}")
        try:
            transactions = self.join(decode_transactions([record for _, record in log.records()]))
            check_order(transactions)
        except ValueError as error:
            raise DamageError(f"{self._directory} is whole, but makes no sense: {error}; {ADVICE}") from error
        first = transactions[0].commit_ts if transactions else log.next_sequence
        if first > archived + 1:
            raise DamageError(f"{self._directory} begins with event {first}, but {self._history} lacks event {archived + 1}: {ADVICE}")
        self._view = ((), Tail(archived))
        self.last = archived
        self.take(self.unarchived(transactions, archived))

    def join(self, records: Sequence[Transaction]) -> Sequence[Transaction]:
        """The transactions of all records."""
        return records

    def unarchived(self, transactions: Sequence[Transaction], archived: int) -> Sequence[Transaction]:
        """Those that are in no archive, if archives have all up to this event."""
        return transactions[archived + 1 - transactions[0].commit_ts :] if transactions else ()

    def take(self, transactions: Sequence[Transaction]) -> None:
        """These are part of the log now."""
        self._view[1].add(transactions)
        self.last += len(transactions)

    def _convert(self, path: Path, archived: int, committed: int) -> None:
        """Let a log in one file go on in segments.  The file is removed when they are durable; until then it is all that counts."""
        old = OldLog.read(path)
        check_committed(path, old.base + len(old.transactions), committed)
        if old.base > archived:
            raise DamageError(f"{path} begins behind event {old.base}, but {self._history} lacks event {archived + 1}: {ADVICE}")
        for left in self._directory.iterdir() if self._directory.exists() else ():
            left.unlink()
        with SegmentedLog.open(self._directory, segment_size=self.segment_size) as log:
            log.truncate_before(old.base + 1)
            for start in range(0, len(old.transactions), PORTION):
                log.append([pack(transaction) for transaction in old.transactions[start : start + PORTION]])
        path.unlink()
        sync_directory(path.parent)
        self.repairs += [old.repair] if old.repair else []

    # ---- committing

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Write them, and make them durable; see `Storage.append`."""
        log = self._opened
        if log.failed or log.next_sequence <= self.last:
            self._mend()
        try:
            for records in self.writes(transactions):
                log.append(records)
                self.make_durable()
        except OSError as error:
            self.take_back(error)
            raise
        self.take(transactions)

    def writes(self, transactions: Sequence[Transaction]) -> Sequence[Sequence[bytes]]:
        """The records of transactions that are committed together, as they are written: at once.  One transaction is one record."""
        return ([pack(transaction) for transaction in transactions],)

    def make_durable(self) -> None:
        """Nobody is answered before this has returned."""
        if self._synced:
            self._opened.sync()

    def take_back(self, error: OSError) -> None:
        """Remove what a failed commit has left in the log.

        Raises:
            UnknownOutcomeError: that fails, too, and it may be whole.
        """
        if not self._opened.failed:
            return  # there was no room for another segment
        try:
            self._mend()
        except OSError:
            self.in_doubt = self._opened.failed
            if not self.in_doubt:
                return
            reason = f"the disk failed while a commit was made durable: {error.strerror or error}"
            raise UnknownOutcomeError(f"{reason}; whether it was applied shows after the next start") from error

    def _mend(self) -> None:
        """Go on after an error, with what was committed and nothing else."""
        log = self._opened
        if log.failed:
            log.roll_back()
            self.in_doubt = False
        self.fill_up()

    def fill_up(self) -> None:
        """Let the log have all that it should have: without fsync it may have lost its end, of which archives have the older part.

        The log gets that part back.  If it went on behind a gap instead, and lost power before the segment in front of the gap is removed
        for good, the next start would take the gap for damage.  Only a damaged archive leaves no choice.
        """
        log, tail = self._opened, self._view[1]
        if log.next_sequence <= tail.base:
            with suppress(DamageError):
                for transactions in self._portions(log.next_sequence, tail.base, None):
                    log.append([pack(transaction) for transaction in transactions])
        log.truncate_before(tail.base + 1)
        log.append([pack(transaction) for transaction in tail.transactions[log.next_sequence - 1 - tail.base :]])

    @property
    def _opened(self) -> SegmentedLog:
        assert self._log is not None, "open() comes first"
        return self._log

    # ---- reading

    def since(self, commit_ts: int) -> Iterator[Transaction]:
        """All transactions after this one; see `Storage.since`."""
        for transactions in self._portions(commit_ts + 1, self.last, None):
            yield from transactions

    def of_agent(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """One portion for each archive that has any, and one for the log."""
        return self._portions(max(start, 1), end, agent)

    def _portions(self, start: int, end: int, agent: Agent | None) -> Iterator[Sequence[Transaction]]:
        """Transactions of one agent, or all.  The place of the next one is looked up anew each time, since a compaction may move it."""
        while start <= end:
            archives, tail = self._view
            if start > tail.base:
                yield tail.of_agent(agent, start, end) if agent else tail.transactions[start - tail.base - 1 : end - tail.base]
                return
            span = next(span for span in archives if span[1] >= start)
            archive = self._archive(span)
            if archive is None:
                continue
            if agent is None or agent in archive.head.agents:
                inside = (item for item in archive.transactions() if start <= item.commit_ts <= end)
                yield [item for item in inside if agent is None or _touches(item, agent)]
            start = span[1] + 1

    def written(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Look in the log, then in the archives, latest first."""
        archives, tail = self._view
        found = tail.written(record, version)
        for span in reversed(archives):
            if found is not None:
                break
            archive = self._archive(span)
            if archive is None:
                return self.written(record, version)
            if (record.namespace, record.agent_id) in archive.head.agents:
                found = find_write(archive.transactions(), record, version)
        return found

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """The ids in the log and in as many archives as it takes."""
        archives, tail = self._view
        for span in archives:
            if span[1] > self.last - number:
                try:
                    archive = self._archive(span)
                    yield from zip(archive.ids() if archive else (), range(span[0], span[1] + 1), strict=True)
                except (DamageError, ValueError) as error:
                    self.repairs.append(f"{error}; until then these events cannot be replayed")
        yield from ((item.txn_id, item.commit_ts) for item in tail.transactions)

    def _archive(self, span: Span) -> Archive | None:
        """An archive's content; None if another has taken its place meanwhile."""
        path = self._path(span)
        try:
            return Archive(read_file(path), *span)
        except (OSError, ValueError) as error:
            if span not in self._view[0]:
                return None
            raise DamageError(f"{path} cannot be read: {error}; restore it from a copy") from error

    def _path(self, span: Span) -> Path:
        return self._history / f"{span[0]:016d}-{span[1]:016d}.events"

    # ---- compaction

    def archive(self, commit_ts: int) -> None:
        """Make an archive of what the log holds up to this event, durable."""
        self.merge()
        covered = self._covered(commit_ts)
        if covered:
            replace_ordinary(self._path((covered[0].commit_ts, commit_ts)), encode_archive(covered))
            self._archived = commit_ts

    def compact(self, commit_ts: int) -> None:
        """The log is cut only when the archive is durable: until then it is all that there is."""
        if self._covered(commit_ts) and self._archived == commit_ts:
            self.cut(commit_ts)

    def _covered(self, commit_ts: int) -> Sequence[Transaction]:
        tail = self._view[1]
        return tail.transactions[: max(commit_ts - tail.base, 0)]

    def cut(self, commit_ts: int) -> None:
        """Forget what the log has up to this event.  The archive is in use from then on, even if the disk fails here."""
        archives, before = self._view
        tail = Tail(commit_ts)
        tail.add(before.transactions[commit_ts - before.base :])
        self._view = ((*archives, (before.base + 1, commit_ts)), tail)
        self._opened.truncate_before(commit_ts + 1)

    def merge(self) -> None:
        """Make one archive of the latest small ones, if there are enough, and remove what is not in use."""
        archives, tail = self._view
        place = len(archives)
        while place and self._is_small(archives[place - 1]):
            place -= 1
        small = archives[place:]
        if len(small) >= self.merge_at:
            with suppress(DamageError):  # what is damaged is told of by who reads it, and stays as it is
                transactions = list(self._all_of(small))
                merged = (small[0][0], small[-1][1])
                replace_ordinary(self._path(merged), encode_archive(transactions))
                self._view = ((*archives[:place], merged), tail)
        for span in self._found():
            if span not in self._view[0]:
                self._path(span).unlink()

    def _is_small(self, span: Span) -> bool:
        return span[1] - span[0] < 5000 and self._path(span).stat().st_size < LARGE

    def _all_of(self, archives: Sequence[Span]) -> Iterator[Transaction]:
        for span in archives:
            archive = self._archive(span)
            assert archive is not None, "only merging replaces archives"
            yield from archive.transactions()

    def close(self) -> None:
        """Close the log; it is as it would be after a crash if the disk fails."""
        if self._log is not None:
            with suppress(OSError):
                self._log.close()


def _chain(archives: Sequence[Span]) -> tuple[Span, ...]:
    """Those of the archives that follow each other from the first event on, the larger where two begin alike.

    The others have become part of a larger one.
    """
    longest = dict(sorted(archives))
    used: list[Span] = []
    first = 1
    while first in longest:
        used.append((first, longest[first]))
        first = longest[first] + 1
    return tuple(used)


def _touches(transaction: Transaction, agent: Agent) -> bool:
    """Whether a transaction wrote records of an agent."""
    return any((item.namespace, item.agent_id) == agent for item in transaction.operations)
