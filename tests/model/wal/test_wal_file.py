"""A log file keeps synced records through process kills and power losses."""

import pytest
import trio
from wal_scans import scan

from killpoint.model.wal import Ending, Scan, WalCorruptionError, WalFile
from killpoint.model.wal.segment import Header


class Disk:
    """A minimal disk.  Programs see `cached`, and `durable` survives a power loss."""

    def __init__(self):
        self.cached: dict[str, bytes] = {}
        self.synced: dict[str, bytes] = {}
        self.names: set[str] = set()

    async def list(self, path=""):
        return sorted(name.rpartition("/")[2] for name in self.cached if name.rpartition("/")[0] == path)

    async def remove(self, path):
        del self.cached[path]

    async def read(self, path):
        return self.cached[path]

    async def write(self, path, data, offset=0):
        old = self.cached.get(path, b"")
        self.cached[path] = old[:offset].ljust(offset, b"\0") + data + old[offset + len(data) :]

    async def truncate(self, path, size):
        self.cached[path] = self.cached[path][:size].ljust(size, b"\0")

    async def rename(self, source, target):
        for names in (self.cached, self.synced):
            names[target] = names.pop(source)

    async def fsync(self, path):
        self.synced[path] = self.cached[path]

    async def fsync_directory(self, path=""):
        self.names = {name for name in self.cached if name.rpartition("/")[0] == path}

    def power_loss(self, keep: int = 0):
        """Drop all unsynced data except `keep` bytes."""
        self.cached = {
            name: self.synced.get(name, b"") + self.cached[name][len(self.synced.get(name, b"")) :][:keep] for name in self.names
        }


def fill(disk, *records, path="log"):
    async def main():
        wal = WalFile(disk, path)
        found = await wal.recover()
        for record in records:
            await wal.append(record)
            await wal.sync()
        return found

    return trio.run(main)


def test_records_are_there_after_power_loss_once_synced():
    disk = Disk()
    fill(disk, b"a", b"b")
    disk.power_loss()
    assert fill(disk, b"c") == (b"a", b"b")
    disk.power_loss()
    assert fill(disk) == (b"a", b"b", b"c")


def test_records_whose_fsync_failed_are_durable_once_they_have_been_recovered():
    class Failing(Disk):
        fails = False

        async def write(self, path, data, offset=0):
            await super().write(path, data, offset)
            self.dirty = True

        async def fsync(self, path):
            dirty, self.dirty = self.dirty, False  # pages that could not be written count as clean afterwards
            if self.fails:
                raise OSError("no")
            if dirty:
                await super().fsync(path)

    disk = Failing()
    fill(disk, b"a")
    disk.fails = True
    with pytest.raises(OSError, match="no"):
        fill(disk, b"b")
    disk.fails = False
    found = fill(disk)
    disk.power_loss()
    assert fill(disk) == found


def test_a_log_in_a_folder_survives_its_first_power_loss():
    disk = Disk()
    fill(disk, b"a", path="raft/log")
    disk.power_loss()
    assert fill(disk, path="raft/log") == (b"a",)


@pytest.mark.medium
def test_a_torn_record_is_cut_off_and_the_next_one_takes_its_place():
    for keep in range(38):
        disk = Disk()
        fill(disk, b"a")

        async def tear(disk=disk):
            wal = WalFile(disk, "log")
            await wal.recover()
            await wal.append(b"torn.")

        trio.run(tear)
        disk.power_loss(keep)
        kept = (b"a", b"torn.") if keep == 37 else (b"a",)
        assert fill(disk) == kept
        assert len(disk.cached["log"]) == 32 + sum(32 + len(record) for record in kept)
        assert fill(disk, b"next") == kept
        disk.power_loss()
        assert fill(disk) == (*kept, b"next")


def test_recovery_makes_durable_what_it_returns():
    disk = Disk()
    fill(disk)

    async def append_without_sync():
        wal = WalFile(disk, "log")
        await wal.recover()
        await wal.append(b"in the page cache")

    trio.run(append_without_sync)
    assert fill(disk) == (b"in the page cache",)
    disk.power_loss()
    assert fill(disk) == (b"in the page cache",)


@pytest.mark.parametrize(
    ("place", "sentence"),
    [(3, "log, offset 0: the header cannot be read; record 1 and what followed"), (70, "log, offset 65: record 2 cannot be read")],
)
def test_corruption_is_an_error_that_names_the_place(place, sentence):
    disk = Disk()
    fill(disk, b"a", b"b", b"c")
    disk.cached["log"] = disk.cached["log"][:place] + b"?" + disk.cached["log"][place + 1 :]
    with pytest.raises(WalCorruptionError, match=sentence):
        fill(disk)


def test_a_file_of_a_newer_version_is_refused():
    disk = Disk()
    disk.cached["log"] = Header(1, 1, 0, version=3).encode()
    with pytest.raises(WalCorruptionError, match="version 3 of the format, but this program reads version 2: use a newer Killpoint"):
        fill(disk)


def test_a_replaced_log_has_only_its_new_records_and_accepts_appends():
    disk = Disk()
    fill(disk, b"a", b"b", b"c")

    async def replace(records, then):
        wal = WalFile(disk, "log")
        await wal.recover()
        await wal.replace(records)
        await wal.append(then)
        await wal.sync()

    disk.cached["log.partial"] = b"left by a host that died while it wrote a longer one" * 9
    trio.run(replace, (b"bc", b""), b"d")
    disk.power_loss()
    assert fill(disk) == (b"bc", b"", b"d")
    trio.run(replace, (), b"e")
    disk.power_loss()
    assert fill(disk) == (b"e",)


def test_the_file_can_be_scanned():
    disk = Disk()
    fill(disk, b"a", b"", b"c")
    data = disk.cached["log"]
    assert scan(data) == Scan((b"a", b"", b"c"), Ending.CLEAN, len(data))
    torn = scan(data[:-1])
    assert (torn.records, torn.ending, torn.offset) == ((b"a", b""), Ending.TORN, len(data) - 33)
    corrupt = scan(data[:70] + b"?" + data[71:])
    assert (corrupt.records, corrupt.ending, corrupt.offset, corrupt.missing) == ((b"a",), Ending.CORRUPT, 65, 1)
