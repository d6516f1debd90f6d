"""The engine's transaction semantics, on a simulated host without a disk."""

import math

import pytest
import trio
from crashing_engines import commit
from hypothesis import given, settings
from hypothesis import strategies as st
from trio.testing import MockClock, wait_all_tasks_blocked

from killpoint.model.statehouse.engine import (
    AlreadyCommitted,
    Engine,
    Expired,
    Finished,
    RecordKey,
    Settings,
    State,
    StorageError,
    Unknown,
)
from killpoint.model.statehouse.records import InvalidValueError, Records, decode_cell, encode_value
from killpoint.model.statehouse.snapshots import decode_snapshot, encode_snapshot_parts

KEY = RecordKey("", "agent", "key")
MEMORY = Settings(use_memory=True)


def run(program, engine=Engine):
    """Run a test function with an in-memory engine.  Time advances when all tasks are idle."""

    async def main():
        await program(await engine.open(MEMORY, log=lambda _: None))

    trio.run(main, clock=MockClock(autojump_threshold=0))


def test_a_transaction_is_seen_whole_and_only_after_its_commit():
    async def program(engine):
        txn = engine.begin()
        engine.write(txn, KEY, {"step": 1})
        engine.write(txn, KEY, {"step": 2})
        engine.write(txn, RecordKey("other", "agent", "key"), {})
        assert engine.get(KEY) == State(None, 0, 0, False)
        assert await engine.commit(txn) == 1
        assert engine.get(KEY) == State({"step": 2}, 1, 1, True)
        assert engine.get(RecordKey("default", "agent", "key")) == engine.get(KEY)
        assert engine.get(RecordKey("other", "agent", "key")).value == {}

    run(program)


def test_a_deleted_record_keeps_its_version_and_its_history():
    async def program(engine):
        for value in ({"step": 1}, None, {"step": 3}, None):
            txn = engine.begin()
            if value is None:
                engine.delete(txn, KEY)
            else:
                engine.write(txn, KEY, value)
            await engine.commit(txn)
        assert engine.get(KEY) == State(None, 4, 4, False)
        assert engine.list_keys("", "agent") == []
        assert engine.scan("", "agent", "") == []
        assert engine.get_at_version(KEY, 3) == State({"step": 3}, 3, 3, True)
        assert engine.get_at_version(KEY, 2) == State(None, 2, 2, False)
        assert engine.get_at_version(KEY, 0) == engine.get_at_version(KEY, 5) == State(None, 0, 0, False)
        events = [event.operations async for event in engine.replay("", "agent", 2, 3)]
        assert events == [(("key", None, 2),), (("key", {"step": 3}, 3),)]

    run(program)


def test_keys_are_listed_and_scanned_in_order():
    async def program(engine):
        txn = engine.begin()
        for key in ("b:2", "a", "b:1", "", "c"):
            engine.write(txn, RecordKey("", "agent", key), {"key": key})
        await engine.commit(txn)
        assert engine.list_keys("", "agent") == ["", "a", "b:1", "b:2", "c"]
        assert [(key, state.value) for key, state in engine.scan("", "agent", "b:")] == [("b:1", {"key": "b:1"}), ("b:2", {"key": "b:2"})]
        assert engine.list_keys("", "nobody") == []

    run(program)


def test_a_transaction_that_takes_too_long_expires():
    async def program(engine):
        slow, default, aborted = engine.begin(timeout_ms=500), engine.begin(), engine.begin(timeout_ms=500)
        engine.abort(aborted)
        await trio.sleep(1)
        with pytest.raises(Expired, match="expired"):
            engine.write(slow, KEY, {})
        with pytest.raises(Expired, match="expired"):
            await engine.commit(slow)
        engine.abort(slow)
        engine.write(default, KEY, {})
        await trio.sleep(30)
        with pytest.raises(Expired):
            await engine.commit(default)
        with pytest.raises(Finished, match="aborted"):
            await engine.commit(aborted)
        assert engine.commit_ts == 0

    run(program)


def test_abandoned_transactions_are_discarded_when_they_expire():
    async def program(engine):
        for _ in range(100):
            engine.write(engine.begin(timeout_ms=10), KEY, {})
        await trio.sleep(1)
        engine.begin()
        assert len(engine._transactions) == 1

    run(program)


