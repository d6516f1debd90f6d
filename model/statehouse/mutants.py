"""Planted bugs: variants of Statehouse that each break one rule.

Each bug subclasses a part of the daemon, so the daemon itself has no switches for them.  Each docstring explains the bug and ends with its
minimal trigger, which is the shortest schedule known to expose it.  Most bugs are in the event log, and appear only if the schedule's
`storage` is `log`.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

import trio
from msgspec.structs import replace

from ..wal import SegmentedLog
from ..wal.end_mark import EndMark, LogEnd
from ..wal.ordinary import replace_file_atomically
from ..wal.planted import EndsEarly, IgnoresFsyncErrors, IgnoresMark
from ..wal.reading import Segment
from ..wal.segment import FRAME_SIZE, Survey, encode_frames
from .events import encode_archive, pack
from .grpc_server import ClientInputSignal, Server
from .records import Cell, Changes, RecordKey, Records, Transaction
from .recovery import Recovery
from .scenario import EVENT_LIMIT, LostFiles, RottingDisk, SharedConnection, SimulatedEngine, SimulatedLog, StatehouseScenario
from .server import Service
from .storage import Tail
from .transactions import Expired, Transactions

__all__ = [
    "AnswerBeforeFsync",
    "CommitAppliedAgain",
    "CommitNeverSplit",
    "CompactionForgetsLateCommits",
    "DamageTakenForTornTail",
    "DeadlineAfterCommit",
    "FsyncRetried",
    "LeftoverTrusted",
    "LogCutBeforeArchive",
    "NewestSegmentNotMissed",
    "OneStreamWoken",
    "PartialRecordKept",
    "RecordPerChange",
    "RecoveryNotIdempotent",
    "ReplayRepeatsLast",
    "ShortReadIsEnd",
    "SnapshotLabelledOld",
    "UndecidedIsAborted",
]


class AnswerBeforeFsync(StatehouseScenario):
    """A commit is acknowledged after the write, without waiting for fsync.

    Taking fsync off the critical path doubles the benchmark results.  A process kill does no harm, because the kernel has the record.  A
    power loss loses acknowledged commits.

    Minimal trigger: 2 actions (write; the host loses power).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801  # named after the attribute that it overrides
        """An engine whose log does not sync commits."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that does not sync commits."""

            def make_durable(self) -> None:
                """Skip the fsync."""


class RecordPerChange(StatehouseScenario):
    """A transaction is logged as one record per change.

    The log predates transactions, and recovery merges records with the same `commit_ts`.  A crash between two of those records leaves half
    of the transaction applied permanently.

    Minimal trigger: 2 actions (write of two records; the daemon dies between the two).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log splits transactions."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log with one record per change."""

            def writes(self, transactions: Sequence[Transaction]) -> Sequence[Sequence[bytes]]:
                """Return a separate write for each change."""
                return [[pack(replace(one, operations=(change,)))] for one in transactions for change in one.operations]

            def skips_archived(self, log: SegmentedLog, archived: int) -> bool:  # noqa: ARG002
                """Return False, because the numbers of its records are not those of the transactions."""
                return False

            def join(self, records: Sequence[Transaction]) -> Sequence[Transaction]:
                """Merge the records with the same `commit_ts` into one transaction."""
                whole: dict[int, Transaction] = {}
                for one in records:
                    before = whole[one.commit_ts].operations if one.commit_ts in whole else ()
                    whole[one.commit_ts] = replace(one, operations=before + one.operations)
                return list(whole.values())


class SnapshotLabelledOld(StatehouseScenario):
    """A snapshot is labelled with the transaction before its last one.

    The label is read before the state is copied.  The next start replays a transaction that the snapshot already contains.

    Minimal trigger: 2 actions (write, which makes a snapshot due; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine that mislabels snapshots."""

        def snapshot_label(self, records: Records) -> int:
            """Return a `commit_ts` that is too low by one."""
            return records.commit_ts - 1


class LogCutBeforeArchive(StatehouseScenario):
    """The log is truncated right after the snapshot, before its transactions are archived.

    The snapshot protects the current state, so the log looks expendable.  But the log is the only copy of the history until the archive is
    durable.

    Minimal trigger: 4 actions (three writes, which fill a segment and make a snapshot due; the daemon dies when it has cut the log).
    """

    minimal: ClassVar[int] = 4

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log compacts in the wrong order."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that truncates before it archives."""

            def archive(self, commit_ts: int) -> None:
                """Do nothing.  `compact` writes the archive too late."""

            def compact(self, commit_ts: int) -> None:
                """Truncate the log, then archive the transactions from memory."""
                covered = self._tail_up_to(commit_ts)
                if covered:
                    self.cut(commit_ts)
                    replace_file_atomically(self._archive_path((covered[0].commit_ts, commit_ts)), encode_archive(covered))


