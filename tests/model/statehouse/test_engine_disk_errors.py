"""On a full or failing disk, commits report the error and are not applied, and reads still work."""

from contextlib import suppress

import pytest
import trio
from crashing_engines import LEFT, RIGHT, commit, with_settings

from killpoint.model.statehouse.engine import DirectoryError, Engine, RecordKey, StorageError, UnknownOutcomeError
from killpoint.model.statehouse.storage_log import EventLog
from killpoint.model.statehouse.storage_sqlite import SqliteStorage
from killpoint.model.wal import SegmentedLog
from killpoint.sim.disk.errors import DiskEffect
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.world import World

KINDS = ["log", "sqlite"]
HOSTS = []
"""For planted bugs that need to know their host."""


class Host:
    """A simulated host whose program can inject faults into its own disk."""

    def __init__(self, engine=Engine, **changes):
        self.engine = engine
        self.settings = with_settings(**changes)
        self.result = None
        self.world = World({"db": self.main})
        self.disk = self.world.machines["db"].disk_troubles

    async def main(self, host):
        # Keep a reference, because SQLite cleans up when it is closed.
        engine = await self.engine.open(self.settings, log=lambda _: None, create=True)
        self.result = await self.program(engine)
        await trio.sleep_forever()

    def run(self, program, *, first=True, keep=None):
        """Start the host with a program, or lose power and start it again."""
        self.program, self.result = program, None
        if first:
            self.world.boot()
        else:
            if self.world.machines["db"].alive:
                self.world.kill(self.world.machines["db"], keep=keep)
            self.world.restart(self.world.machines["db"])
        self.world.advance(10)
        assert self.result is not None, self.world.event_log.history[-1]
        return self.result


@pytest.fixture
def host_of():
    hosts = []

    def make(*arguments, **changes):
        hosts.append(Host(*arguments, **changes))
        return hosts[-1]

    yield make
    for host in hosts:
        host.world.tear_down()


class BlockedMend(SegmentedLog):
    """A log whose disk fails permanently during a sync, so that the rollback fails too."""

    def sync(self):
        for fails in ("write", "fsync"):
            HOSTS[-1].disk.add(DiskEffect(fails=fails))
        super().sync()


def planted(**changes):
    """Return an engine class that uses this event log."""
    return type("Planted", (Engine,), {"log_type": type("Log", (EventLog,), changes)})


async def state(engine):
    """Return the current state, after checking that the history matches it."""
    events = [event.commit_ts async for event in engine.replay("", "a")]
    assert events == list(range(1, engine.commit_ts + 1))
    assert engine.get(LEFT) == engine.get(RIGHT)
    return engine.get(LEFT).version


@pytest.mark.parametrize("fails", ["full", "write", "fsync"])
@pytest.mark.parametrize("storage", KINDS)
def test_a_commit_that_cannot_be_written_changes_nothing_and_can_be_repeated(host_of, storage, fails):
    host = host_of(storage=storage)
    trouble = DiskEffect(fails=fails)

    async def program(engine):
        await commit(engine, 1)
        host.disk.add(trouble)
        txn = engine.begin()
        engine.write(txn, LEFT, {"number": 2})
        engine.write(txn, RIGHT, {"number": 2})
        engine.write(txn, RecordKey("", "c", "large"), {"text": "x" * 1_100_000})  # more than a segment has room for
        for _ in range(3):
            with pytest.raises(StorageError) as caught:
                await engine.commit(txn)
            assert await state(engine) == 1
        host.disk.remove(trouble)
        assert await engine.commit(txn) == 2
        for number in range(3, 9):
            await commit(engine, number)
        return await state(engine), str(caught.value)

    version, sentence = host.run(program)
    assert version == 8
    assert "commit" in sentence
    assert "\n" not in sentence
    assert host.run(state, first=False, keep="none") == 8


def test_a_commit_whose_sync_failed_has_an_unknown_outcome(host_of):
    HOSTS[:] = [host := host_of(planted(wal_type=BlockedMend))]

    async def program(engine):
        with pytest.raises(UnknownOutcomeError, match="after the next start"):
            await commit(engine, 1)
        return await state(engine)

    assert host.run(program) == 0
    for fails in ("write", "fsync"):
        host.disk.remove(DiskEffect(fails=fails))
    host.engine = Engine
    assert host.run(state, first=False) == 1


