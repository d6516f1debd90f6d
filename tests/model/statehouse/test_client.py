"""The trio client in simulated hosts, with broken connections, lost responses and a killed daemon."""

from collections.abc import Callable

import pytest
import trio
from simulated import check, client, world

from killpoint.model.statehouse.client import ConnectionError as ConnectionFailed
from killpoint.model.statehouse.client import (
    Statehouse,
    StatehouseError,
    Transaction,
    TransactionError,
    UnknownOutcomeError,
)
from killpoint.sim.host import Host
from killpoint.sim.world import World

BOTH = pytest.mark.parametrize("staged", [True, False], ids=["staged", "sent whole"])
LINKS = [("server", "c"), ("c", "server")]


def test_it_offers_every_call_of_the_public_client() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        assert await statehouse.health() == "ok"
        assert len(await statehouse.version()) == 2
        async with statehouse.begin_transaction(timeout_ms=1000) as tx:
            await tx.write(agent_id="a", key="k1", value={"n": 1})
            await tx.write(agent_id="a", key="k2", value={"n": [1, {"x": None}]})
            assert not (await statehouse.get_state(agent_id="a", key="k1")).exists
        async with statehouse.begin_transaction(staged=False) as other:
            await other.delete(agent_id="a", key="k1")
        assert (tx.commit_ts, other.commit_ts) == (1, 2)
        assert await statehouse.list_keys(agent_id="a") == ["k2"]
        (found,) = await statehouse.scan_prefix(agent_id="a", prefix="k")
        assert (found.key, found.value, found.version) == ("k2", {"n": [1, {"x": None}]}, 1)
        assert (await statehouse.get_state_at_version(agent_id="a", key="k1", version=1)).value == {"n": 1}
        gone = await statehouse.get_state(agent_id="a", key="k1")
        assert (gone.value, gone.version, gone.commit_ts, gone.exists) == (None, 2, 2, False)
        events = [event async for event in statehouse.replay("a", end_ts=2)]
        assert [[(one.key, one.value, one.version) for one in event.operations] for event in events] == [
            [("k1", {"n": 1}, 1), ("k2", {"n": [1, {"x": None}]}, 1)],
            [("k1", None, 2)],
        ]
        assert await statehouse.list_keys("a", namespace="other") == []

    world({"c": client(act)})


@BOTH
def test_a_block_that_fails_leaves_nothing(staged: bool) -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        tx = statehouse.begin_transaction(staged=staged)
        with pytest.raises(StatehouseError, match="not JSON"):  # noqa: PT012  # the block is what is tested
            async with tx:
                await tx.write("a", "k", {})
                await tx.write("a", "k2", {"x": object()})
        with pytest.raises(TransactionError, match="aborted"):
            await tx.commit()
        await tx.abort()
        assert await statehouse.list_keys("a") == []

    world({"c": client(act)})


def test_daemon_errors_keep_their_messages() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        late = statehouse.begin_transaction(timeout_ms=500)
        await late.write("a", "k", {})
        await trio.sleep(1.0)
        with pytest.raises(TransactionError, match="expired"):
            await late.commit()
        done = statehouse.begin_transaction()
        assert await done.commit() == await done.commit() == 1
        with pytest.raises(TransactionError, match="committed"):
            await done.abort()
        with pytest.raises(StatehouseError, match="not JSON"):
            await statehouse.begin_transaction().write("a", "k", {"x": object()})

    world({"c": client(act)})


Strike = Callable[[World], None]


def struck(staged: bool, strike: Strike, **options: float) -> World:
    """Stage a write, inject a fault, and retry the commit until its outcome is known."""

    async def act(host: Host, statehouse: Statehouse) -> None:
        tx = statehouse.begin_transaction(staged=staged)
        await tx.write("a", "k", {"n": 1})
        host.observe(written=True)
        await trio.sleep(0.1)
        result: int | str | None = None
        while result is None:
            try:
                result = await tx.commit()
            except UnknownOutcomeError:
                host.observe(unknown=True)
            except TransactionError as error:
                result = str(error)
        host.observe(result=result, version=(await statehouse.get_state("a", "k")).version)

    made = world({"c": client(act, **options)}, seconds=0)
    while not made.machines["c"].observed.get("written"):
        made.advance(0.001)
    strike(made)
    made.advance(60.0)
    check(made)
    return made


def lose_answers(made: World) -> None:
    made.network.cut(LINKS[:1])
    made.advance(5.0)
    made.network.heal(LINKS[:1])


def lose_answers_and_power(made: World) -> None:
    made.network.cut(LINKS[:1])
    made.advance(1.0)
    restart(made, keep="none")
    made.advance(1.0)
    made.network.heal(LINKS[:1])


