"""Logs that earlier versions wrote."""

import pytest
import trio
from test_wal_file import Disk
from wal_scans import scan

from killpoint.model.wal import DamageError, SegmentedLog, WalFile
from killpoint.model.wal.ordinary import read_file

RECORDS = (b"first", b"", b"third\0")
WRITTEN = bytes.fromhex(
    "4b574c010500000000000000000000000e4300e86669727374"
    "4b574c01000000000100000000000000190ce500"
    "4b574c01060000000200000000000000eaccad2c746869726400"
)
"""These records as the first release wrote them."""


def with_log(disk, data):
    """Return a disk with such a file, already durable."""
    disk.cached["log"] = disk.synced["log"] = data
    disk.names = {"log"}
    return disk


def recovered(data):
    """Return the recovered records, and the records after one more append and a power loss."""
    disk = with_log(Disk(), data)

    async def main():
        log = WalFile(disk, "log")
        records = await log.recover()
        await log.append(b"next")
        await log.sync()
        return records

    found = trio.run(main)
    disk.power_loss()
    return found, trio.run(WalFile(disk, "log").recover)


def test_an_old_log_opens_and_accepts_appends():
    assert recovered(WRITTEN) == (RECORDS, (*RECORDS, b"next"))


@pytest.mark.parametrize("torn", range(len(WRITTEN) - 45))
def test_a_hosts_log_whose_last_write_was_torn_opens_without_it(torn):
    assert recovered(WRITTEN[: 45 + torn]) == (RECORDS[:2], (*RECORDS[:2], b"next"))


class Dying(Disk):
    """A disk that crashes at a given operation."""

    left = -1

    def __getattribute__(self, name):
        if name in ("read", "write", "truncate", "rename", "fsync", "fsync_directory"):
            self.left -= 1
            if self.left == 0:
                raise LookupError
        return super().__getattribute__(name)


def test_a_hosts_log_is_whole_wherever_its_conversion_is_interrupted():
    for operation in range(1, 10):
        disk = with_log(Dying(), WRITTEN)
        disk.left = operation
        try:
            trio.run(WalFile(disk, "log").recover)
        except LookupError:
            disk.power_loss()
            assert trio.run(WalFile(disk, "log").recover) == RECORDS
        else:
            assert operation == 7
            return
    pytest.fail("the conversion never ended")


def test_a_single_file_log_converts_to_segments(tmp_path):
    (tmp_path / "log").write_bytes(WRITTEN)
    with SegmentedLog.open(tmp_path / "segments") as log:
        log.append(scan(read_file(tmp_path / "log")).records)
        assert tuple(record for _, record in log.records()) == RECORDS


def test_lost_records_are_reported_by_number():
    damaged = WRITTEN[:20] + bytes(25) + WRITTEN[45:]
    with pytest.raises(DamageError, match="records 0 to 1 cannot be read, but a valid record follows them at offset 45") as refused:
        recovered(damaged)
    (damage,) = refused.value.damaged
    assert (damage.file, damage.offset, damage.first, damage.last) == ("log", 0, 0, 1)


SEGMENT = bytes.fromhex(
    "4b574c02b0e328c2010000000000000001000000000000000002000000000000"
    "4b574c0247d8097f0d0000000200000000000000010000000000000005000000000000006669727374"
    "4b574c02fd67af600a0000000100000000000000030000000000000006000000746869726400"
    "4b5743023204145600000000000000000000000004000000"
)  # fmt: skip
"""The same records as the first segment of a log in format version 2."""


def test_the_segment_format_is_unchanged(tmp_path):
    def write(directory):
        with SegmentedLog.open(directory, segment_size=512) as log:
            log.append(RECORDS[:2])
            log.sync()
            log.append(RECORDS[2:])
        return directory / "0000000001-00000000000000000001.kwl"

    assert write(tmp_path / "new").read_bytes() == SEGMENT.ljust(512, b"\0")
