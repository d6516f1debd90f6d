"""A retry that comes after the daemon has forgotten the commit is never reported as not applied."""

import pytest
import trio
from crashing_engines import LEFT, commit
from simulated import client, world

from killpoint.model.statehouse import transactions
from killpoint.model.statehouse.client import UnknownOutcomeError
from killpoint.model.statehouse.engine import AlreadyCommitted, Engine, Forgotten, Settings, Unknown


@pytest.fixture(autouse=True)
def short_memory(monkeypatch):
    monkeypatch.setattr(transactions, "REMEMBERED", 10)
    monkeypatch.setattr(transactions, "STAMP_STEP", 2)


@pytest.mark.medium
@pytest.mark.parametrize("storage", ["log", "sqlite"])
def test_only_a_transaction_that_was_certainly_not_committed_is_unknown(tmp_path, storage):
    settings = Settings(data_dir=str(tmp_path), storage=storage, fsync_on_commit=False)

    async def retry_all(engine, ids):
        errors = []
        for txn in ids:
            with pytest.raises((AlreadyCommitted, Forgotten, Unknown)) as caught:
                await engine.commit(txn)
            errors.append(caught.type)
        return errors

    async def main():
        engine = await Engine.open(settings, log=lambda _: None, create=True)
        committed, lost = [], []
        for number in range(30):
            lost.append(engine.begin())
            committed.append(engine.begin())
            engine.write(committed[-1], LEFT, {"number": number})
            await engine.commit(committed[-1])
        assert set(await retry_all(engine, committed)) == {Forgotten, AlreadyCommitted}
        await engine.close()
        engine = await Engine.open(settings, log=lambda _: None)
        assert await retry_all(engine, committed) == [Forgotten] * 20 + [AlreadyCommitted] * 10
        assert await retry_all(engine, lost) == [Forgotten] * 20 + [Unknown] * 10
        assert await commit(engine, 30) == 31
        await engine.close()

    trio.run(main)


@pytest.mark.medium
def test_the_client_reports_a_forgotten_commit_as_unknown():
    async def act(_host, statehouse):
        old = statehouse.begin_transaction()
        await old.write("a", "old", {})
        await old.commit()
        old.commit_ts, old._over = None, ""  # as if the response had been lost
        for _ in range(15):
            async with statehouse.begin_transaction() as tx:
                await tx.write("a", "new", {})
        for retry in (old.commit, old.abort):
            with pytest.raises(UnknownOutcomeError, match="look for its id with replay"):
                await retry()
        assert old.txn_id in [event.txn_id async for event in statehouse.replay("a")]

    world({"client": client(act)})
