"""The unmodified public client works with a daemon in its own process."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("statehouse.exceptions")  # without the client, `statehouse` may name this folder

from daemons import daemon
from statehouse import Statehouse, StatehouseError, TransactionError
from statehouse.exceptions import ConnectionError as PublicConnectionError

from killpoint.model.statehouse.records import Transaction
from killpoint.model.statehouse.storage_log import EventLog
from killpoint.model.statehouse.transactions import REMEMBERED

pytestmark = pytest.mark.slow


def load_commit_once() -> Any:
    """Return the manual's function."""
    page = (Path(__file__).parents[3] / "docs" / "systems" / "statehouse.md").read_text(encoding="utf-8")
    (code,) = (block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if "def commit_once" in block)
    names: dict[str, Any] = {}
    exec(code, names)
    return names["commit_once"]


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Statehouse]:
    with daemon(tmp_path_factory.mktemp("public") / "data") as running, Statehouse(url=running.address()) as client:
        yield client


def write(client: Statehouse, agent: str, **values: dict[str, Any] | None) -> int:
    tx = client.begin_transaction()
    for key, value in values.items():
        if value is None:
            tx.delete(agent_id=agent, key=key)
        else:
            tx.write(agent_id=agent, key=key, value=value)
    return tx.commit()


@pytest.mark.smoke
def test_health_and_version(client: Statehouse) -> None:
    assert client.health() == "ok"
    version, git_sha = client.version()
    assert version[0].isdigit()
    assert isinstance(git_sha, str)


