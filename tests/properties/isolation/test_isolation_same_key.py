"""Transactions that access a key several times: own appends, repeated reads and future reads."""

import pytest
from isolation_oracle import transaction
from test_isolation_anomalies import one_after_another, parts

from killpoint.properties.consistency import SessionGuarantee
from killpoint.properties.isolation import Isolation
from killpoint.properties.verdict import Status

COMMITTED = ("read-committed", "monotonic-atomic-view", "read-atomic", "causal-consistency", "snapshot-isolation", "strict-serializable")
ATOMIC = COMMITTED[1:]

BROKEN = {
    "another's append between its own": (("a:ax3", "b:ax1 ax2 rx132"), (*COMMITTED, "read-uncommitted")),
    "its own appends out of order": (("a:ax1 ax2 rx21",), COMMITTED),
    "appends of one transaction out of order": (("a:ax1 ax2 ax3", "b:rx213"), COMMITTED),
    "the second append without the first": (("a:ax1 ax2", "b:rx2"), COMMITTED),
    "seen, and then not, though x was read before": (("a:ax1 ay1", "b:rx ry1 rx"), ATOMIC),
    "what was read is gone after an append": (("a:ax1", "b:rx1 ax2 rx2"), ATOMIC),
}


@pytest.mark.parametrize("what", BROKEN)
def test_list_reads_within_a_transaction_are_checked(what: str) -> None:
    texts, levels = BROKEN[what]
    history = one_after_another("list-append", *texts)
    for level in (*COMMITTED, "read-uncommitted"):
        assert Isolation(level).judge(history).status is (Status.INVALID if level in levels else Status.VALID), level


@pytest.mark.parametrize("again", ["", "rx1 "])
def test_reading_each_others_appends_is_always_a_cycle(again: str) -> None:
    texts = (f"ax1 {again}rx21", "ax2 rx12")
    history = [transaction(number, parts("list-append", text), (number, 10 + number)) for number, text in enumerate(texts)]
    assert Isolation("read-committed").judge(history).status is Status.INVALID


GUARANTEES = {
    "a value that is a tuple is no list": ("rw-register", [("a", [("w", "x", (1,)), ("r", "x", (1,))])], ()),
    "a tuple read too early": ("rw-register", [("a", [("r", "x", (1,))]), ("b", [("w", "x", (1,))])], ("read-your-writes", "causal")),
    "its own first append is missing": (
        "list-append",
        [("a", [("append", "x", 1), ("append", "x", 2), ("r", "x", (2,))])],
        ("read-your-writes", "monotonic-writes", "causal"),
    ),
    "nil that somebody appends later": ("list-append", [("a", [("r", "x", ())]), ("b", [("append", "x", None)])], ()),
    "nil that it had appended": ("list-append", [("a", [("append", "x", None)]), ("a", [("r", "x", ())])], ("read-your-writes", "causal")),
    "what it only appends afterwards": (
        "list-append",
        [("a", [("r", "x", (2,)), ("append", "x", 1), ("append", "x", 2)])],
        ("read-your-writes", "monotonic-reads", "causal"),
    ),
}


@pytest.mark.parametrize("what", GUARANTEES)
def test_session_guarantees_cover_micro_operations(what: str) -> None:
    workload, rows, broken = GUARANTEES[what]
    history = [transaction(number, tuple(told), (10 * number, 10 * number + 5), process) for number, (process, told) in enumerate(rows)]
    for guarantee in ("read-your-writes", "monotonic-reads", "monotonic-writes", "causal"):
        status = SessionGuarantee(guarantee, workload=workload).judge(history).status
        assert status is Status.INVALID or guarantee not in broken, guarantee
        assert status is Status.VALID or broken, guarantee


def test_g0_needs_committed_transactions() -> None:
    """If dirty reads are allowed, a transaction whose writes were read may still have aborted."""
    first, *others = (parts("list-append", text) for text in ("ax1 ay1", "ax2 ay2", "rx12 ry21"))
    later = [transaction(1 + number, told, (1 + number, 10 + number)) for number, told in enumerate(others)]
    for end, allowed in ((None, Status.VALID), (20, Status.INVALID)):
        history = [transaction(0, first, (0, end)), *later]
        statuses = [Isolation(level).judge(history).status for level in ("read-uncommitted", "read-committed")]
        assert statuses == [allowed, Status.INVALID]