def lose_requests_and_restart(made: World) -> None:
    made.network.cut(LINKS)
    made.advance(1.0)
    restart(made)
    made.network.heal(LINKS)


def restart(made: World, **how: str) -> None:
    made.kill(made.machines["server"], **how)
    made.advance(0.5)
    made.restart(made.machines["server"])


@BOTH
@pytest.mark.parametrize("strike", [lose_answers, lose_answers_and_power], ids=["lost", "lost, and the daemon was restarted"])
@pytest.mark.parametrize("timeout", [1.5, 30.0], ids=["times out and is retried", "keeps retrying"])
def test_a_commit_whose_answer_was_lost_is_applied_once(staged: bool, strike: Strike, timeout: float) -> None:
    seen = struck(staged, strike, timeout=timeout).machines["c"].observed
    assert (seen["result"], seen["version"]) == (1, 1)
    assert seen.get("unknown", False) == (timeout < 2)


@BOTH
def test_an_unknown_outcome_blocks_writes_and_aborts(staged: bool) -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        tx = statehouse.begin_transaction(staged=staged)
        with pytest.raises(UnknownOutcomeError):  # noqa: PT012  # the block is what is tested
            async with tx:
                await tx.write("a", "k", {"n": 1})
                host.observe(written=True)
                await trio.sleep(0.1)
                await tx.commit()
        with pytest.raises(TransactionError, match="no writes"):
            await tx.write("a", "k", {"n": 2})
        await trio.sleep(10)
        with pytest.raises(StatehouseError, match="committed"):
            await tx.abort()
        host.observe(result=await tx.commit())

    made = world({"c": client(act, timeout=1.5)}, seconds=0)
    while not made.machines["c"].observed.get("written"):
        made.advance(0.001)
    lose_answers(made)
    made.advance(60.0)
    check(made)
    assert made.machines["c"].observed["result"] == 1


def test_a_staged_transaction_fails_after_a_restart() -> None:
    seen = struck(True, lose_requests_and_restart).machines["c"].observed
    assert "the daemon was restarted" in seen["result"]
    assert seen["version"] == 0


def test_a_transaction_that_is_sent_whole_outlives_the_daemon() -> None:
    seen = struck(False, lose_requests_and_restart).machines["c"].observed
    assert (seen["result"], seen["version"]) == (1, 1)


def test_a_write_that_was_lost_ends_its_transaction() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        tx = await begun(statehouse)
        host.observe(written=True)
        await trio.sleep(0.1)
        with pytest.raises(ConnectionFailed, match="did not answer"):
            await tx.write("a", "k", {"n": 2})
        with pytest.raises(TransactionError, match="a write was lost"):
            await tx.commit()
        assert await statehouse.list_keys("a") == []

    async def begun(statehouse: Statehouse) -> Transaction:
        tx = statehouse.begin_transaction()
        await tx.write("a", "k", {"n": 1})
        return tx

    made = world({"c": client(act)}, seconds=0)
    while not made.machines["c"].observed.get("written"):
        made.advance(0.001)
    lose_answers(made)
    made.advance(20.0)
    check(made)


@pytest.mark.medium
def test_a_replay_resumes_on_a_new_connection() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        for number in range(30):
            async with statehouse.begin_transaction(staged=False) as tx:
                await tx.write("a", "k", {"n": number, "text": "x" * 100_000})
        seen = []
        async for event in statehouse.replay("a", start_ts=3):
            seen.append(event.commit_ts)
            host.observe(seen=len(seen))
            await trio.sleep(0.1)
        assert seen == list(range(3, 31))

    made = world({"c": client(act)}, seconds=0)
    while made.machines["c"].observed.get("seen", 0) < 5:
        made.advance(0.01)
    restart(made)
    made.advance(30.0)
    check(made)


def test_an_unreachable_daemon_raises_a_connection_error_in_time() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        async with Statehouse("server:1", timeout=3.0) as nobody:
            began = trio.current_time()
            with pytest.raises(ConnectionFailed, match="no answer from server:1 in 3 s"):
                await nobody.health()
            assert 2.0 < trio.current_time() - began <= 3.0

    world({"c": client(act)})


def test_several_tasks_share_a_client() -> None:
    async def act(host: Host, statehouse: Statehouse) -> None:
        async def write(number: int) -> None:
            async with statehouse.begin_transaction() as tx:
                await tx.write("a", "k", {"n": number})

        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(write, number)
        assert (await statehouse.get_state("a", "k")).version == 20

    world({"c": client(act)})