def test_a_block_commits_at_its_end_and_aborts_after_an_exception(client: Statehouse) -> None:
    with client.begin_transaction(timeout_ms=5000) as tx:
        tx.write(agent_id="block", key="kept", value={"fact": "é", "n": 1.5, "yes": True, "none": None})
        assert client.get_state(agent_id="block", key="kept").exists is False
    state = client.get_state(agent_id="block", key="kept")
    assert (state.value, state.version, state.exists) == ({"fact": "é", "n": 1.5, "yes": True, "none": None}, 1, True)
    with pytest.raises(ZeroDivisionError), client.begin_transaction() as tx:
        tx.write(agent_id="block", key="lost", value={"n": 1 // len(tx.__dict__.get("nothing", ""))})
    assert client.list_keys(agent_id="block") == ["kept"]


def test_versions_count_writes_and_deletes_and_stay_readable(client: Statehouse) -> None:
    stamps = [write(client, "versions", k={"n": 1}), write(client, "versions", k=None), write(client, "versions", k={"n": 3})]
    assert stamps == sorted(set(stamps))
    found = [client.get_state_at_version(agent_id="versions", key="k", version=version) for version in (1, 2, 3)]
    assert [(state.value, state.version, state.commit_ts, state.exists) for state in found] == [
        ({"n": 1}, 1, stamps[0], True),
        (None, 2, stamps[1], False),
        ({"n": 3}, 3, stamps[2], True),
    ]


def test_keys_are_listed_and_scanned_by_prefix(client: Statehouse) -> None:
    write(client, "scan", a1={"n": 1}, a2={}, b={"n": 3}, a3={"n": 4})
    write(client, "scan", a3=None)
    assert client.list_keys(agent_id="scan") == ["a1", "a2", "b"]
    assert [state.value for state in client.scan_prefix(agent_id="scan", prefix="a")] == [{"n": 1}, {}]
    assert client.list_keys(agent_id="scan", namespace="another") == []


def test_replay_gives_all_events_in_order_and_both_ends_are_included(client: Statehouse) -> None:
    stamps = [write(client, "replay", k={"n": number}, **({"x": None} if number == 2 else {})) for number in range(60)]
    events = list(client.replay(agent_id="replay"))
    assert [event.commit_ts for event in events] == stamps
    assert [(one.key, one.value, one.version) for one in events[2].operations] == [("k", {"n": 2}, 3), ("x", None, 1)]
    part = client.replay(agent_id="replay", start_ts=stamps[5], end_ts=stamps[7])
    assert [event.commit_ts for event in part] == stamps[5:8]


def test_an_unknown_transaction_is_a_transaction_error(client: Statehouse) -> None:
    for act in (
        client._commit,
        client._abort,
        lambda txn: client._write(txn, "default", "a", "k", {}),
        lambda txn: client._delete(txn, "", "a", "k"),
    ):
        with pytest.raises(TransactionError, match="not known"):
            act("nobody-began-this")


@pytest.mark.real_time
def test_an_expired_transaction_says_so(client: Statehouse) -> None:
    tx = client.begin_transaction(timeout_ms=0)
    with pytest.raises(TransactionError, match="expired"):
        tx.write(agent_id="late", key="k", value={})
    with pytest.raises(TransactionError, match="expired"):
        tx.commit()
    tx.abort()
    tx.abort()


def test_a_second_commit_is_a_transaction_error(client: Statehouse) -> None:
    tx = client.begin_transaction()
    commit_ts = tx.commit()
    with pytest.raises(TransactionError, match=f"already committed, with commit_ts {commit_ts}"):
        client._commit(tx._txn_id)
    client._abort(client.begin_transaction()._txn_id)


def test_a_message_beyond_the_limit_is_refused_and_one_below_it_can_be_read_again(client: Statehouse) -> None:
    with pytest.raises(TransactionError, match=r"RESOURCE_EXHAUSTED(?s:.*)4000000 are allowed"):
        write(client, "large", k={"text": "x" * 20_000_000})
    write(client, "large", k={"text": "x" * 3_999_000})
    assert client.get_state(agent_id="large", key="k").value == {"text": "x" * 3_999_000}


def test_an_oversized_value_is_a_transaction_error(client: Statehouse) -> None:
    with pytest.raises(TransactionError, match="more than 50000 values: use several records"):
        write(client, "many", k={"n": [None] * 900_000})
    tx = client.begin_transaction()
    for number in range(16):
        tx.write(agent_id="many", key=str(number), value={"text": "x" * 3_990_000})
    with pytest.raises(TransactionError, match="more than 64000000 bytes"):
        tx.write(agent_id="many", key="16", value={"text": "x" * 3_990_000})
    tx.abort()
    assert client.list_keys(agent_id="many") == []


def test_the_deepest_writable_value_is_readable_by_every_call(client: Statehouse) -> None:
    def nested(levels: int) -> dict[str, Any]:
        return {"d": nested(levels - 1)} if levels else {}

    def deepest() -> int:
        for levels in range(20, 40):
            try:
                write(client, "deep", k=nested(levels))
            except TransactionError as error:
                assert "nested too deeply" in str(error)  # noqa: PT017
                return levels - 1
        raise AssertionError("no limit was met")

    assert deepest() >= 30
    assert client.get_state(agent_id="deep", key="k").exists
    assert len(client.scan_prefix(agent_id="deep", prefix="")) == 1
    assert len(list(client.replay(agent_id="deep"))) == deepest() - 19


def test_a_value_that_is_not_json_is_rejected(client: Statehouse) -> None:
    with pytest.raises(TransactionError, match="not a finite number"):
        write(client, "nan", k={"n": float("nan")})


def test_commits_survive_a_kill_and_the_client_reconnects(tmp_path: Path) -> None:
    with daemon(tmp_path) as first:
        address = first.address()
        client = Statehouse(url=address)
        write(client, "a", k={"n": 1})
        open_one = client.begin_transaction()
        open_one.write(agent_id="a", key="k", value={"n": 2})
        first.end(9)
        with pytest.raises((StatehouseError, PublicConnectionError)):
            client.get_state(agent_id="a", key="k")
        client.close()
    with daemon(tmp_path, STATEHOUSE_LISTEN_ADDR=address) as second, Statehouse(url=second.address()) as client:
        assert client.get_state(agent_id="a", key="k").value == {"n": 1}
        with pytest.raises(TransactionError, match="the daemon was restarted"):
            client._commit(open_one._txn_id)


@pytest.mark.smoke
def test_the_manual_s_commit_once_finds_out_whether_a_commit_was_applied(tmp_path: Path) -> None:
    with daemon(tmp_path) as first, Statehouse(url=first.address()) as client:
        applied, lost = client.begin_transaction(), client.begin_transaction()
        applied.write(agent_id="a", key="k", value={})
        client._commit(applied._txn_id)  # as if the response had been lost
        first.end(9)
        with pytest.raises(TransactionError, match=r"StatusCode\.UNAVAILABLE"):
            applied.commit()
        with daemon(tmp_path, STATEHOUSE_LISTEN_ADDR=first.address()):
            assert load_commit_once()(applied) == 1
            with pytest.raises(TransactionError, match="not known"):
                load_commit_once()(lost)


def test_commit_once_does_not_take_a_forgotten_commit_for_a_rejected_one(tmp_path: Path) -> None:
    with daemon(tmp_path) as first, Statehouse(url=first.address()) as client:
        applied = client.begin_transaction()
        applied.write(agent_id="a", key="k", value={})
        client._commit(applied._txn_id)  # as if the response had been lost
        first.end()
        log = EventLog(tmp_path)
        log.open(1)
        log.append([Transaction(number, f"other-{number}", ()) for number in range(2, 2 * REMEMBERED)])
        log.close()
        with daemon(tmp_path, STATEHOUSE_LISTEN_ADDR=first.address()), pytest.raises(LookupError, match="forgotten"):
            load_commit_once()(applied)
