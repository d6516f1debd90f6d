"""After a bug in a shared task, no commit waits forever, and the daemon exits with the exception."""

import pytest
import trio
from crashing_engines import LEFT, commit, with_settings
from msgspec.structs import replace
from simulated import SETTINGS, client

from killpoint.model.statehouse.client import UnknownOutcomeError as NotTold
from killpoint.model.statehouse.daemon import live
from killpoint.model.statehouse.engine import Engine, StorageError, UnknownOutcomeError
from killpoint.sim.world import World


class Planted(Engine):
    """An engine that raises when it applies the second commit, which is already durable."""

    def succeed(self, batch, transactions, changes):
        if transactions[-1].commit_ts == 2:
            raise ValueError("planted in succeed")
        super().succeed(batch, transactions, changes)


class InTask(Planted):
    """A variant that writes in the writer task, as on a slow disk."""

    at_once = 0.0


class InSnapshot(Engine):
    """The second commit is followed by a snapshot."""

    def snapshot_label(self, records):
        raise ValueError("planted in snapshot_label")


def crashes(world):
    return [(event.time, event.detail["error"], event.detail["message"]) for event in world.event_log.trace if event.kind == "crash"]


@pytest.mark.parametrize("engine", [Planted, InTask, InSnapshot])
def test_it_ends_the_daemon_with_the_exception(engine):
    lines, told = [], []

    async def server(_host):
        await live(replace(SETTINGS, snapshot_interval=2), log=lines.append, create=True, engine_type=engine)

    async def act(_host, statehouse):
        for number in (1, 2):
            transaction = statehouse.begin_transaction()
            await transaction.write("a", "left", {"number": number})
            try:
                told.append(await transaction.commit())
            except NotTold as error:
                told.append(str(error))

    world = World({"server": server, "client": client(act, timeout=3.0)}, seed=1, trace=True)
    try:
        world.boot()
        world.advance(10.0)
        where = "snapshot_label" if engine is InSnapshot else "succeed"
        assert [crash[1:] for crash in crashes(world)] == [("ValueError", f"planted in {where}")]
        assert crashes(world)[0][0] < 1.0, "it ends at once"
        assert lines[-1] == f"defect: the engine failed, and commits nothing any more: ValueError: planted in {where}"
        assert told[0] == 1
        assert told[1] == 2 if engine is InSnapshot else "the daemon has a defect, and ends" in told[1]
    finally:
        world.tear_down()


def run(engine_type, program, **changes):
    """Run a program with an engine on a simulated host, close the engine, and return the observations and the host's crashes."""
    told = []

    async def main(_host):
        engine = await engine_type.open(with_settings(**changes), log=lambda _: None, create=True)
        try:
            await program(engine, told)
        finally:
            await engine.close()
            told.append("closed")

    world = World({"db": main}, seed=1, trace=True)
    try:
        world.boot()
        world.advance(10.0)
        return told, [crash[1:] for crash in crashes(world)]
    finally:
        world.tear_down()


class Behind(InTask):
    """A variant in which more commits arrive while the second is written."""

    async def persist(self, batch):
        await trio.sleep(0.1)
        return await super().persist(batch)


def test_each_waiting_commit_gets_its_known_outcome():
    async def program(engine, told):
        engine.on_defect = lambda: None

        async def one(number, after):
            await trio.sleep(after)
            try:
                told.append((number, await commit(engine, number)))
            except StorageError as error:
                told.append((number, type(error), "nothing of the commit was applied" in str(error), repr(error.__cause__)))

        async with trio.open_nursery() as nursery:
            for number, after in ((1, 0), (2, 0.3), (3, 0.35), (4, 1.0)):
                nursery.start_soon(one, number, after)

    cause = "ValueError('planted in succeed')"
    told, ended = run(Behind, program)
    assert told[:3] == [(1, 1), (2, UnknownOutcomeError, False, cause), (3, StorageError, True, cause)]
    assert told[3:] == [(4, StorageError, False, "None"), "closed"]
    assert ended == [], "the engine's owner raises the exception"


@pytest.mark.parametrize("engine", [Planted, InTask])
def test_a_defect_without_a_handler_ends_the_program(engine):
    async def program(engine, told):
        for number in (1, 2):
            told.append(await commit(engine, number))
        told.append("not reached")

    assert run(engine, program) == ([1, "closed"], [("ValueError", "planted in succeed")])


def test_an_engine_can_be_closed_when_another_failure_has_ended_the_task_that_writes():
    class Slow(Engine):
        async def persist(self, batch):
            await trio.sleep_forever()

    async def other():
        raise KeyError("another task")

    async def program(engine, told):
        txn = engine.begin()
        engine.write(txn, LEFT, {"number": 1})
        engine.submit(txn, lambda result: told.append(type(result)))
        await trio.sleep(0.1)
        trio.lowlevel.spawn_system_task(other)
        await trio.sleep_forever()

    assert run(Slow, program) == ([UnknownOutcomeError, "closed"], [("KeyError", "'another task'")])
