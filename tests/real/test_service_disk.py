"""What a process in service writes down beside its data."""

from __future__ import annotations

import sys

import trio

from killpoint.real.service.disk import ServiceDisk
from killpoint.real.service.status_log import Journal


def test_sizes_that_cannot_be_written_down_now_are_written_later(tmp_path):
    marks = tmp_path / "later" / "marks.json"  # a folder that is not there fails as a full disk does

    async def main():
        disk = ServiceDisk(tmp_path / "data", marks, Journal("n1", sys.stderr))
        await disk.write("raft.wal", b"a record")
        await disk.fsync("raft.wal")
        return disk

    disk = trio.run(main)
    disk.note()
    assert not marks.exists()
    marks.parent.mkdir()
    disk.note()
    assert b"raft.wal" in marks.read_bytes()
