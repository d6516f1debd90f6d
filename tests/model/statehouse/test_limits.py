"""Oversized requests are rejected, and slow ones do not block other clients."""

import pytest
import trio
from simulated import client, world
from test_engine_transactions import KEY, run

from killpoint.model.statehouse import engine as engines
from killpoint.model.statehouse import server, transactions
from killpoint.model.statehouse.client import Statehouse, Transaction, TransactionError
from killpoint.model.statehouse.engine import RecordKey, TooLarge
from killpoint.sim.host import Host


def test_a_write_above_the_size_limit_leaves_the_transaction_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MOST_BYTES", 10_000)

    async def program(engine: engines.Engine) -> None:
        txn = engine.begin()
        engine.write(txn, KEY, {"text": "x" * 8000})
        for _ in range(2):
            with pytest.raises(TooLarge, match="more than 10000 bytes"):
                engine.write(txn, RecordKey("", "agent", "other"), {"text": "x" * 8000})
        for _ in range(10):  # a second write to a record replaces the first one's size
            engine.write(txn, KEY, {"text": "y" * 8000})
        assert await engine.commit(txn) == 1
        assert engine.list_keys("", "agent") == ["key"]

    run(program)


def test_a_transaction_has_a_record_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MOST_RECORDS", 3)

    async def program(engine: engines.Engine) -> None:
        txn = engine.begin()
        for number in range(3):
            engine.write(txn, RecordKey("", "a", str(number)), {})
        with pytest.raises(TooLarge, match="3 records"):
            engine.delete(txn, RecordKey("", "a", "3"))
        engine.delete(txn, RecordKey("", "a", "2"))
        assert await engine.commit(txn) == 1

    run(program)


@pytest.mark.parametrize("end", ["commit", "abort", "expiry"])
def test_open_transactions_share_a_limit_and_release_their_share(monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    monkeypatch.setattr(transactions, "MOST_HELD", 20_000)

    async def program(engine: engines.Engine) -> None:
        for number in range(50):
            txn = engine.begin(timeout_ms=1000)
            engine.write(txn, KEY, {"text": "x" * 15_000})
            with pytest.raises(TooLarge, match="all open transactions together"):
                engine.write(engine.begin(timeout_ms=10), KEY, {"text": "x" * 15_000})
            if end == "commit":
                assert await engine.commit(txn) == number + 1
            elif end == "abort":
                engine.abort(txn)
            else:
                await trio.sleep(2)
        await trio.sleep(2)
        engine.begin()
        assert engine._transactions.held == transactions.OVERHEAD

    run(program)


async def one_more(tx: Transaction) -> None:
    await tx.write("a", "one more", {})
    await tx.commit()


def test_limit_errors_reach_the_client(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MOST_RECORDS", 3)

    async def act(_: Host, statehouse: Statehouse) -> None:
        for staged in (True, False):
            tx = statehouse.begin_transaction(staged=staged)
            for number in range(3):
                await tx.write("a", str(number), {})
            with pytest.raises(TransactionError, match="3 records"):
                await one_more(tx)
        assert await statehouse.list_keys("a") == []

    world({"c": client(act)})


def test_large_requests_run_in_threads_with_the_same_results(monkeypatch: pytest.MonkeyPatch) -> None:
    def played() -> list[object]:
        seen: list[object] = []

        async def act(_: Host, statehouse: Statehouse) -> None:
            for number in range(4):
                async with statehouse.begin_transaction(staged=number % 2 == 0) as tx:
                    await tx.write("a", "k", {"n": number})
                    await tx.write("b", "k", {"n": number})
                    await tx.delete("a", f"gone-{number}")
            seen.append(await statehouse.scan_prefix("a", ""))
            seen.append([(event.commit_ts, event.operations) async for event in statehouse.replay("a")])
            seen.append(await statehouse.get_state("b", "k"))

        world({"c": client(act)})
        return seen

    usual = played()
    used: list[str] = []
    monkeypatch.setattr(engines, "LARGE", 1)
    monkeypatch.setattr(server, "LARGE", 1)
    prepare = engines.Records.compute_changes
    monkeypatch.setattr(engines.Records, "compute_changes", lambda *arguments: used.append("prepare") or prepare(*arguments))
    assert played() == usual
    assert len(used) == 4
