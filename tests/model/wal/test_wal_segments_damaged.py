"""A segmented log that is truncated or corrupted anywhere recovers its readable records and reports the rest."""

import os

import pytest

from killpoint.model.wal import DamageError, SegmentedLog

RECORDS = [f"record {number}".encode() * (number % 3 + 1) for number in range(1, 25)]
SIZE = 512
LAST_GROUP = 3


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """A directory whose files are never synced: nothing here loses power."""
    monkeypatch.setattr(os, "fsync", lambda _: None)
    monkeypatch.setattr(os, "fdatasync", lambda _: None)
    return Files(tmp_path / "log")


class Files:
    """The directory of a log."""

    def __init__(self, directory):
        self.directory = directory
        directory.mkdir()

    def read(self):
        return {path.name: path.read_bytes() for path in sorted(self.directory.iterdir())}

    def put(self, files):
        """Make these the only files."""
        for path in list(self.directory.iterdir()):
            path.unlink()
        for name, data in files.items():
            descriptor = os.open(self.directory / name, os.O_WRONLY | os.O_CREAT)
            os.write(descriptor, data)
            os.close(descriptor)

    def open(self, **options):
        return SegmentedLog.open(self.directory, segment_size=SIZE, **options)

    def write(self, *, closed):
        """Return the files of a log with three segments, written in groups of one to three records."""
        log = self.open()
        rest = list(RECORDS)
        group = 0
        while rest:
            group = group % 3 + 1
            log.append(rest[:group])
            log.sync()
            del rest[:group]
        assert group == LAST_GROUP
        files = self.read()
        log.close()
        assert len(files) == 3
        return self.read() if closed else files


def check(disk, files, name, *, again=True):
    """Check that each record of a damaged log is recovered or reported, that the next start agrees, and that `strict` rejects the log."""
    disk.put(files)
    log = disk.open()
    report = log.report
    found = dict(log.records())
    assert all(RECORDS[number - 1] == record for number, record in found.items())
    missing = set(range(1, len(RECORDS) + 1)) - set(found)
    told = set()
    for item in report.damaged:
        assert item.file == str(disk.directory / name)
        if item.first is not None:
            told |= set(range(item.first, (item.last or len(RECORDS)) + 1))
    if report.torn is not None:
        told |= set(range(report.torn.first, len(RECORDS) + 1))
    assert missing == told, report
    following = log.next_sequence
    assert log.append([b"next"]) == following
    log.close()
    if again:
        with disk.open() as reopened:
            assert dict(reopened.records()) == found | {following: b"next"}
            assert reopened.report.torn is None
        if report.damaged:
            disk.put(files)
            with pytest.raises(DamageError) as refused:
                disk.open(strict=True)
            assert refused.value.damaged == report.damaged
            assert disk.read() == files
    return report


@pytest.mark.slow
@pytest.mark.parametrize("closed", [True, False])
def test_each_file_cut_at_each_length(disk, closed):
    files = disk.write(closed=closed)
    for name, data in files.items():
        for length in range(0, len(data), 1 if closed else 5):
            report = check(disk, files | {name: data[:length]}, name, again=length % 4 == 0)
            assert [item.reason for item in report.damaged] == [f"the file was cut to {length} bytes"]
            assert report.torn is None


@pytest.mark.slow
@pytest.mark.parametrize("closed", [True, False])
def test_each_bit_flipped(disk, closed):
    """Damage to the last group may look like a torn write only if the log was not closed."""
    files = disk.write(closed=closed)
    last = max(files)
    for name, data in files.items():
        used = len(data.rstrip(b"\0")) + 32
        for bit in range(0, 8 * used, 1 if closed else 7):
            changed = bytearray(data)
            changed[bit // 8] ^= 1 << bit % 8
            report = check(disk, files | {name: bytes(changed)}, name, again=bit % 35 == 0)
            assert len(report.damaged) <= 1
            if report.torn is not None:
                assert name == last
                assert report.torn.first > len(RECORDS) - (0 if closed else LAST_GROUP)
