"""The interface of the segmented log."""

import os

import pytest
import trio

from killpoint.model.wal import DamageError, SegmentedLog
from killpoint.model.wal.segment import Header
from killpoint.sim.disk.errors import DiskEffect
from killpoint.sim.world import World


def names(directory, ending=".kwl"):
    return sorted(path.name for path in directory.iterdir() if path.name.endswith(ending))


def fill(directory, numbers, **options):
    """Create a log with these records, syncing after each."""
    log = SegmentedLog.open(directory, **({"segment_size": 512} | options))
    for number in numbers:
        log.append([b"%d" % number * 50])
        log.sync()
    return log


def test_records_have_numbers_from_one_on(tmp_path):
    with SegmentedLog.open(tmp_path / "new" / "log") as log:
        assert (log.next_sequence, log.first_sequence, log.report.closed) == (1, 1, True)
        assert log.append([]) == 0
        assert log.append([b"a", b"", b"c"]) == 3
        assert list(log.records()) == [(1, b"a"), (2, b""), (3, b"c")]
    with SegmentedLog.open(tmp_path / "new" / "log") as log:
        assert (log.report.records, log.report.closed, log.report.torn, log.report.damaged) == (3, True, None, ())
        assert log.append([b"d"]) == 4
        assert list(log.records(3)) == [(3, b"c"), (4, b"d")]
        assert list(log.records(5)) == []


def test_an_unclosed_log_is_reported(tmp_path):
    fill(tmp_path, range(3))
    log = SegmentedLog.open(tmp_path)
    assert (log.report.records, log.report.closed, log.report.torn) == (3, False, None)


def test_one_append_may_exceed_the_segment_size(tmp_path):
    records = [bytes([number]) * size for number, size in enumerate((10, 5000, 100_000, 0, 4096, 4097))]
    with fill(tmp_path, range(3)) as log:
        assert log.append(records) == 9
        assert log.append([b"small"]) == 10
    with SegmentedLog.open(tmp_path, segment_size=512) as log:
        assert [record for _, record in log.records(4)] == [*records, b"small"]


def test_truncation_removes_whole_segments_and_uses_them_again(tmp_path):
    log = fill(tmp_path, range(100, 130))
    before = names(tmp_path)
    log.truncate_before(20)
    assert 20 - 4 < log.first_sequence <= 20
    assert [number for number, _ in log.records(20)] == list(range(20, 31))
    assert len(names(tmp_path, ".spare")) == 4
    assert names(tmp_path) == before[-len(names(tmp_path)) :]
    for number in range(130, 150):
        log.append([b"%d" % number * 50])
    assert names(tmp_path, ".spare") == []
    log.close()
    with SegmentedLog.open(tmp_path, segment_size=512, strict=True) as log:
        assert [(number, record[:3]) for number, record in log.records(20)] == [(number, b"%d" % (number + 99)) for number in range(20, 51)]


def test_a_log_that_ends_before_the_snapshot_continues_after_it(tmp_path):
    with fill(tmp_path, range(3)) as log:
        log.truncate_before(11)
        assert list(log.records()) == []
        assert log.append([b"eleven"]) == 11
    with SegmentedLog.open(tmp_path, strict=True) as log:
        assert (log.first_sequence, list(log.records())) == (11, [(11, b"eleven")])


def test_records_can_be_read_while_the_log_is_truncated(tmp_path):
    log = fill(tmp_path, range(100, 120))
    reading = log.records()
    assert next(reading)[0] == 1
    log.truncate_before(15)
    log.append([b"x" * 300])
    assert [number for number, _ in reading] == [2, *range(15, 21)]


def test_progress_counts_bytes(tmp_path):
    fill(tmp_path, range(100, 110)).close()
    seen = []
    SegmentedLog.open(tmp_path, progress=lambda read, size: seen.append((read, size)))
    count = len(names(tmp_path))
    assert seen == [(512 * (number + 1), 512 * count) for number in range(count)]


def test_a_newer_version_is_refused(tmp_path):
    fill(tmp_path, range(3)).close()
    path = tmp_path / names(tmp_path)[0]
    path.write_bytes(Header(1, 1, 512, version=3).encode() + path.read_bytes()[32:])
    with pytest.raises(DamageError, match="written in version 3 of the format, but this program reads version 2: use a newer Killpoint"):
        SegmentedLog.open(tmp_path)


def test_a_missing_segment_is_reported(tmp_path):
    fill(tmp_path, range(100, 112)).close()
    (_, second, *_) = names(tmp_path)
    (tmp_path / second).unlink()
    log = SegmentedLog.open(tmp_path)
    (damage,) = log.report.damaged
    assert (damage.first, damage.last) == (3, 4)
    assert damage.reason == "it ends, but the next segment begins with record 5"
    assert [number for number, _ in log.records()] == [1, 2, *range(5, 13)]


def test_invalid_segment_sizes_are_rejected(tmp_path):
    for size in (0, 511, 2**31 + 1):
        with pytest.raises(ValueError, match=f"segment_size must be 512 to 2147483648 bytes, not {size}"):
            SegmentedLog.open(tmp_path / "log", segment_size=size)
    assert not (tmp_path / "log").exists()


def test_a_closed_log_refuses(tmp_path):
    log = fill(tmp_path, range(3))
    log.close()
    log.close()
    with pytest.raises(ValueError, match="is closed"):
        log.append([b"late"])


