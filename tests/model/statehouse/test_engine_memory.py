"""Memory follows the current state, and not the number of versions: in service, in recovery and in reads of the history."""

import errno
import random
import tracemalloc
from pathlib import Path

import pytest
import trio
import trio.testing
from crashing_engines import LEFT, commit, crash_everywhere, with_settings

from killpoint.model.statehouse import events, storage_log
from killpoint.model.statehouse.engine import DamageError, Engine, Settings
from killpoint.model.statehouse.events import Archive, encode_archive, pack
from killpoint.model.statehouse.records import Cell, Operation, RecordKey, Records, Transaction
from killpoint.model.statehouse.snapshots import Snapshots, decode_snapshot, encode_snapshot_parts
from killpoint.model.statehouse.storage_log import EventLog
from killpoint.model.statehouse.transactions import Transactions

VERSIONS = 80
LIMIT = 30_000_000
"""Bytes of memory allowed for `VERSIONS` values of 1 MB."""


def measure_peak(program, settings):
    """Return the peak of allocated bytes while an engine opens and runs `program`."""

    async def main():
        engine = await Engine.open(settings, log=lambda _: None, create=True)
        try:
            await program(engine)
        finally:
            await engine.close()

    tracemalloc.start()
    try:
        trio.run(main)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


async def read_history(engine):
    assert [event.operations[0][1]["number"] async for event in engine.replay("", "a")] == list(range(1, VERSIONS + 1))
    assert engine.get_at_version(LEFT, 7).value["number"] == 7


def write_log(directory, versions, text, *, archived=False):
    """Write a log without a snapshot, or one archive of all versions."""
    log = EventLog(directory, synced=False)
    log.open(0)
    for number in range(1, versions + 1):
        value = b'{"number":%d,"text":"%b"}' % (number, text)
        log.append([Transaction(number, f"t{number}", (Operation("default", "a", "left", value, number),))])
    if archived:
        log.archive(versions)
        log.compact(versions)
    log.close()


@pytest.mark.medium
@pytest.mark.parametrize(("storage", "interval"), [("log", 1000), ("log", 0), ("sqlite", 1000)])
def test_old_versions_leave_memory(tmp_path, storage, interval):
    async def write(engine):
        for number in range(1, VERSIONS + 1):
            txn = engine.begin()
            engine.write(txn, LEFT, {"number": number, "text": "x" * 1_000_000})
            await engine.commit(txn)

    settings = Settings(data_dir=str(tmp_path), storage=storage, snapshot_interval=interval, fsync_on_commit=False)
    assert measure_peak(write, settings) < LIMIT
    snapshots = list((tmp_path / "snapshots").iterdir())
    assert len(snapshots) == (2 if interval else 0)
    for path in snapshots:
        path.unlink()
    assert measure_peak(read_history, settings) < LIMIT


@pytest.mark.medium
@pytest.mark.parametrize("archived", [False, True])
def test_a_long_log_or_a_large_archive_is_read_in_parts(tmp_path, archived):
    write_log(tmp_path, VERSIONS, random.Random(0).randbytes(500_000).hex().encode(), archived=archived)
    assert measure_peak(read_history, Settings(data_dir=str(tmp_path))) < LIMIT


@pytest.mark.medium
def test_any_damage_to_a_large_archive_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(storage_log, "LARGE", 0)
    write_log(tmp_path, 3, b"", archived=True)
    (path,) = (tmp_path / "history").iterdir()
    data = path.read_bytes()
    log = EventLog(tmp_path)
    log.open(3)
    assert len(list(log.transactions_since(0))) == 3
    for place in range(len(data)):
        for damaged in (data[:place], data[:place] + bytes([data[place] ^ 4]) + data[place + 1 :], data + b"x"):
            path.write_bytes(damaged)
            with pytest.raises(DamageError, match=path.name):
                list(log.transactions_since(0))
    log.close()


@pytest.mark.parametrize("shift", range(0, 48, 3))
def test_an_archive_is_not_split_inside_a_value_that_looks_like_the_next_transaction(monkeypatch, shift):
    monkeypatch.setattr(events, "BATCH_BYTES", 0)
    second = Transaction(2, "t2", ())
    first = Transaction(1, "t1", (Operation("", "a", "x", pack(second).ljust(2**20 - shift), 1),))
    assert Archive(encode_archive([first, second]), 1, 2).transactions() == [first, second]


