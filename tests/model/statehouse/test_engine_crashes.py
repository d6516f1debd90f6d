"""Power losses and kills at every disk operation, for the engine and for buggy variants of it."""

import pytest
from crashing_engines import Violation, crash_everywhere, with_settings
from msgspec.structs import replace

from killpoint.model.statehouse.engine import Engine
from killpoint.model.statehouse.events import pack
from killpoint.model.statehouse.records import RecordKey
from killpoint.model.statehouse.recovery import Recovery
from killpoint.model.statehouse.storage_log import EventLog

EVERY_WAY = ("none", "subset:{}", "all", None)


@pytest.mark.smoke("log-1")
@pytest.mark.slow
@pytest.mark.parametrize(("storage", "step"), [("log", 1), ("sqlite", 3)])
def test_every_answered_transaction_survives_a_crash_at_any_disk_operation(storage, step):
    assert crash_everywhere(settings=with_settings(storage=storage), keep=EVERY_WAY, step=step) > 30


@pytest.mark.slow
def test_without_fsync_a_kill_loses_nothing():
    assert crash_everywhere(settings=with_settings(fsync_on_commit=False), keep=(None,), step=2) > 10


class ShortLog(EventLog):
    """Begins a new segment after two or three commits."""

    segment_size = 512


def with_log(kind):
    return type(f"With{kind.__name__}", (Engine,), {"log_type": kind})


@pytest.mark.slow
def test_segments_follow_each_other_under_crashes():
    assert crash_everywhere(with_log(ShortLog), keep=EVERY_WAY) > 50


class MergesOften(ShortLog):
    merge_at = 2


@pytest.mark.slow
def test_archives_are_merged_under_crashes():
    assert crash_everywhere(with_log(MergesOften), settings=with_settings(snapshot_interval=1), keep=EVERY_WAY, step=3) > 20


class AnswersBeforeFsync(ShortLog):
    def make_durable(self):
        pass


class TwoRecords(ShortLog):
    """A buggy log that writes each operation as a separate record, and merges them when reading."""

    def writes(self, transactions):
        return [[pack(replace(item, operations=(operation,)))] for item in transactions for operation in item.operations]

    def join(self, records):
        whole = {}
        for item in records:
            before = whole.get(item.commit_ts)
            whole[item.commit_ts] = replace(item, operations=before.operations + item.operations) if before else item
        return list(whole.values())


class CutsBeforeArchiving(ShortLog):
    def archive(self, commit_ts):
        pass

    def compact(self, commit_ts):
        covered = self._tail_up_to(commit_ts)
        if covered:
            self.cut(commit_ts)
            super().archive(commit_ts)


class TrustsLeftovers(ShortLog):
    """A buggy log that assumes that archived events are no longer in the log."""

    def skips_archived(self, _log, _archived):
        return False

    def unarchived(self, transactions, archived):
        return transactions


class LabelsTooOld(Engine):
    def snapshot_label(self, records):
        return records.commit_ts - 1


class ReplaysTheLastAgain(Recovery):
    def replay(self, records):
        replayed = super().replay(records)
        for last in self._storage.transactions_since(records.commit_ts - 1):
            for item in last.operations:
                record = RecordKey(item.namespace, item.agent_id, item.key)
                cell = records.cell(record)
                records.put(record, type(cell)(cell.value, cell.version + 1, cell.commit_ts))
        return replayed


class WithReplay(Engine):
    recovery_type = ReplaysTheLastAgain


@pytest.mark.slow
@pytest.mark.parametrize(
    "engine",
    [*map(with_log, (AnswersBeforeFsync, TwoRecords, CutsBeforeArchiving, TrustsLeftovers)), LabelsTooOld, WithReplay],
    ids=lambda engine: engine.__name__,
)
def test_a_planted_bug_is_detected(engine):
    with pytest.raises(Violation):
        crash_everywhere(engine, keep=("none", "subset:{}"))
