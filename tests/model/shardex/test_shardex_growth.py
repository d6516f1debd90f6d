"""The log and the memory stay bounded under every kind of change."""

import errno
import tracemalloc

import numpy as np
import pytest

from killpoint.model.shardex import Config, Posting, Shardex, backlog
from killpoint.model.shardex.flushing import Flush
from killpoint.model.shardex.search import Part

CONFIG = Config(vector_size=4, shard_size=50, pending=20, segment_size=512)
VECTORS = np.random.default_rng(3).normal(size=(100, CONFIG.vector_size))

CHANGES = {
    "update": lambda index, turn: index.add_postings([Posting(1, 0, 1, VECTORS[turn])], durable=False),
    "replace": lambda index, turn: index.add_postings([Posting(1, turn, 1, VECTORS[turn])], replace=True, durable=False),
    "remove unknown": lambda index, turn: index.remove_documents([turn], durable=False),
}


@pytest.fixture(autouse=True)
def low_limits(monkeypatch):
    """Make the limits 20 changes and 1,600 bytes."""
    monkeypatch.setattr(backlog, "FEWEST_CHANGES", 1)
    monkeypatch.setattr(backlog, "FEWEST_BYTES", 1)


def count_unflushed(index):
    return index.transactions - index.manifest.applied


def rename(index, turn):
    """Update one posting with a transaction of about 450 bytes."""
    index.add_postings([Posting(1, 0, 1, VECTORS[turn], str(turn).ljust(400))])


@pytest.mark.parametrize("change", CHANGES)
def test_changes_that_add_no_pending_posting_are_flushed(tmp_path, change):
    with Shardex.create(tmp_path, CONFIG) as index:
        for turn in range(45):
            CHANGES[change](index, turn)
        assert (index.manifest.applied, index.transactions) == (40, 45)


def test_a_few_large_transactions_are_flushed(tmp_path):
    with Shardex.create(tmp_path, CONFIG) as index:
        for turn in range(9):
            rename(index, turn)
        assert index.manifest.applied == 8


def test_the_log_is_counted_across_restarts(tmp_path):
    Shardex.create(tmp_path, CONFIG).close()
    for turn in range(9):
        with Shardex.open(tmp_path) as index:
            rename(index, turn)
            assert count_unflushed(index) == (turn + 1) % 4
    assert [found.name.strip() for found in Shardex.open(tmp_path, read_only=True).search(VECTORS[0])] == ["8"]


def test_removing_one_large_document_frees_its_shards(tmp_path):
    with Shardex.create(tmp_path, CONFIG) as index:
        index.add_postings([Posting(1, start, 1, vector) for start, vector in enumerate(VECTORS)])
        assert index.remove_documents([1]) == len(VECTORS)
        assert list((tmp_path / "shards").iterdir()) == []


def test_a_log_above_the_limit_opens_whole_and_the_next_change_flushes_it(tmp_path, monkeypatch):
    with monkeypatch.context() as unlimited:
        unlimited.setattr(backlog.Backlog, "is_due", False)
        with Shardex.create(tmp_path, CONFIG) as index:
            for turn in range(12):
                rename(index, turn)
    with Shardex.open(tmp_path) as index:
        assert index.replayed == 12
        index.remove_documents([2])
        assert count_unflushed(index) == 0
        assert [found.name.strip() for found in index.search(VECTORS[0])] == ["11"]


def test_a_failed_flush_is_retried_after_a_quarter_of_the_limit(tmp_path):
    attempts = []

    class FailsTwice(Flush):
        def run(self, view, number, sequence, lost):
            attempts.append(number)
            if len(attempts) <= 2:
                raise OSError(errno.ENOSPC, "No space left on device")
            return super().run(view, number, sequence, lost)

    with Shardex.create(tmp_path, CONFIG) as index:
        index.flush_type = FailsTwice
        for turn in range(50):
            CHANGES["remove unknown"](index, turn)
    assert attempts == [20, 25, 30, 50]


@pytest.mark.medium
@pytest.mark.parametrize("change", ["add", "remove"])
def test_a_flush_that_visits_every_shard_does_not_hold_them_all(tmp_path, change):
    vectors = np.random.default_rng(4).standard_normal((2100, 512), np.float32)
    postings = [Posting(number, 0, 1, vector) for number, vector in enumerate(vectors)]
    with Shardex.create(tmp_path, Config(vector_size=512, shard_size=100, pending=500)) as index:
        index.add_postings(postings[:2000])
        if change == "add":
            index.add_postings(postings[2000:])
        else:
            index.remove_documents(range(0, 2000, 10))
        tracemalloc.start()
        try:
            index.flush()
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert peak < vectors.nbytes / 2
        assert index.search(vectors[1234], 1, exact=True)[0].document == 1234


def test_statistics_survive_a_flush_that_removes_their_shards(tmp_path, monkeypatch):
    """Another thread may flush after `stats` has taken its view.  A flush does not leave the old shards in memory."""
    monkeypatch.setattr("killpoint.model.shardex.shard.SMALL", 0)
    with Shardex.create(tmp_path / "index", CONFIG) as index:
        index.add_postings([Posting(number, 0, 1, VECTORS[number]) for number in range(20)])
        index.add_postings([Posting(20, 0, 1, VECTORS[20])])
        read_documents = Part.documents

        def flush_first(part):
            monkeypatch.setattr(Part, "documents", read_documents)
            index.flush()
            return read_documents(part)

        monkeypatch.setattr(Part, "documents", flush_first)
        assert index.stats().documents == 21


def test_a_flush_that_a_damaged_shard_stops_warns_and_names_the_repair(tmp_path, caplog):
    with Shardex.create(tmp_path, CONFIG) as index:
        index.add_postings([Posting(number, 0, 1, VECTORS[number]) for number in range(30)])
    shard = next(tmp_path.glob("shards/*.shard"))
    data = bytearray(shard.read_bytes())
    data[-100] ^= 1
    shard.write_bytes(data)
    with Shardex.open(tmp_path) as index:
        for number in range(50, 75):
            index.add_postings([Posting(number, 0, 1, VECTORS[number])], durable=False)
    assert "a flush failed" in caplog.text
    assert "shardex recover" in caplog.text
