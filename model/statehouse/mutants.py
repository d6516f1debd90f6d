"""Planted bugs: Statehouse as it would be if one rule of storage had been forgotten.

Each is a small variant of one class of the daemon, found here and not behind a switch in the daemon.  A docstring tells the bug's story
and, in its last line, the minimal trigger: the shortest schedule known to expose it, in actions.  Nearly all concern the event log, and
show only where a schedule's `storage` is `log`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

import trio
from msgspec.structs import replace

from ..wal import SegmentedLog
from ..wal.end_mark import End, EndMark
from ..wal.ordinary import replace_ordinary
from ..wal.planted import EndsEarly, IgnoresMark, Patient
from ..wal.reading import Segment
from ..wal.segment import FRAME_SIZE, Survey, encode_frames
from .events import encode_archive, pack
from .grpc_server import Server, Wakeup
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
    """A commit is answered when it is written, and synced some time later.

    Somebody moved the fsync off the critical path, and benchmarks doubled.  A process kill does no harm, as the kernel has the record.
    A power loss takes what a client was told is safe.

    Minimal trigger: 2 actions (write; the host loses power).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801  # the attribute that it overrides
        """With the late sync."""

        class log_type(SimulatedLog):  # noqa: N801
            """With the late sync."""

            def make_durable(self) -> None:
                """Left to the kernel."""


