"""With STATEHOUSE_FSYNC_ON_COMMIT=0, a power loss may lose the last commits, but the daemon still starts."""

from functools import partial

import pytest
from crashing_engines import commit
from test_engine_disk_errors import Host, planted, state

from killpoint.explore.campaign import search
from killpoint.model.statehouse.engine import StorageError
from killpoint.model.statehouse.records import Operation, Transaction
from killpoint.model.statehouse.scenario import FsyncOff
from killpoint.model.statehouse.storage_log import EventLog
from killpoint.model.wal.segment import FIRST_FRAME
from killpoint.sim.disk.errors import DiskEffect
from killpoint.sim.injecting.targeting import ArmedFault

ARCHIVED = 3
SMALL = planted(segment_size=4096)


async def archive(engine):
    """Make commits that are archived but unsynced in the log, then one more."""
    for number in range(1, ARCHIVED + 1):
        await commit(engine, number)
    await engine.snapshot()
    await commit(engine, ARCHIVED + 1)
    return ARCHIVED


@pytest.mark.smoke("none")
@pytest.mark.slow
@pytest.mark.parametrize("keep", ["none", "subset:5"])
def test_power_may_be_lost_again_while_the_daemon_starts(keep):
    for operation in range(1, 100):
        host = Host(SMALL, fsync_on_commit=False, snapshot_interval=0)
        machine, struck = host.world.machines["db"], []

        def strike(host=host, machine=machine, struck=struck):
            struck.append(host.world.kill(machine, keep=keep))

        try:
            host.run(archive)
            host.world.kill(machine, keep="none")
            host.program = state
            machine.arm(armed := ArmedFault(0, "disk", None, "", operation, strike))
            host.world.restart(machine)
            host.world.advance(1)
            if not struck:
                machine.disarm(armed)
            assert host.run(state, first=False, keep="none") >= ARCHIVED, operation
        finally:
            host.world.tear_down()
        if not struck:
            assert operation > 5
            return
    pytest.fail("the start never ended")


@pytest.mark.medium
@pytest.mark.parametrize("keep", ["none", "subset:5"])
def test_power_may_be_lost_while_the_log_recovers_from_an_error(keep):
    for operation in range(1, 100):
        host = Host(SMALL, fsync_on_commit=False, snapshot_interval=0)
        machine, trouble = host.world.machines["db"], DiskEffect(fails="write")

        armed = ArmedFault(0, "disk", None, "", operation, partial(host.world.kill, machine, keep=keep))

        async def program(engine, host=host, machine=machine, trouble=trouble, armed=armed):
            await archive(engine)
            host.disk.add(trouble)
            with pytest.raises(StorageError):
                await commit(engine, ARCHIVED + 2)
            host.disk.remove(trouble)
            host.result = "killed"
            machine.arm(armed)
            await commit(engine, ARCHIVED + 2)
            machine.disarm(armed)
            return "ended"

        try:
            ended = host.run(program) == "ended"
            assert host.run(state, first=False, keep="none") >= ARCHIVED, operation
        finally:
            host.world.tear_down()
        if ended:
            assert operation > 5
            return
    pytest.fail("the commit never ended")


def test_a_damaged_archive_does_not_block_the_log(tmp_path):
    def opened():
        log = EventLog(tmp_path, synced=False)
        log.open(0)
        return log

    def event(number):
        return Transaction(number, f"t{number}", (Operation("default", "a", "x", b"{}", number),))

    log = opened()
    log.append([event(1)])
    log.archive(1)
    log.compact(1)
    (segment,) = (tmp_path / "events").glob("*.kwl")
    segment.write_bytes(segment.read_bytes()[:FIRST_FRAME].ljust(segment.stat().st_size, b"\0"))
    (archive,) = (tmp_path / "history").iterdir()
    archive.write_bytes(archive.read_bytes()[:-1])
    log = opened()
    log.append([event(2)])
    log.close()
    log = opened()
    assert log.last == 2
    log.close()


@pytest.mark.slow
def test_exploring_finds_nothing_else():
    assert search(FsyncOff, seed=1, examples=25) is None
