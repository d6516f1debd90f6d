"""The synced log sizes that a service saves next to its data."""

import sys

import trio

from killpoint.real.service.disk import ServiceDisk
from killpoint.real.service.status_log import StatusLog


def test_a_failed_save_of_the_sizes_is_retried(tmp_path):
    marks = tmp_path / "later" / "marks.json"  # a missing folder fails like a full disk

    async def main():
        disk = ServiceDisk(tmp_path / "data", marks, StatusLog("n1", sys.stderr))
        await disk.write("raft.wal", b"a record")
        await disk.fsync("raft.wal")
        return disk

    disk = trio.run(main)
    disk.save_synced_sizes()
    assert not marks.exists()
    marks.parent.mkdir()
    disk.save_synced_sizes()
    assert b"raft.wal" in marks.read_bytes()
