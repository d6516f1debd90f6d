"""Search results during writes, after reopening, and from another process."""

from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from indexes import SMALL, VECTORS, documents_in, made, nearest, posting

from killpoint.model.shardex import Config, Posting, Shardex
from killpoint.model.shardex.filters import may_hold, new_filter
from killpoint.model.shardex.placement import arrange
from killpoint.model.shardex.postings import Rows, as_documents


def test_an_exact_search_matches_brute_force(tmp_path):
    with made(tmp_path / "index") as index:
        index.remove_documents(range(0, 100, 3))
        there = {document for document in range(100) if document % 3}
        for vector in VECTORS[100:130]:
            assert [found.document for found in index.search(vector, 10, exact=True)] == nearest(vector, there)[:10]
        found = index.search(VECTORS[1], 1)[0]
        assert (found.document, found.start, found.length, found.name) == (1, 0, 1, "d1")
        assert found.score == pytest.approx(1)


def test_the_index_is_the_same_when_it_is_opened_again(tmp_path):
    with made(tmp_path / "index") as index:
        index.add_postings([posting(150)])
        before, number = documents_in(index), index.transactions
        assert index.stats().pending > 0
    with Shardex.open(tmp_path / "index") as index:
        assert (documents_in(index), index.transactions) == (before, number)
        index.flush()
        assert index.stats().pending == 0
    with Shardex.open(tmp_path / "index") as index:
        assert (documents_in(index), index.transactions, index.replayed) == (before, number, 0)


def test_a_posting_that_is_added_again_replaces_the_old_one(tmp_path):
    with made(tmp_path / "index", range(30)) as index:
        for document in (2, 29):  # in a shard, and in the log
            index.add_postings([Posting(document, 0, 1, -VECTORS[document], "new")])
        assert len(index) == 30
        assert {found.name for found in index.search(VECTORS[2], 30, exact=True) if found.document in (2, 29)} == {"new"}


def test_replacing_a_document_removes_its_other_postings_in_the_same_transaction(tmp_path):
    with Shardex.create(tmp_path / "index", SMALL) as index:
        index.add_postings([posting(1, start) for start in range(5)])
        number = index.add_postings([posting(1, 9)], replace=True)
        assert [(found.document, found.start) for found in index.search(VECTORS[1], 10)] == [(1, 9)]
        assert number == 2


def test_a_view_stays_as_it_is_while_the_index_changes(tmp_path):
    with made(tmp_path / "index", range(40)) as index:
        view, before = index.view, documents_in(index)
        index.remove_documents(range(20))
        index.add_postings([posting(document) for document in range(100, 110)])
        assert view.size == 40
        index._view = view
        assert documents_in(index) == before


def test_a_reader_in_another_process_survives_shard_replacement(tmp_path):
    with made(tmp_path / "index", range(60)) as index:
        reader = Shardex.open(tmp_path / "index", read_only=True)
        assert documents_in(reader) == documents_in(index)
        late = Shardex.open(tmp_path / "index", read_only=True)  # has read no shard yet
        index.remove_documents(range(50))
        index.flush()
        assert documents_in(reader) != documents_in(index)
        assert documents_in(late) == documents_in(index)
        reader.refresh()
        assert documents_in(reader) == documents_in(index)


@pytest.mark.medium
def test_most_neighbours_are_found_without_looking_at_everything(tmp_path):
    random = np.random.default_rng(5)
    centers = random.normal(size=(60, 24))
    vectors = centers[random.integers(0, 60, 6000)] + random.normal(scale=0.3, size=(6000, 24))
    with Shardex.create(tmp_path / "index", Config(vector_size=24, shard_size=500, pending=1000)) as index:
        index.add_postings([Posting(number, 0, 0, vector) for number, vector in enumerate(vectors)])
        hits = 0
        for vector in vectors[:50]:
            near = {found.document for found in index.search(vector)}
            hits += len(near & {found.document for found in index.search(vector, exact=True)})
        assert hits >= 0.95 * 50 * 10
    with Shardex.open(tmp_path / "index", read_only=True) as index:
        index.search(vectors[0], slop=1)
        assert index.stats().memory < vectors.nbytes // 2 // 2, "a search reads the cells that it looks at"


def test_the_space_of_removed_documents_is_reclaimed(tmp_path):
    with made(tmp_path / "index", range(100)) as index:
        index.remove_documents(range(95))
        index.flush()
        stats = index.stats()
        assert (stats.postings, stats.removed, stats.shards) == (5, 0, 1)
        index.remove_documents(range(100))
        index.flush()
        assert (len(index), index.stats().shards, documents_in(index)) == (0, 0, [])
        index.add_postings([posting(3)])
        assert documents_in(index) == [3]


@pytest.mark.medium
@settings(max_examples=30, deadline=None)
@given(seed=st.integers(0, 10**6), count=st.integers(1, 200), size=st.integers(2, 30), alike=st.booleans())
def test_placing_loses_nothing_and_keeps_to_the_size(seed, count, size, alike):
    rows = Rows.allocate(count, 3)
    rows.vectors[:] = np.random.default_rng(seed).normal(size=(1 if alike else count, 3))
    rows.vectors /= np.linalg.norm(rows.vectors, axis=1)[:, None]
    rows.documents[:, 1] = np.arange(count)
    shards = arrange(np.empty((0, 3), np.float32), lambda _: pytest.fail("there is none"), rows, size)
    assert sorted(document for shard in shards.values() for document in shard.documents[:, 1].tolist()) == list(range(count))
    assert max(len(shard) for shard in shards.values()) <= size


@settings(max_examples=30, deadline=None)
@given(st.lists(st.integers(0, 2**128 - 1), min_size=1, max_size=200))
def test_a_filter_never_misses_a_document(documents):
    halves = as_documents(documents)
    assert may_hold(new_filter(halves, 10), halves).all()


def test_a_filter_is_seldom_wrong():
    held = new_filter(as_documents(range(5000)), 10)
    assert may_hold(held, as_documents(range(5000, 15000))).mean() < 0.02


@pytest.mark.medium
@pytest.mark.parametrize("size", [32, 256])
def test_vectors_that_are_not_clustered_are_found_with_the_default_slop(tmp_path: Path, size: int) -> None:
    random = np.random.default_rng(3)
    vectors = random.normal(size=(6000, size)).astype(np.float32)
    vectors /= np.linalg.norm(vectors, axis=1)[:, None]
    with Shardex.create(tmp_path / "index", Config(vector_size=size, shard_size=400)) as index:
        index.add_postings([Posting(number, 0, 1, vector) for number, vector in enumerate(vectors)])
        queries = random.normal(size=(40, size)).astype(np.float32)
        found = 0
        for query in queries:
            nearest = set(np.argsort(-(vectors @ query))[:10].tolist())
            found += len(nearest & {hit.document for hit in index.search(query, 10)})
    assert found >= 0.95 * 10 * len(queries)