class SyncsAgain(SegmentedLog):
    """A buggy log that retries a failed fsync and trusts the result."""

    def sync(self):
        try:
            self._files.sync(self._segments[-1].path.name)
        except OSError:
            HOSTS[-1].disk.remove(DiskEffect(fails="fsync"))
        super().sync()


def test_a_failed_fsync_that_is_repeated_loses_the_commit(host_of):
    HOSTS[:] = [host := host_of(planted(wal_type=SyncsAgain))]

    async def program(engine):
        await commit(engine, 1)
        host.disk.add(DiskEffect(fails="fsync"))
        return await commit(engine, 2)

    assert host.run(program) == 2

    async def look(engine):
        return await state(engine)

    assert host.run(look, first=False, keep="none") != 2


@pytest.mark.parametrize("storage", KINDS)
def test_a_full_disk_is_named_at_the_start(host_of, storage):
    host = host_of(storage=storage)
    host.disk.add(DiskEffect(fails="full"))

    async def main(_):
        with pytest.raises(DirectoryError, match=r"/data.*free some space") as caught:
            await Engine.open(host.settings, log=lambda _: None, create=True)
        host.result = str(caught.value)
        await trio.sleep_forever()

    host.world.machines["db"].program = main
    host.world.boot()
    host.world.advance(1)
    assert host.result


def test_a_snapshot_that_cannot_be_written_is_tried_again_and_harms_nothing(host_of):
    host = host_of()
    trouble = DiskEffect(fails="full")

    async def program(engine):
        inner = engine._snapshots.write

        def write(*arguments):
            host.disk.add(trouble)
            try:
                inner(*arguments)
            finally:
                host.disk.remove(trouble)

        engine._snapshots.write = write
        for number in range(1, 5):
            await commit(engine, number)
        await trio.sleep(1)
        engine._snapshots.write = inner
        for number in range(5, 9):
            await commit(engine, number)
        await trio.sleep(1)
        assert engine._snapshots.list_newest_first()
        return await state(engine)

    assert host.run(program) == 8
    assert host.run(state, first=False, keep="none") == 8


def compact_twice(host, fails_at, dies_at):
    """Compact with fsyncs failing from one operation on, then lose power during another compaction.  Return whether both faults occurred."""
    trouble, machine, reached = DiskEffect(fails="fsync"), host.world.machines["db"], []

    def fail():
        reached.append("failed")
        host.disk.add(trouble)

    def die():
        reached.append("died")
        host.result = 5
        host.world.kill(machine, keep="none")

    async def program(engine):
        for number in range(1, 4):
            await commit(engine, number)
        machine.arm(failing := ArmedFault(0, "disk", None, "", fails_at, fail))
        with suppress(OSError):
            await engine.snapshot()
        machine.disarm(failing)
        if reached:
            host.disk.remove(trouble)
        for number in range(4, 6):
            await commit(engine, number)
        machine.arm(ArmedFault(1, "disk", None, "", dies_at, die))
        await engine.snapshot()
        return 5

    host.run(program)
    return reached == ["failed", "died"]


@pytest.mark.slow
def test_a_compaction_whose_sync_failed_costs_nothing_when_power_is_lost_in_the_next(host_of):
    tried = 0
    for fails_at in range(1, 25):
        for dies_at in range(1, 25):
            host = host_of(snapshot_interval=0)
            if not compact_twice(host, fails_at, dies_at):
                break
            assert host.run(state, first=False, keep="none") == 5, (fails_at, dies_at)
            host.world.tear_down()
            tried += 1
    assert tried > 100


async def compact(engine):
    """Compact once more."""
    await engine.snapshot()
    return await state(engine)


@pytest.mark.slow
@pytest.mark.parametrize("merge_at", [10, 2])
@pytest.mark.parametrize("then", [state, compact])
def test_a_compaction_that_was_killed_costs_nothing_when_power_is_lost_after_the_next_start(host_of, then, merge_at):
    for operation in range(1, 100):
        host = host_of(planted(segment_size=512, merge_at=merge_at), snapshot_interval=0)
        machine = host.world.machines["db"]

        async def program(engine, host=host, machine=machine, operation=operation):
            for number in range(1, 12):
                await commit(engine, number)
                if number in (3, 6):
                    await engine.snapshot()
            host.result = "killed"
            machine.arm(ArmedFault(0, "disk", None, "", operation, lambda: host.world.kill(machine)))
            await engine.snapshot()
            return "ended"

        if host.run(program) == "ended":
            assert operation > 10
            return
        host.program, host.result = then, None
        host.world.restart(machine)
        host.world.advance(1)
        assert host.result == 11
        assert host.run(state, first=False, keep="none") == 11, operation
        host.world.tear_down()
    pytest.fail("the compaction never ended")