class TakesDamageForTorn(SegmentedLog):
    """A buggy log that ends at the first unreadable frame."""

    def survey(self, data, segment, until):
        found = super().survey(data, segment, until)
        first = found.stretches[0]
        return found._replace(stretches=(first,), end=first.end, stop=first.stop, next=first.stop)


class Unnumbered(SegmentedLog):
    """A buggy log that counts frames instead of using their sequence numbers."""

    def records(self, first=None):
        for number, (_, record) in enumerate(super().records(first), first or self.first_sequence):
            yield number, record


@pytest.mark.parametrize(("log_type", "numbers"), [(SegmentedLog, [1, 2, 4, 5]), (TakesDamageForTorn, [1, 2]), (Unnumbered, [1, 2, 3, 4])])
def test_damage_in_the_middle_loses_only_the_damaged_records(tmp_path, log_type, numbers):
    fill(tmp_path, range(1, 6), segment_size=4096).close()
    path = tmp_path / names(tmp_path)[0]
    path.write_bytes(path.read_bytes().replace(b"33333", b"33833", 1))
    log = log_type.open(tmp_path)
    found = list(log.records())
    assert [number for number, _ in found] == numbers
    right = all(record == b"%d" % number * 50 for number, record in found)
    assert right == (log_type is not Unnumbered)
    assert [(item.first, item.last) for item in log.report.damaged] == ([] if log_type is TakesDamageForTorn else [(3, 3)])


def append_and_sync(log):
    log.append([b"unsure"])
    log.sync()


@pytest.mark.parametrize("fails", ["write", "fsync"])
def test_after_an_error_of_the_disk_the_log_is_opened_again(fails):
    async def program(host):
        log = fill("/log", range(100, 103), segment_size=4096)
        trouble = DiskEffect(fails=fails)
        world.machines["n1"].disk_troubles.add(trouble)
        with pytest.raises(OSError, match="Input/output"):
            append_and_sync(log)
        world.machines["n1"].disk_troubles.remove(trouble)
        for act in (log.sync, lambda: log.append([b"late"]), lambda: log.truncate_before(2)):
            with pytest.raises(OSError, match=r"an earlier write failed .*: open the log again"):
                act()
        log.close()
        log = SegmentedLog.open("/log")
        numbers = [number for number, _ in log.records()]
        assert numbers == ([1, 2, 3] if fails == "write" else [1, 2, 3, 4])
        host.observe(done=True)
        await trio.sleep_forever()

    world = World({"n1": program})
    try:
        world.boot()
        world.advance(1)
        assert world.machines["n1"].observed.get("done"), world.event_log.history[-1]
        world.kill(world.machines["n1"], keep="none")
        assert world.machines["n1"].disk.read("log/0000000001-00000000000000000001.kwl").count(b"unsure") == (fails == "fsync")
    finally:
        world.tear_down()


@pytest.mark.parametrize("fails", ["write", "fsync"])
def test_roll_back_drops_failed_records_after_a_disk_error(fails):
    async def program(host):
        log = fill("/log", range(100, 103), segment_size=4096)
        trouble, troubles = DiskEffect(fails=fails), world.machines["n1"].disk_troubles
        troubles.add(trouble)
        with pytest.raises(OSError, match="Input/output"):
            append_and_sync(log)
        assert log.failed
        for _ in range(2):
            with pytest.raises(OSError, match="Input/output"):
                log.roll_back()
            assert log.failed
        troubles.remove(trouble)
        log.roll_back()
        assert not log.failed
        assert log.append([b"another"]) == 4
        log.sync()
        assert [record for _, record in log.records(4)] == [b"another"]
        host.observe(done=True)
        await trio.sleep_forever()

    async def look(host):
        with SegmentedLog.open("/log", strict=True) as log:
            assert [record for _, record in log.records(4)] == [b"another"]
        host.observe(looked=True)
        await trio.sleep_forever()

    world = World({"n1": program})
    machine = world.machines["n1"]
    try:
        world.boot()
        world.advance(1)
        assert machine.observed.get("done"), world.event_log.history[-1]
        world.kill(machine, keep="none")
        machine.program = look
        world.restart(machine)
        world.advance(1)
        assert machine.observed.get("looked"), world.event_log.history[-1]
    finally:
        world.tear_down()


def test_a_log_that_is_not_accepted_is_left_as_it_is(tmp_path):
    fill(tmp_path, range(100, 103)).append([b"not durable"])
    before = {path.name: path.read_bytes() for path in tmp_path.iterdir()}

    def accept(log):
        assert log.next_sequence == 5
        assert [number for number, _ in log.records()] == [1, 2, 3, 4]
        raise LookupError

    with pytest.raises(LookupError):
        SegmentedLog.open(tmp_path, accept=accept)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == before


def test_a_full_disk_refuses_records_and_harms_nothing(tmp_path, monkeypatch):
    log = fill(tmp_path, range(100, 102))
    real = os.pwrite

    def full(descriptor, data, offset):
        if len(data) > 300:
            raise OSError(28, "No space left on device")
        return real(descriptor, data, offset)

    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", full)
        for _ in range(2):
            with pytest.raises(OSError, match="No space"):
                log.append([b"x" * 250])
    assert log.append([b"y" * 250]) == 3
    log.close()
    with SegmentedLog.open(tmp_path, strict=True) as log:
        assert [record[:1] for _, record in log.records()] == [b"1", b"1", b"y"]