def test_a_long_log_opens_on_a_full_disk(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    write_log(tmp_path, 9, b"")
    monkeypatch.setattr(storage_log, "PORTION", 2)
    monkeypatch.setattr(storage_log, "replace_file_atomically", fail)
    log = EventLog(tmp_path)
    log.open(9)
    assert [item.commit_ts for item in log.transactions_since(0)] == list(range(1, 10))
    assert "held in memory" in log.repairs[0]
    log.close()


class Compacting(Engine):
    """An engine that compacts its log after two commits."""

    compaction_bytes = 2000
    log_type = type("ShortLog", (EventLog,), {"segment_size": 512})


def test_commits_wait_for_a_slow_compaction_and_then_continue(tmp_path):
    resumed = trio.Event()

    class Slow(Compacting):
        async def run_blocking(self, function, *arguments):
            if function.__name__ == "archive":
                await resumed.wait()
            return function(*arguments)

    async def write(engine):
        for number in range(1, 10):
            await commit(engine, number)

    async def main():
        engine = await Slow.open(Settings(data_dir=str(tmp_path)), log=lambda _: None, create=True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write, engine)
            await trio.testing.wait_all_tasks_blocked()
            stalled = engine.commit_ts
            resumed.set()
        await engine.close()
        assert (stalled, engine.commit_ts) == (4, 9)

    trio.run(main)


@pytest.mark.slow
def test_a_crash_in_a_compaction_without_a_snapshot_costs_nothing():
    assert crash_everywhere(Compacting, with_settings(snapshot_interval=0), commits=6) > 40


@pytest.mark.slow
def test_a_crash_while_a_start_archives_a_long_log_costs_nothing(monkeypatch):
    class Restarting(Compacting):
        compaction_bytes = 10**9

        async def close(self):
            await super().close()
            log = self.log_type(Path(self.settings.data_dir))
            log.open(self.commit_ts)
            log.close()

    monkeypatch.setattr(storage_log, "PORTION", 2)
    assert crash_everywhere(Restarting, with_settings(snapshot_interval=0), commits=7) > 40


def test_a_large_state_is_encoded_in_parts():
    records = Records()
    for key in "abcde":
        records.put(RecordKey("n", "a", key), Cell(b'{"text":"%b"}' % (b"x" * 20_000), 1, 1))
    parts = list(encode_snapshot_parts(records, 0, 1))
    assert len(parts) == 3
    assert list(decode_snapshot(b"".join(parts), 1).cells()) == list(records.cells())


def test_deadlines_of_finished_transactions_are_dropped_and_the_others_still_expire():
    table = Transactions()
    table.begin("open", 0, 1000)
    for number in range(3000):
        table.begin(f"t{number}", 0, 1000)
        table.abort(f"t{number}", 0)
    assert len(table._deadlines) < 1500
    table.discard_expired(1001)
    assert len(table) == 0


def test_a_start_does_not_decode_the_archived_records_of_the_log(tmp_path, monkeypatch):
    log = EventLog(tmp_path)
    log.open(0)
    log.append([Transaction(number, f"t{number}", (Operation("", "a", "key", None, number),)) for number in (1, 2)])
    log.archive(1)
    log.close()
    decoded = []
    decode = storage_log.decode_transactions
    monkeypatch.setattr(storage_log, "decode_transactions", lambda batch: decoded.extend(batch) or decode(batch))
    log = EventLog(tmp_path)
    log.open(2)
    log.close()
    assert (log.last, len(decoded)) == (2, 1)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("source", "followed", "killed", "limit"),
    [
        ("log", False, True, 2.5),
        ("log", True, False, 4),
        ("archive", True, False, 2.5),
        ("snapshot", True, False, 1.5),
        ("snapshot", False, True, 1.5),
    ],
)
def test_a_start_copies_a_large_record_only_where_it_must(tmp_path, source, followed, killed, limit):
    """Decoding needs the stored bytes and the values.  A start also archives a record that others follow, which needs a third copy."""
    value = b'{"text":"%b"}' % (b"x" * 500_000)
    large = Transaction(1, "t1", tuple(Operation("default", "a", str(key), value, 1) for key in range(40)))
    transactions = [large, Transaction(2, "t2", ())] if followed else [large]
    log = EventLog(tmp_path, synced=False)
    log.open(0)
    log.append(transactions)
    archived = {"log": 0, "archive": log.last, "snapshot": 1}[source]
    log.archive(archived)
    log.compact(archived)
    if source == "snapshot":
        records, snapshots = Records(), Snapshots(tmp_path)
        records.apply(large)
        snapshots.open()
        snapshots.write(1, encode_snapshot_parts(records, 0, 1))
    if killed:
        log._open_log._close_files()
    log.close()

    async def check(engine):
        assert engine.commit_ts == len(transactions)
        assert len(engine.get_at_version(RecordKey("default", "a", "39"), 1).value["text"]) == 500_000

    assert measure_peak(check, Settings(data_dir=str(tmp_path))) / len(pack(large)) < limit
