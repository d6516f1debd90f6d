"""A segmented log keeps its guarantees after a crash at any disk operation, even during recovery.  Buggy logs do not."""

from functools import partial
from typing import ClassVar

import msgspec
import pytest
import trio
from crashing_logs import DIRECTORY, KEEP, SNAPSHOT, Program, Violation, crash_everywhere

from killpoint.model.wal import SegmentedLog, ordinary
from killpoint.model.wal.ordinary import replace_file_atomically
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World


@pytest.mark.smoke
@pytest.mark.slow
def test_a_crash_at_each_disk_operation():
    assert crash_everywhere() > 50


class RollsBack(Program):
    """Rolls back some records, which have the same length as their replacements."""

    gone: ClassVar[set[str]] = set()

    def __init__(self, life, promised):
        super().__init__(life, promised)
        if life == 1:
            self.gone.clear()

    def start(self):
        log = super().start()
        assert not self.gone.intersection(self.state), f"what was dropped came back: {self.state}"
        return log

    def commit(self, log, number):
        dropped = [f"{text}." for text in self.texts(len(self.state) + 1)]
        log.append([text.encode() for text in dropped])
        log.roll_back()
        self.gone.update(dropped)
        super().commit(log, number)


@pytest.mark.slow
def test_rolled_back_records_do_not_return_after_a_crash():
    assert crash_everywhere(RollsBack, step=2) > 50


class OnlyForgets(SegmentedLog):
    """A buggy rollback that overwrites the dropped records in the same segment."""

    def append(self, records):
        self.before = self._end
        return super().append(records)

    def roll_back(self):
        self._next, self._end = self._durable, self.before


@pytest.mark.slow
def test_a_rollback_in_place_lets_records_return():
    with pytest.raises(Violation, match="what was dropped came back"):
        crash_everywhere(type("Forgetful", (RollsBack,), {"log_type": OnlyForgets}))


class TruncatesEarly(Program):
    def cut(self, log):
        log.truncate_before(len(self.state) + 1)
        replace_file_atomically(SNAPSHOT, msgspec.json.encode(self.state))


class NeverSynced(SegmentedLog):
    def sync(self):
        self._durable = self._next


@pytest.mark.medium
def test_a_log_that_does_not_wait_for_the_disk_loses_records():
    with pytest.raises(Violation):
        crash_everywhere(type("Planted", (Program,), {"log_type": NeverSynced}))


@pytest.mark.medium
def test_a_log_that_is_truncated_before_the_snapshot_is_durable_loses_records():
    with pytest.raises(Violation):
        crash_everywhere(TruncatesEarly)


def test_a_segment_whose_name_is_not_made_durable_is_lost(monkeypatch):
    monkeypatch.setattr(ordinary, "sync_path", lambda _: None)
    with pytest.raises(Violation):
        crash_everywhere()


async def damaging(host):
    """Write two segments, each with a damaged record.  The last two frames are unsynced, and the first of them is lost."""
    log = SegmentedLog.open(DIRECTORY, segment_size=2048)
    for number in range(10, 16):
        log.append([b"%d" % number * 200])
        log.sync()
    log.append([b"16" * 200])
    log.append([b"17" * 100])
    for path in DIRECTORY.iterdir():
        data = path.read_bytes()
        for record in (b"1111", b"1414", b"1616"):
            data = data.replace(record, b"****", 1)
        path.write_bytes(data)
        replace_file_atomically(path, data)
    host.observe(done=True)
    await trio.sleep_forever()


async def recovering(host):
    """Recover the log, and collect the surviving records and the reported losses."""
    log = SegmentedLog.open(DIRECTORY, segment_size=2048)
    lost = tuple((item.first, item.last) for item in log.report.damaged)
    host.observe(found=tuple((number, record[:2]) for number, record in log.records()), lost=lost, following=log.next_sequence)
    await trio.sleep_forever()


@pytest.mark.medium
def test_recovery_of_a_damaged_log_may_be_killed_anywhere():
    for operation in range(1, 100):
        world = World({"n1": damaging}, seed=operation, noise=NoiseSource(operation, Noise(), ()))
        machine = world.machines["n1"]
        keep = KEEP[operation % len(KEEP)]
        try:
            world.boot()
            world.advance(1)
            assert machine.observed.get("done"), world.event_log.history[-1]
            world.kill(machine, keep="all")
            machine.program = recovering
            machine.arm(ArmedFault(1, "disk", None, "", operation, partial(world.kill, machine, keep=keep and keep.format(operation))))
            world.restart(machine)
            world.advance(1)
            ended = machine.alive
            if not ended:
                world.restart(machine)
                world.advance(1)
            assert "found" in machine.observed, world.event_log.history[-3:]
            assert machine.observed["found"] == ((1, b"10"), (3, b"12"), (4, b"13"), (6, b"15"))
            assert machine.observed["lost"] == ((2, 2), (5, 5))
            assert machine.observed["following"] == 7
        finally:
            world.tear_down()
        if ended:
            break
    assert 10 < operation < 99
