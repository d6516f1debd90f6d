"""A power loss may undo unsynced transactions, but never makes the index look damaged."""

import errno
import os
import shutil

import pytest
from indexes import SMALL, documents_in, posting

from killpoint.model.shardex import CrashRecovery, Shardex, StorageError, UnknownOutcomeError


class Disk:
    """Tracks the content of each log segment at its last sync, and can fail a sync."""

    def __init__(self, monkeypatch):
        self.synced = {}
        self.error = 0
        self._sync = os.fdatasync
        monkeypatch.setattr(os, "fdatasync", self.sync)

    def sync(self, descriptor):
        if self.error:
            raise OSError(self.error, os.strerror(self.error))
        self._sync(descriptor)
        found = os.fstat(descriptor)
        self.synced[found.st_ino] = os.pread(descriptor, found.st_size, 0)

    def after_power_loss(self, directory):
        """Copy an index in the state that a power loss would leave."""
        copy = directory.with_name(f"{directory.name} later")
        shutil.copytree(directory, copy)
        for path in (directory / "log").glob("*.kwl"):
            (copy / "log" / path.name).write_bytes(self.synced[path.stat().st_ino])
        return copy


@pytest.fixture
def disk(monkeypatch):
    return Disk(monkeypatch)


def flushed(index):
    index.add_postings([posting(2)], durable=False)
    index.flush()
    return {1, 2}


def removed(index):
    index.remove_documents([1], durable=False)
    index.flush()
    return set()


def flushed_by_itself(index):
    for document in range(2, SMALL.pending + 1):
        index.add_postings([posting(document)], durable=False)
    assert index.manifest.applied == SMALL.pending
    return {*range(1, SMALL.pending + 1)}


def straight_to_shards(index):
    index.add_postings([posting(2)], durable=False)
    index.add_postings([posting(document) for document in range(3, 30)], durable=False)
    return {*range(1, 30)}


@pytest.mark.parametrize("work", [flushed, removed, flushed_by_itself, straight_to_shards])
def test_flushed_transactions_are_not_reported_as_lost(tmp_path, disk, work):
    index = Shardex.create(tmp_path / "index", SMALL)
    index.add_postings([posting(1)])
    kept = work(index)
    left = disk.after_power_loss(index.directory)
    with Shardex.open(left) as opened:
        assert {*documents_in(opened)} == kept
        assert opened.add_postings([posting(50)]) == opened.manifest.applied + 1
    with CrashRecovery(left).recover() as recovered:
        assert recovered.lost == ()
        assert {*documents_in(recovered)} == {*kept, 50}


def test_a_flush_of_durable_transactions_does_not_sync_the_log_again(tmp_path, disk, monkeypatch):
    index = Shardex.create(tmp_path / "index", SMALL)
    calls = []
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: (calls.append(descriptor), disk.sync(descriptor)))
    index.add_postings([posting(1)])
    assert len(calls) == 1
    index.flush()
    assert calls.count(calls[0]) == 1  # the end mark is synced, through another descriptor


def test_an_add_fails_if_the_sync_before_a_flush_fails(tmp_path, disk):
    index = Shardex.create(tmp_path / "index", SMALL)
    for document in range(1, SMALL.pending):
        index.add_postings([posting(document)], durable=False)
    disk.error = errno.EIO
    with pytest.raises(UnknownOutcomeError, match="open the index again"):
        index.add_postings([posting(100)], durable=False)
    index.close()


def test_a_full_disk_during_sync_may_lose_earlier_transactions(tmp_path, disk):
    index = Shardex.create(tmp_path / "index", SMALL)
    index.add_postings([posting(1)], durable=False)
    disk.error = errno.ENOSPC
    with pytest.raises(UnknownOutcomeError, match="open the index again"):  # this needs a new segment, which first syncs the current one
        index.add_postings([posting(document) for document in range(2, SMALL.pending)], durable=False)
    disk.error = 0
    with pytest.raises(StorageError):
        index.flush()
    index.close()