def test_a_second_commit_reports_the_first_result():
    async def program(engine):
        txn = engine.begin(txn_id="chosen by the client")
        assert engine.begin(txn_id=txn) == txn
        engine.write(txn, KEY, {})
        assert await engine.commit(txn) == 1
        with pytest.raises(AlreadyCommitted) as caught:
            await engine.commit(txn)
        assert caught.value.commit_ts == 1
        with pytest.raises(AlreadyCommitted):
            engine.begin(txn_id=txn)
        with pytest.raises(AlreadyCommitted):
            engine.abort(txn)
        assert engine.get(KEY).version == 1

    run(program)


def test_abort_may_be_repeated_and_an_unknown_transaction_is_an_error():
    async def program(engine):
        txn = engine.begin()
        engine.write(txn, KEY, {})
        engine.abort(txn)
        engine.abort(txn)
        for act in (engine.abort, lambda txn: engine.write(txn, KEY, {}), lambda txn: engine.delete(txn, KEY)):
            with pytest.raises(Unknown, match="not known"):
                act("of yesterday")
        with pytest.raises(Unknown):
            await engine.commit("of yesterday")

    run(program)


def deep(levels):
    value = {}
    for _ in range(levels - 1):
        value = {"deeper": value}
    return value


@pytest.mark.parametrize(
    "value",
    [
        None,
        [1],
        "text",
        {"a": math.nan},
        {"a": [{"b": -math.inf}]},
        {"a": object()},
        {"a": "\ud800"},
        {1.5: 2, None: 3},
        deep(101),
        deep(5000),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_is_not_a_json_object_is_rejected(value):
    async def program(engine):
        txn = engine.begin()
        with pytest.raises(InvalidValueError) as caught:
            engine.write(txn, KEY, value)
        assert "\n" not in str(caught.value)

    run(program)


def test_a_value_may_be_as_deep_as_a_message():
    async def program(engine):
        txn = engine.begin()
        engine.write(txn, KEY, deep(100))
        await engine.commit(txn)
        assert engine.get(KEY).value == deep(100)

    run(program)


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**63 - 1) | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.medium
@settings(derandomize=True, database=None, deadline=None, max_examples=60)
@given(st.dictionaries(st.text(), JSON, max_size=4), st.tuples(st.text(min_size=1), st.text(), st.text()))
def test_any_json_object_comes_back_under_any_name_also_from_a_snapshot(value, name):
    records = Records()
    for transaction in records.number_transactions([("id", {RecordKey(*name): encode_value(value)})]):
        records.apply(transaction)
    again = decode_snapshot(b"".join(encode_snapshot_parts(records, 0, 1)), 1)
    assert decode_cell(again.cell(RecordKey(*name))) == State(value, 1, 1, True)


class Counting(Engine):
    """A slow storage that records the size of each batch."""

    at_once = -1.0

    async def persist(self, batch):
        self.batches = [*getattr(self, "batches", []), len(batch)]
        await trio.sleep(1)
        return await super().persist(batch)


def test_commits_that_come_together_are_written_together():
    async def program(engine):
        async with trio.open_nursery() as nursery:
            for number in (20, 29):
                for _ in range(number):
                    nursery.start_soon(commit, engine, 1)
                await wait_all_tasks_blocked()
        assert engine.batches == [20, 29]
        assert engine.commit_ts == 49
        assert [event.commit_ts async for event in engine.replay("", "a")] == list(range(1, 50))
        await engine.close()
        with pytest.raises(StorageError, match="stopping"):
            await commit(engine, 1)

    run(program, Counting)


def test_a_commit_that_is_cancelled_while_it_waits_can_be_made_again():
    async def program(engine):
        txn = engine.begin()
        engine.write(txn, KEY, {})
        async with trio.open_nursery() as nursery:
            nursery.start_soon(commit, engine, 1)
            await wait_all_tasks_blocked()
            with trio.move_on_after(0.5):
                await engine.commit(txn)
            assert engine.get(KEY).version == 0
        assert engine.commit_ts == 1
        assert await engine.commit(txn) == 2

    run(program, Counting)


def test_closing_waits_for_the_commits_that_have_come():
    async def program(engine):
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(commit, engine, 1)
            await wait_all_tasks_blocked()
            await engine.close()
            assert engine.commit_ts == 5

    run(program, Counting)