class LeftoverTrusted(StatehouseScenario):
    """Recovery loads all archives and then the whole log, without skipping duplicates.

    Compaction moves events from the log to an archive, so no event seems to be in both.  But the log drops only whole segments, and an
    interrupted compaction drops none.

    Minimal trigger: 2 actions (write, which makes a snapshot due; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log loads archived events again."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that does not skip archived events."""

            def skips_archived(self, log: SegmentedLog, archived: int) -> bool:  # noqa: ARG002
                """Decode the archived records too."""
                return False

            # ignoring `archived` is the bug
            def unarchived(self, transactions: Sequence[Transaction], archived: int) -> Sequence[Transaction]:  # noqa: ARG002
                """Return all transactions, including archived ones."""
                return transactions


class ReplayRepeatsLast(StatehouseScenario):
    """Recovery applies the last transaction of the log twice.

    The replay loop processes the last event once more to get its `commit_ts`.  The values stay correct, but the versions are too high.

    Minimal trigger: 2 actions (write; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose recovery repeats the last event."""

        class recovery_type(Recovery):  # noqa: N801
            """A recovery that repeats the last event."""

            def replay(self, records: Records) -> int:
                """Replay all events, then apply the last one again."""
                replayed = super().replay(records)
                for last in self._storage.transactions_since(records.commit_ts - 1) if replayed else ():
                    for change in last.operations:
                        record = RecordKey(change.namespace, change.agent_id, change.key)
                        records.put(record, Cell(change.value, change.version + 1, last.commit_ts))
                return replayed


class FsyncRetried(StatehouseScenario):
    """A failed fsync is ignored, on the assumption that the next one will cover it.

    The next fsync succeeds without writing those pages, because the kernel has marked them clean.  A later power loss loses the record.
    PostgreSQL found this bug in 2018.

    Minimal trigger: 3 actions (a disk that cannot sync; write; the host loses power).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log ignores fsync errors."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that ignores fsync errors."""

            wal_type = IgnoresFsyncErrors


class PartialRecordKept(StatehouseScenario):
    """A partial record from a full disk stays in the log, and the next record is appended after it.

    Preallocating segments with zeros looks like writing everything twice, so segments grow instead.  A segment can then contain half a
    record, and recovery stops reading there.

    Minimal trigger: 5 actions (write; a full disk; write; write when there is space; the daemon dies).
    """

    minimal: ClassVar[int] = 5

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log keeps partial records."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log whose segments grow."""

            class wal_type(SegmentedLog):  # noqa: N801
                """A write-ahead log that appends without reserving space."""

                def append(self, records: Sequence[bytes]) -> int:
                    """Append, and leave any partial record in place after an error."""
                    segment = self._segments[-1]
                    frames = encode_frames(records, self._next, self._durable, self._end, segment.seed)
                    try:
                        self._files.write(segment.path.name, frames, self._end)
                    except OSError:
                        self._end = max(self._end, self._files.size(segment.path.name))
                        raise
                    self._end += len(frames) - FRAME_SIZE
                    self._next += len(records)
                    self._marked = False
                    return self._next - 1


class RecoveryNotIdempotent(StatehouseScenario):
    """Recovery deletes the log and then rewrites it.

    The rewrite is meant to remove torn records.  It loses data if recovery is interrupted, and a host that has just crashed often crashes
    again.

    Minimal trigger: 3 actions (write; the daemon dies, and again while it starts).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log is rewritten at startup."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that rewrites itself when it is opened."""

            def open(self, committed: int) -> None:
                """Open the log, delete its segments, and write them again."""
                super().open(committed)
                EndMark(self._end).save(LogEnd())
                for path in self._directory.iterdir():
                    path.unlink()
                self._log = SegmentedLog.open(self._directory, segment_size=self.segment_size, mark=EndMark(self._end))
                self._repair_log()
                self._log.sync()


class ShortReadIsEnd(StatehouseScenario):
    """The log is read with one call, and a short read is treated as the end of the file.

    A read may return fewer bytes than the file has, and never more than the buffer holds.  Tests with logs smaller than the buffer miss the
    bug.

    Minimal trigger: 3 actions (two writes; the daemon dies).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log stops after a short read."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that stops after a short read."""

            class wal_type(SegmentedLog):  # noqa: N801
                """A write-ahead log that reads one buffer of each segment."""

                def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
                    """Parse only the first 2048 bytes."""
                    return super().survey(data[:2048], segment, until)


class CommitAppliedAgain(StatehouseScenario):
    """The ids of committed transactions are forgotten at a restart.

    A client whose response was lost in the crash retries the commit, as it should.  The daemon applies the retry as a new transaction.

    Minimal trigger: 2 actions (write; the daemon dies before it answers, and is back at once).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine that forgets transaction ids at a restart."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that reports no transaction ids."""

            def recent(self, number: int) -> Iterator[tuple[str, int]]:  # noqa: ARG002  # no ids are returned
                """Return no ids."""
                return iter(())


