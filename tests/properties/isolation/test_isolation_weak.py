"""Monotonic atomic view, read atomicity and causality against every commit order, and one planted violation of each."""

import random
import time
from collections import Counter
from typing import Any

import pytest
from effort import effort
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from isolation_oracle import DATABASES, random_history, transaction
from test_isolation_anomalies import parts
from weak_oracle import LEVELS, holds, scrambled

from killpoint.properties.history import Operation
from killpoint.properties.isolation import Isolation, analyse
from killpoint.properties.isolation.levels import ruled_out
from killpoint.properties.isolation.list_append import ListAppendHistory
from killpoint.properties.isolation.subhistory import Subhistory
from killpoint.properties.isolation.weak import CommitIndex, weak_anomaly
from killpoint.properties.verdict import Status

HISTORIES = effort(1_000, 40_000)
EACH = settings(max_examples=HISTORIES // 4, derandomize=True, deadline=None, database=None, suppress_health_check=[*HealthCheck])

WORKLOADS = ("rw-register", "list-append")


def told(operations: list[Operation]) -> str:
    return "\n".join(f"{one.invoked}-{one.completed} {one.describe()}" for one in operations)


@pytest.mark.smoke("rw-register-False")
@pytest.mark.slow
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("workload", WORKLOADS)
def test_weak_levels_agree_with_every_commit_order(workload: str, crashes: bool) -> None:
    tally: Counter[str] = Counter()

    @EACH
    @given(st.integers(0, 1 << 32))
    def agree(seed: int) -> None:
        history = scrambled(random.Random(seed), workload, pending=0.3 if crashes else 0.0)
        analysis = analyse(history, workload)
        for level in LEVELS:
            expected = holds(level, history)
            out = level in analysis.ruled_out
            assert out is not expected, f"{level} {expected}, {[a.lines for a in analysis.anomalies]}\n{told(history)}"
            tally[f"{level} {expected}"] += 1
        tally.update(anomaly.kind for anomaly in analysis.anomalies)

    agree()
    for level in LEVELS:
        assert min(tally[f"{level} True"], tally[f"{level} False"]) > HISTORIES // 80, tally


@pytest.mark.medium
def test_the_subhistory_on_cycles_has_the_same_verdict() -> None:
    tally: Counter[str] = Counter()
    for seed in range(HISTORIES // 2):
        source = random.Random(seed)
        history = ListAppendHistory(random_history(source, "list-append", source.choice(DATABASES), source.randrange(4, 40), keys="xyz"))
        if history.has_complete_version_order:
            suspects = history.dependencies.find_possible_cycle_nodes([operation.process for operation in history.operations])
            few = Subhistory(history, (node for node in suspects if node < history.dependencies.transactions))
            whole, part = weak_anomaly(CommitIndex(history)), weak_anomaly(CommitIndex(few))
            assert (whole and whole.kind) == (part and part.kind), told(history.operations)
            tally[whole.kind if whole else "none"] += 1
            tally["smaller"] += len(few.operations) < len(history.operations)
    assert min(tally["none"], tally["fractured-read"], tally["smaller"]) > 50, tally


def sessions(workload: str, *texts: str) -> list[Operation]:
    """Build sequential transactions, each written as `process:micro-operations`."""
    found = []
    for number, text in enumerate(texts):
        process, _, rest = text.partition(":")
        found.append(transaction(number, parts(workload, rest), (10 * number, 10 * number + 5), process))
    return found


PLANTED = {
    # b reads from the first transaction, and then misses the other half of it, which is newer since its process wrote it later.
    "OTV": ("a:wx1 wy1", "b:ry1 rx2", "c:rx1 wx2 wy2", "d:ry2 rx1"),
    "OTV-process": ("a:wx1", "a:wx2 wy2", "b:ry2 rx1"),
    "fractured-read": ("a:wx1", "a:wx2 wy2", "b:rx1 ry2"),
    "causality-violation": ("a:wx1", "a:wx2", "a:wy1", "b:ry1 wz1", "c:rz1 rx1"),
}


@pytest.mark.parametrize("kind", PLANTED)
def test_every_weak_anomaly_is_found_and_explained(kind: str) -> None:
    history = sessions("rw-register", *PLANTED[kind])
    place = [*PLANTED].index(kind)
    for number, level in enumerate(LEVELS):
        verdict = Isolation(level, "rw-register").judge(history)
        assert verdict.status is (Status.INVALID if number >= place else Status.VALID), level
        if verdict.evidence is not None:
            assert verdict.evidence.kind == kind
            assert verdict.evidence.lines[-1].startswith("Still standing")
            assert all(f"T{number}" in "\n".join(verdict.evidence.lines) for number in verdict.evidence.operations)


def test_the_explanation_of_a_causality_violation() -> None:
    verdict = Isolation("causal-consistency", "rw-register").judge(sessions("rw-register", *PLANTED["causality-violation"]))
    assert verdict.evidence is not None
    assert verdict.evidence.lines == (
        "T0 (a, event 0): write 1 to x -> ok",
        "T1 (a, event 10): write 2 to x -> ok",
        "T4 (c, event 40): read z = 1, read x = 1 -> ok",
        "process  T0 ran before T1 in a",
        (
            "ww       T1 wrote x before T0 did: T4 read it as T0 left it, although T1 led to it (T1, T2 (event 20), T3 (event 30), T4: "
            "each read from the one before, or followed it in its process)"
        ),
        "So the order would be T0, T1 and then T0 again, which is impossible.",
        "Ruled out: causal-consistency, and every stronger level.",
        "Still standing: serializable, strong-read-committed, read-atomic.",
    )


def test_the_initial_value_precedes_all_writes() -> None:
    history = sessions("rw-register", "a:wx1", "a:wy1", "b:ry1 wz1", "c:rz1", "c:rx")
    verdict = Isolation("causal-consistency", "rw-register").judge(history)
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "causality-violation"
    assert "rw       T4 read x as it was in the beginning, so T4 came before T0, which wrote it" in verdict.evidence.lines
    assert Isolation("read-atomic", "rw-register").judge(history).status is Status.VALID


def test_an_unchanged_repeated_read_can_be_a_violation() -> None:
    """The transaction reads the old x twice.  In between, it reads y from a transaction that also wrote x."""
    history = [
        transaction(0, parts("rw-register", "rx ry1 rx"), (0, 9), "a"),
        transaction(1, parts("rw-register", "wx1 wy1"), (1, 8), "b"),
    ]
    verdict = Isolation("monotonic-atomic-view", "rw-register").judge(history)
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "OTV"
    early = [transaction(0, parts("rw-register", "rx rx ry1"), (0, 9), "a"), history[1]]
    assert Isolation("monotonic-atomic-view", "rw-register").judge(early).status is Status.VALID


def test_levels_without_sessions_ignore_session_order() -> None:
    """A session with stale reads is serializable, though not in session order."""
    history = sessions("list-append", "a:ax1", "a:rx")
    standing = analyse(history).standing
    assert "serializable" in standing
    for level in ("read-atomic", "causal-consistency", "parallel-snapshot-isolation"):
        assert Isolation(level).judge(history).status is Status.INVALID


def test_a_long_fork_is_causal_and_no_snapshot() -> None:
    """Two readers see two writes in opposite orders, which parallel snapshot isolation allows and snapshot isolation forbids."""
    history = sessions("list-append", "a:ax1", "b:ay1", "c:rx1 ry", "d:rx ry1")
    for level, status in (("parallel-snapshot-isolation", Status.VALID), ("snapshot-isolation", Status.INVALID)):
        assert Isolation(level).judge(history).status is status


def test_a_lost_update_is_causal() -> None:
    history = sessions("list-append", "a:rx ax1", "b:rx ax2", "c:rx12")
    assert Isolation("causal-consistency").judge(history).status is Status.VALID
    assert Isolation("parallel-snapshot-isolation").judge(history).status is Status.INVALID


def test_the_anomalies_imply_each_other_upwards() -> None:
    for kind, level in zip(PLANTED, LEVELS, strict=True):
        out = ruled_out([kind])
        assert level in out
        assert not set(out) & set(LEVELS[: LEVELS.index(level)])


@pytest.mark.parametrize("seen", ["1", "12"])
def test_a_list_read_sees_every_appender(seen: str) -> None:
    """The partly seen transaction's append may be the last element read or an earlier one."""
    history = sessions("list-append", "a:ax1 ay1", "b:ax2", f"c:rx{seen} ry")
    verdict = Isolation("monotonic-atomic-view").judge(history)
    assert verdict.evidence is not None
    assert any(f"x = [{' '.join(seen)}]" in line for line in verdict.evidence.lines), verdict.evidence.lines
    for level in LEVELS:
        assert Isolation(level).judge(history).status is Status.INVALID


def test_a_session_ends_where_an_outcome_is_unknown() -> None:
    """The client continues as a new process, so it may miss its earlier writes."""
    crashed = transaction(0, (("w", "x", 1),), (0, None), "a")
    seen = transaction(1, (("r", "x", 1),), (2, 3), "b")
    again = transaction(2, (("r", "x", None),), (4, 5), "a/2")
    assert Isolation("causal-consistency", "rw-register").judge([crashed, seen, again]).status is Status.VALID


@pytest.mark.slow
def test_many_transactions_of_many_sessions_take_no_longer_than_their_product() -> None:
    """5,000 transactions of 50 sessions take less than a second; a closure of all pairs would take minutes."""
    source = random.Random(1)
    state: dict[int, int] = {}
    history = []
    for number in range(5_000):
        told: list[tuple[str, int, Any]] = []
        for _ in range(3):
            key = source.randrange(40)
            if source.random() < 0.5 and all(part[:2] != ("w", key) for part in told):
                state[key] = number + 1
                told.append(("w", key, number + 1))
            else:
                told.append(("r", key, state.get(key)))
        history.append(transaction(number, tuple(told), (2 * number, 2 * number + 1), f"c{source.randrange(50)}"))
    # This transaction misses another session's earlier write, which is causal but not strictly serializable.
    history.append(transaction(5_000, (("w", 40, 1),), (10_000, 10_001), "c50"))
    history.append(transaction(5_001, (("r", 40, None),), (10_002, 10_003), "c51"))
    assert not analyse(history, "rw-register").serial
    began = time.process_time()
    assert Isolation("causal-consistency", "rw-register").judge(history).status is Status.VALID
    assert time.process_time() - began < 10
