"""For a commit with an unknown outcome, the daemon gives no answer that a restart could contradict."""

import pytest
import trio
from crashing_engines import LEFT, RIGHT, commit
from test_engine_disk_errors import Host, state
from test_engine_transactions import run

from killpoint.model.statehouse import transactions
from killpoint.model.statehouse.engine import Engine, Finished, StorageError, TooLarge, UnknownOutcomeError
from killpoint.model.statehouse.records import encode_value
from killpoint.sim.disk.errors import DiskEffect

VALUE = {"number": 2, "padding": "." * 20_000}


async def apply(engine, txn):
    """Commit a whole transaction in one call."""
    results, told = [], trio.Event()

    def tell(result):
        results.append(result)
        told.set()

    engine.apply(txn, {record._replace(namespace="default"): encode_value(VALUE) for record in (LEFT, RIGHT)}, tell)
    await told.wait()
    if isinstance(results[0], Exception):
        raise results[0]
    return results[0]


async def at_once(engine, ask, txn):
    return await ask(engine, txn)


async def late(engine, ask, txn):
    """Retry after the deadline, once another transaction has begun."""
    await trio.sleep(1)
    engine.begin()
    return await ask(engine, txn)


async def much_later(engine, ask, txn):
    """Retry after the transaction's writes were discarded."""
    await trio.sleep(transactions.KEPT + 2)
    engine.begin()
    return await ask(engine, txn)


async def to_abort(engine, _, txn):
    engine.abort(txn)
    return 1


async def stopping(engine, ask, txn):
    await engine.close()
    return await ask(engine, txn)


async def behind_another(engine, ask, txn):
    """Another transaction is tried first."""
    with pytest.raises(StorageError):
        await commit(engine, 2)
    return await ask(engine, txn)


FSYNC, FULL = DiskEffect(fails="fsync"), DiskEffect(fails="full")


@pytest.mark.parametrize("storage", ["log", "sqlite"])
@pytest.mark.parametrize("ask", [Engine.commit, apply], ids=["staged", "whole"])
@pytest.mark.parametrize("then", [FSYNC, FULL], ids=["it keeps failing", "it is full"])
@pytest.mark.parametrize("when", [at_once, late, much_later, to_abort, stopping, behind_another])
def test_its_reported_outcome_stays_true(monkeypatch, storage, ask, then, when):
    monkeypatch.setattr(transactions, "KEPT", 3.0)
    host = Host(storage=storage)

    async def program(engine):
        await apply(engine, "first")  # large, so that SQLite has to make room for it later
        host.disk.add(FSYNC)
        if ask is Engine.commit:
            engine.begin(100, "txn")
            for record in (LEFT, RIGHT):
                engine.write("txn", record, VALUE)
        with pytest.raises(UnknownOutcomeError):
            await ask(engine, "txn")
        host.disk.remove(FSYNC)
        host.disk.add(then)
        try:
            return await when(engine, ask, "txn"), ""
        except UnknownOutcomeError:
            return None, ""
        except Exception as error:  # nothing was applied
            return 1, str(error)

    try:
        told, why = host.run(program)
        host.disk.remove(then)
        found = host.run(state, first=False)
        assert told in (None, found), f"{told} commits were told, and {found} are there: {why}"
    finally:
        host.world.tear_down()


def test_it_takes_no_writes_and_is_committed_when_the_disk_works_again():
    host = Host()

    async def program(engine):
        host.disk.add(FSYNC)
        txn = engine.begin(100)
        for record in (LEFT, RIGHT):
            engine.write(txn, record, {"number": 1})
        for seconds in (0, 1):
            await trio.sleep(seconds)
            with pytest.raises(UnknownOutcomeError):
                await engine.commit(txn)
            with pytest.raises(UnknownOutcomeError, match="commit it again"):
                engine.write(txn, LEFT, {"number": 2})
        host.disk.remove(FSYNC)
        return await engine.commit(txn)

    try:
        assert host.run(program) == 1
        assert host.run(state, first=False, keep="none") == 1
    finally:
        host.world.tear_down()


def test_a_transaction_that_expires_after_being_decided_is_reported_as_expired():
    known = transactions.Transactions()
    known.begin("txn", 0, 1)
    known.undecided("txn")
    now = transactions.KEPT + 2
    known.discard_expired(now)
    with pytest.raises(UnknownOutcomeError):
        known.get_open("txn", now)
    known.clear_undecided()
    with pytest.raises(transactions.Expired):
        known.get_open("txn", now)
    assert known.held == 0


def test_a_running_commit_cannot_be_aborted():
    known = transactions.Transactions()
    known.begin("txn", 0, 10)
    known.get_open("txn", 0).committing = True
    with pytest.raises(UnknownOutcomeError, match="being committed"):
        known.abort("txn", 0)


def test_a_transaction_above_the_limit_is_aborted_unless_it_is_undecided(monkeypatch):
    monkeypatch.setattr(transactions, "MOST_HELD", 50_000)

    async def program(engine):
        await apply(engine, "first")
        monkeypatch.setattr(transactions, "MOST_HELD", 10_000)
        with pytest.raises(TooLarge):
            await apply(engine, "refused")
        engine._transactions._undecided.add("undecided")
        with pytest.raises(UnknownOutcomeError, match="the limit"):
            await apply(engine, "undecided")
        monkeypatch.setattr(transactions, "MOST_HELD", 50_000)
        with pytest.raises(Finished, match="aborted"):  # a late copy of the request
            await apply(engine, "refused")
        assert await apply(engine, "undecided") == 2

    run(program)