class DamageTakenForTornTail(RottingDisk):
    """The first unreadable record is treated as the end of the log, and later records are overwritten.

    That is correct for a torn write, which is always the last one.  But recovery does not check for valid records after it.  The commit
    mark would reveal the loss, but a power loss can set the mark back.

    Minimal trigger: 4 actions (two writes; a bit of the first flips; the host loses power).
    """

    minimal: ClassVar[int] = 4

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log treats damage as a torn tail."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that treats damage as a torn tail."""

            wal_type = EndsEarly


class CompactionForgetsLateCommits(StatehouseScenario):
    """Compaction decides which transactions to keep before it writes the archive.

    Writing the archive takes time, and commits continue meanwhile.  Those commits are acknowledged, but are missing from replays.

    Minimal trigger: 3 actions (the disk is slow; write, which makes a snapshot due; write, while the archive is written).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log drops commits made during compaction."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that forgets the transactions committed between the start of `archive` and `cut`."""

            _kept: tuple[Transaction, ...] = ()

            def archive(self, commit_ts: int) -> None:
                """Remember the transactions after `commit_ts`, then write the archive."""
                tail = self._view[1]
                self._kept = tuple(tail.transactions[commit_ts - tail.base :])
                super().archive(commit_ts)

            def cut(self, commit_ts: int) -> None:
                """Truncate the log, and keep only the transactions that `archive` remembered."""
                super().cut(commit_ts)
                tail = Tail(commit_ts)
                tail.add(self._kept)
                self._view = (self._view[0], tail)


class UndecidedIsAborted(StatehouseScenario):
    """A transaction with an unknown outcome is recorded as aborted.

    The write returned an error, so a client that retries the commit gets a failure and repeats its work.  But the record may be complete on
    disk, and the next start recovers it.

    Minimal trigger: 3 actions (a disk that cannot sync; write; the daemon dies).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine without an undecided state."""

        class transactions_type(Transactions):  # noqa: N801
            """A transaction table without an undecided state."""

            def undecided(self, txn_id: str) -> None:
                """Record the transaction as aborted."""
                self._fail(txn_id, "aborted")


class DeadlineAfterCommit(StatehouseScenario):
    """A transaction's deadline is checked again after the transaction is durable.

    If the disk is slow, the client gets an expiry error for a transaction that was committed.  The client repeats the work, which is then
    applied twice.

    Minimal trigger: 2 actions (the disk is slow; stage a transaction with a short timeout).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """An engine that checks deadlines after the write."""

        def succeed(self, batch: list[Any], transactions: list[Transaction], changes: Changes | None) -> None:
            """Apply the transactions, but report the late ones as expired."""
            for item in batch:
                if trio.current_time() > item.staged.deadline:
                    item.told = partial(_report_expired, item.told, item.staged.txn_id)
            super().succeed(batch, transactions, changes)


def _report_expired(told: Callable[[object], None], txn_id: str, _commit_ts: int) -> None:
    told(Expired(f"transaction {txn_id} has expired"))


class NewestSegmentNotMissed(LostFiles):
    """The log is not compared with its end mark, so it ends with the newest segment that exists.

    The file `committed` seems to cover that case.  But it is not synced, and a power loss is when a file system check deletes files.

    Minimal trigger: 3 actions (write; its segment is deleted; the host loses power).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """An engine whose log ignores its end mark."""

        class log_type(SimulatedLog):  # noqa: N801
            """A log that ignores its end mark."""

            wal_type = IgnoresMark


class _LastWaiterOnlySignal(ClientInputSignal):
    async def wait(self) -> None:
        self._event = None
        await super().wait()


class OneStreamWoken(SharedConnection):
    """Each stream that waits for its flow-control window replaces the connection's wake-up event.

    That works with the trio client, which runs one replay per connection.  With two replays, the first waits for an event that is
    never set.

    Minimal trigger: 2 actions (write; two replays on one connection).
    """

    minimal: ClassVar[int] = 2

    class service(Service):  # noqa: N801
        """A service whose server loses wake-ups."""

        event_limit = EVENT_LIMIT

        class server_type(Server):  # noqa: N801
            """A server that wakes only the last waiting stream."""

            wakeup_type = _LastWaiterOnlySignal


class CommitNeverSplit(SharedConnection):
    """A replay sends each commit as one message, however large.

    Each write is below the clients' limit, but their sum is not.  The commit is accepted, and no replay gets past it.

    Minimal trigger: 2 actions (write two records; two replays on one connection).
    """

    minimal: ClassVar[int] = 2

    class service(Service):  # noqa: N801
        """A service that ignores the clients' message size limit."""

        event_limit = 2**31
