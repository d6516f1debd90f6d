"""Records that were never durable do not reappear, wherever their remains are."""

import os

import pytest

from killpoint.model.wal import DamageError, SegmentedLog, reading

SECTOR = 512


class Disk:
    """A directory on a disk that loses power.  A sector is written whole, and each record here has one."""

    def __init__(self, directory):
        self.directory = directory
        self.durable = {}

    def read(self):
        return {path.name: path.read_bytes() for path in sorted(self.directory.iterdir())}

    def open(self, log_type=SegmentedLog):
        """Open the log, and make its writes durable."""
        log = log_type.open(self.directory, segment_size=4 * SECTOR, strict=True)
        self.durable = self.read()
        return log

    def lose_power(self, kept):
        """Lose power.  Of the newly written sectors, only those with this text survive."""
        for name, now in self.read().items():
            sectors = zip(in_sectors(now), in_sectors(self.durable[name]), strict=True)
            (self.directory / name).write_bytes(b"".join(new if kept in new else old for new, old in sectors))


def in_sectors(data):
    return [data[at : at + SECTOR] for at in range(0, len(data), SECTOR)]


@pytest.fixture
def disk(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    monkeypatch.setattr(os, "fdatasync", lambda _: None)
    return Disk(tmp_path)


def append(log, *texts):
    """Append records.  The first fills the rest of the header's sector."""
    for text, size in zip(texts, (448, 480), strict=False):
        log.append([text.ljust(size, b".")])


def texts(log):
    return [record.rstrip(b".") for _, record in log.records()]


def lose_the_first_of_two(disk, log_type=SegmentedLog):
    log = disk.open(log_type)
    append(log, b"lost", b"ghost")
    disk.lose_power(b"ghost")


class GoesOnBesideGhosts(SegmentedLog):
    """A buggy log that overwrites a lost record and leaves the readable frames after it."""

    def survey(self, data, segment, until):
        return super().survey(data, segment, until)._replace(ghosts=())


@pytest.mark.parametrize(("log_type", "found"), [(SegmentedLog, [b"new"]), (GoesOnBesideGhosts, [b"new", b"ghost"])])
def test_a_record_after_a_lost_one_does_not_return_after_its_replacement(disk, log_type, found):
    lose_the_first_of_two(disk)
    log = disk.open(log_type)
    assert (log.report.torn.first, log.report.torn.last) == (1, 2) if found == [b"new"] else log.report.torn is None
    append(log, b"new")
    disk.lose_power(b"new")
    assert texts(disk.open()) == found


class TakesTornForDamaged(SegmentedLog):
    """A buggy log that treats any valid frame after a bad one as damage.  That is correct only with one frame per fsync."""

    def survey(self, data, segment, until):
        found = super().survey(data, segment, until)
        return found._replace(next=found.ghosts[-1].stop) if found.ghosts else found


def test_an_unsynced_record_after_a_lost_one_is_not_damage(disk):
    lose_the_first_of_two(disk)
    with pytest.raises(DamageError, match="records 1 to 2 are lost"):
        disk.open(TakesTornForDamaged)
    assert disk.open().report.damaged == ()


@pytest.mark.parametrize("epochs", [True, False])
def test_a_segment_that_is_used_again_does_not_bring_its_records_back(disk, monkeypatch, epochs):
    if not epochs:
        monkeypatch.setattr(reading, "compute_epoch_seed", lambda _: 0)
    lose_the_first_of_two(disk)
    disk.open().truncate_before(1)
    assert [name for name in disk.read() if name.endswith(".spare")]
    lose_the_first_of_two(disk)
    log = disk.open()
    assert not [name for name in disk.read() if name.endswith(".spare")]
    append(log, b"new")
    disk.lose_power(b"new")
    assert texts(disk.open()) == ([b"new"] if epochs else [b"new", b"ghost"])