class RecordPerChange(StatehouseScenario):
    """A transaction is as many records in the log as it has changes.

    That is how the log was before there were transactions, and reading puts together what belongs together.  Nobody thought of a crash
    between two of the records: half of the transaction is there for good.

    Minimal trigger: 2 actions (write of two records; the daemon dies between the two).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """With the old log."""

        class log_type(SimulatedLog):  # noqa: N801
            """With a record for each change."""

            def writes(self, transactions: Sequence[Transaction]) -> Sequence[Sequence[bytes]]:
                """One for each change."""
                return [[pack(replace(one, operations=(change,)))] for one in transactions for change in one.operations]

            def join(self, records: Sequence[Transaction]) -> Sequence[Transaction]:
                """The changes that follow each other make the transaction."""
                whole: dict[int, Transaction] = {}
                for one in records:
                    before = whole[one.commit_ts].operations if one.commit_ts in whole else ()
                    whole[one.commit_ts] = replace(one, operations=before + one.operations)
                return list(whole.values())


class SnapshotLabelledOld(StatehouseScenario):
    """A snapshot is labelled with the transaction before the last one in it.

    The label was taken before the state was.  The next start replays a transaction that the snapshot has already.

    Minimal trigger: 2 actions (write, which makes a snapshot due; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """With the old label."""

        def snapshot_label(self, records: Records) -> int:
            """One too early."""
            return records.commit_ts - 1


class LogCutBeforeArchive(StatehouseScenario):
    """The log is cut as soon as the snapshot is written, and what was cut off is archived after that.

    The state is safe in the snapshot, so the log seemed free to go.  But it is the only copy of the history until the archive is durable.

    Minimal trigger: 4 actions (three writes, which fill a segment and make a snapshot due; the daemon dies when it has cut the log).
    """

    minimal: ClassVar[int] = 4

    class engine(SimulatedEngine):  # noqa: N801
        """With the hasty compaction."""

        class log_type(SimulatedLog):  # noqa: N801
            """First the cut, then the archive."""

            def archive(self, commit_ts: int) -> None:
                """Later."""

            def compact(self, commit_ts: int) -> None:
                """Cut, then archive what is still in memory."""
                covered = self._covered(commit_ts)
                if covered:
                    self.cut(commit_ts)
                    replace_ordinary(self._path((covered[0].commit_ts, commit_ts)), encode_archive(covered))


class LeftoverTrusted(StatehouseScenario):
    """A start takes all that archives have, and then all that the log has.

    A compaction moves events from the log to an archive, so no event should stand in both.  But the log drops whole segments only, and a
    compaction that was interrupted has dropped none.

    Minimal trigger: 2 actions (write, which makes a snapshot due; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """With the trusting log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Compares nothing."""

            def unarchived(self, transactions: Sequence[Transaction], archived: int) -> Sequence[Transaction]:  # noqa: ARG002  # that is the bug
                """All of them."""
                return transactions


class ReplayRepeatsLast(StatehouseScenario):
    """A start carries out the last transaction of the log twice.

    The loop ends by looking at the last event once more, to know its `commit_ts`.  Values are the same afterwards, and versions are not.

    Minimal trigger: 2 actions (write; the daemon dies).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """With that loop."""

        class recovery_type(Recovery):  # noqa: N801
            """With that loop."""

            def replay(self, records: Records) -> int:
                """All events, and the last one again."""
                replayed = super().replay(records)
                for last in self._storage.since(records.commit_ts - 1) if replayed else ():
                    for change in last.operations:
                        record = RecordKey(change.namespace, change.agent_id, change.key)
                        records.put(record, Cell(change.value, change.version + 1, last.commit_ts))
                return replayed


class FsyncRetried(StatehouseScenario):
    """An fsync that fails is tried again, and the second one succeeds.

    It succeeds because the kernel has marked the pages as clean: there is nothing left to write, and nothing was written.  The next power
    loss takes the record (PostgreSQL learnt this in 2018).

    Minimal trigger: 3 actions (a disk that cannot sync; write; the host loses power).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With the second attempt."""

        class log_type(SimulatedLog):  # noqa: N801
            """With the second attempt."""

            wal_type = Patient


class PartialRecordKept(StatehouseScenario):
    """What a full disk has taken of a record stays in the log, and the next record is written behind it.

    Segments were full of zeros before they were used, which looked like writing everything twice.  Now they grow, and may end with half a
    record.  A start reads up to there and no further.

    Minimal trigger: 5 actions (write; a full disk; write; write when there is space; the daemon dies).
    """

    minimal: ClassVar[int] = 5

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """With segments that grow."""

            class wal_type(SegmentedLog):  # noqa: N801
                """Writes where the file ends, whether there is room or not."""

                def append(self, records: Sequence[bytes]) -> int:
                    """Go on behind whatever is there."""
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
    """A start writes the log anew, and removes the old one first.

    That was to get rid of torn records.  It works unless a start is interrupted; but a host that has just crashed often does so again.

    Minimal trigger: 3 actions (write; the daemon dies, and again while it starts).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Tidies up when it is opened."""

            def open(self, committed: int) -> None:
                """Remove, then write."""
                super().open(committed)
                EndMark(self._end).save(End())
                for path in self._directory.iterdir():
                    path.unlink()
                self._log = SegmentedLog.open(self._directory, segment_size=self.segment_size, mark=EndMark(self._end))
                self._mend()
                self._log.sync()


class ShortReadIsEnd(StatehouseScenario):
    """The log is read with one call, and what that returns is taken for all of it.

    A read may return less than there is, and returns no more than a buffer holds.  In tests no log was longer than the buffer.

    Minimal trigger: 3 actions (two writes; the daemon dies).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """With that file."""

            class wal_type(SegmentedLog):  # noqa: N801
                """Reads once."""

                def survey(self, data: bytes, segment: Segment, until: int | None) -> Survey:
                    """The first 2048 bytes."""
                    return super().survey(data[:2048], segment, until)


class CommitAppliedAgain(StatehouseScenario):
    """The ids of committed transactions are forgotten when the daemon ends.

    A client whose answer was lost in the crash asks again, as it should, and the daemon takes that for a new transaction.

    Minimal trigger: 2 actions (write; the daemon dies before it answers, and is back at once).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Knows events, and no ids."""

            def recent(self, number: int) -> Iterator[tuple[str, int]]:  # noqa: ARG002  # it never gives any
                """None."""
                return iter(())


class DamageTakenForTornTail(RottingDisk):
    """The first record that cannot be read is taken for the end of the log, and what follows it is written over.

    That is right for a write that a crash interrupted, which is always the last one.  Nobody looked whether anything valid follows.  The
    mark of the last commit would tell, but a power loss takes it.

    Minimal trigger: 4 actions (two writes; a bit of the first flips; the host loses power).
    """

    minimal: ClassVar[int] = 4

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Refuses nothing that begins well."""

            wal_type = EndsEarly


class CompactionForgetsLateCommits(StatehouseScenario):
    """What the log keeps after a compaction is found out before the archive is written.

    Writing it takes time, so the list was made first, while the log was at hand.  Whoever commits meanwhile is told that all is well, and
    no replay ever shows it.

    Minimal trigger: 3 actions (the disk is slow; write, which makes a snapshot due; write, while the archive is written).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With the hasty log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Makes its list first."""

            _kept: tuple[Transaction, ...] = ()

            def archive(self, commit_ts: int) -> None:
                """What follows stays."""
                tail = self._view[1]
                self._kept = tuple(tail.transactions[commit_ts - tail.base :])
                super().archive(commit_ts)

            def cut(self, commit_ts: int) -> None:
                """Only that."""
                super().cut(commit_ts)
                tail = Tail(commit_ts)
                tail.add(self._kept)
                self._view = (self._view[0], tail)


class UndecidedIsAborted(StatehouseScenario):
    """A transaction of which the disk does not say whether it was written is noted as aborted.

    The write failed, and what has failed is over: the client is told so when it asks again, and does everything anew.  But the record may
    be whole, and the next start takes it in.

    Minimal trigger: 3 actions (a disk that cannot sync; write; the daemon dies).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With that memory."""

        class transactions_type(Transactions):  # noqa: N801
            """Knows committed and aborted, and nothing between."""

            def undecided(self, txn_id: str) -> None:
                """Aborted."""
                self._fail(txn_id, "aborted")


class DeadlineAfterCommit(StatehouseScenario):
    """Whether a transaction has expired is looked at again when it is durable.

    A deadline is a deadline, also for the disk.  The client is told that nothing of its transaction is kept, does it again, and it is there
    twice.

    Minimal trigger: 2 actions (the disk is slow; stage, with little time).
    """

    minimal: ClassVar[int] = 2

    class engine(SimulatedEngine):  # noqa: N801
        """Strict to the end."""

        def succeed(self, batch: list[Any], transactions: list[Transaction], changes: Changes | None) -> None:
            """Tell those whose time is over so."""
            for item in batch:
                if trio.current_time() > item.staged.deadline:
                    item.told = partial(_expired, item.told, item.staged.txn_id)
            super().succeed(batch, transactions, changes)


def _expired(told: Callable[[object], None], txn_id: str, _commit_ts: int) -> None:
    told(Expired(f"transaction {txn_id} has expired"))


class NewestSegmentNotMissed(LostFiles):
    """The log is not compared with its end mark, so it ends with the newest segment that exists.

    The file `committed` seems to cover that case.  But it is not synced, and a power loss is when a file system check deletes files.

    Minimal trigger: 3 actions (write; its segment is deleted; the host loses power).
    """

    minimal: ClassVar[int] = 3

    class engine(SimulatedEngine):  # noqa: N801
        """With that log."""

        class log_type(SimulatedLog):  # noqa: N801
            """Trusts the directory."""

            wal_type = IgnoresMark


class _LastWaiterOnly(Wakeup):
    async def wait(self) -> None:
        self._event = None
        await super().wait()


class OneStreamWoken(SharedConnection):
    """Each stream that waits for its flow-control window replaces the connection's wake-up event.

    That works for one replay at a time, which is all that the client for trio does.  With two, the first waits for an event that is
    never set.

    Minimal trigger: 2 actions (write; two replays on one connection).
    """

    minimal: ClassVar[int] = 2

    class service(Service):  # noqa: N801
        """With that server."""

        event_limit = EVENT_LIMIT

        class server_type(Server):  # noqa: N801
            """Remembers one waiter."""

            wakeup_type = _LastWaiterOnly


class CommitNeverSplit(SharedConnection):
    """A replay sends each commit as one message, however large.

    Each write is below the clients' limit, but their sum is not.  The commit is accepted, and no replay gets past it.

    Minimal trigger: 2 actions (write two records; two replays on one connection).
    """

    minimal: ClassVar[int] = 2

    class service(Service):  # noqa: N801
        """Knows nothing of the clients' limit."""

        event_limit = 2**31