class Brought(Exception):
    """A commit that was reported as failed appeared after a restart."""


BEFORE = 3
"""Commits before the disk fills up."""


def fill_up_everywhere(host_of, engine, storage):
    """Let the disk fill up at each operation of a commit, and lose power after it.  Returns how often the commit failed."""
    failed = 0
    for operation in range(1, 100):
        host = host_of(engine, storage=storage)
        trouble = DiskEffect(fails="full")

        async def program(engine, host=host, trouble=trouble, operation=operation):
            for number in range(1, BEFORE + 1):
                await commit(engine, number)
            machine, struck = host.world.machines["db"], []

            def strike():
                struck.append(host.disk.add(trouble))

            machine.arm(ArmedFault(0, "disk", None, "", operation, strike))
            try:
                outcome = await commit(engine, BEFORE + 1)
            except UnknownOutcomeError:
                outcome = None
            except StorageError:
                outcome = BEFORE
            return outcome, bool(struck)

        outcome, struck = host.run(program)
        if not struck:
            return failed
        host.disk.remove(trouble)
        found = host.run(state, first=False, keep="all")
        if outcome not in (None, found):
            raise Brought(f"full at operation {operation}: {outcome} commits were answered, and {found} are there")
        failed += outcome == BEFORE
    raise AssertionError("the commit did not end")


@pytest.mark.medium
def test_a_commit_for_which_there_was_no_space_does_not_come_back(host_of):
    assert fill_up_everywhere(host_of, planted(segment_size=512), "log") >= 1
    assert fill_up_everywhere(host_of, Engine, "sqlite") >= 1


def without(rule):
    """Return an engine class whose SQLite storage lacks one rule."""

    def make_storage(self):
        return type("Lacking", (SqliteStorage,), {rule: lambda *_: None})(self._directory, synced=self.settings.fsync_on_commit)

    return type("Planted", (Engine,), {"make_storage": make_storage})


def test_a_failed_sqlite_commit_returns_without_the_rollback(host_of):
    with pytest.raises(Brought, match="3 commits were answered, and 4 are there"):
        fill_up_everywhere(host_of, without("take_back"), "sqlite")


class Lost(Exception):
    """A commit that was shown after a restart is gone after the next."""


def kill_everywhere(host_of, engine, storage):
    """Kill the daemon at each operation of a commit, start it, and then lose power.  Returns how often the commit had survived the kill."""
    survived = 0
    for operation in range(1, 100):
        host = host_of(engine, storage=storage)
        machine = host.world.machines["db"]

        async def program(engine, host=host, machine=machine, operation=operation):
            await commit(engine, 1)
            host.result = "killed"
            machine.arm(ArmedFault(0, "disk", None, "", operation, lambda: host.world.kill(machine)))
            return await commit(engine, 2)

        if host.run(program) == 2:
            return survived
        host.program, host.result = state, None
        host.world.restart(machine)
        host.world.advance(1)
        shown = host.result
        found = host.run(state, first=False, keep="none")
        if found != shown:
            raise Lost(f"killed at operation {operation}: {shown} commits were shown, and {found} are there")
        survived += shown == 2
    raise AssertionError("the commit did not end")


@pytest.mark.medium
@pytest.mark.parametrize("storage", KINDS)
def test_recovered_state_survives_a_power_loss(host_of, storage):
    assert kill_everywhere(host_of, Engine, storage) >= 1


def test_recovered_commits_are_lost_without_the_startup_sync(host_of):
    with pytest.raises(Lost, match="2 commits were shown, and 1 are there"):
        kill_everywhere(host_of, without("make_durable"), "sqlite")


def test_sqlite_storage_syncs_on_request(host_of):
    async def program(engine):
        for number in range(1, 6):
            await commit(engine, number)
        engine._storage.sync()
        return engine.commit_ts

    host = host_of(storage="sqlite", fsync_on_commit=False, snapshot_interval=0)
    assert host.run(program) == 5
    assert host.run(state, first=False, keep="none") == 5
    host = host_of(without("sync"), storage="sqlite", fsync_on_commit=False, snapshot_interval=0)
    assert host.run(program) == 5
    assert host.run(state, first=False, keep="none") < 5
