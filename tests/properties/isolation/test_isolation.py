"""The `Isolation` property: verdicts, explanations, unknown outcomes, and malformed, ambiguous or long histories."""

import random
from typing import Any

import pytest
from isolation_oracle import transaction

from killpoint.properties import Isolation, SpecificationError, Status, verdict_of
from killpoint.properties.history import Complete, History, HistoryError, Invoke, Operation, Outcome
from killpoint.properties.isolation import analyse

WRITE_SKEW = [
    transaction(0, (("append", "x", 1), ("r", "y", ())), (0, 3), "a"),
    transaction(1, (("append", "y", 1), ("r", "x", ())), (1, 2), "b"),
]


def test_a_history_without_anomalies_is_valid() -> None:
    history = [transaction(0, (("append", "x", 1),), (0, 1)), transaction(1, (("r", "x", (1,)),), (2, 3))]
    verdict = Isolation().judge(history)
    assert (verdict.status, verdict.name) == (Status.VALID, "Isolation(strict-serializable, list-append)")
    assert verdict.reason == "nothing that strict-serializable forbids was read"
    assert Isolation().judge([]).reason == "there are no transactions to judge"


def test_evidence_explains_the_cycle_and_lists_the_remaining_levels() -> None:
    verdict = Isolation("serializable").judge(WRITE_SKEW)
    assert verdict.signature == ("Isolation(serializable, list-append)", "G2-item")
    assert verdict.evidence is not None
    assert verdict.evidence.lines == (
        "T0 (a, event 0): append 1 to x, read y = [] -> ok",
        "T1 (b, event 1): append 1 to y, read x = [] -> ok",
        "rw  T0 read y = [], so T0 came before T1, which appended 1",
        "rw  T1 read x = [], so T1 came before T0, which appended 1",
        "So the order would be T0, T1 and then T0 again, which is impossible.",
        "Ruled out: repeatable-read, and every stronger level.",
        "Still standing: strong-snapshot-isolation.",
    )
    assert verdict.evidence.operations == (0, 1)


def test_a_valid_verdict_mentions_allowed_anomalies() -> None:
    verdict = Isolation("snapshot-isolation").judge(WRITE_SKEW)
    assert verdict.status is Status.VALID
    assert verdict.reason == "nothing that snapshot-isolation forbids was read; found G2-item, which this level allows"


def test_every_kind_of_edge_is_explained() -> None:
    history = [
        transaction(0, (("append", "x", 2),), (0, 1), "a"),
        transaction(1, (("append", "x", 1),), (2, 3), "a"),
        transaction(2, (("r", "x", (1, 2)),), (0, 9), "b"),
    ]
    verdict = Isolation().judge(history)
    assert verdict.evidence is not None
    told = " ".join(verdict.evidence.lines)
    assert verdict.evidence.kind == "G0-process"
    assert "ww       T1 appended 1 to x before T0 appended 2: T2 (event 0) read x = [1 2]" in told
    assert "process  T0 ran before T1 in a" in told
    stale = [transaction(0, (("w", "x", 1),), (0, 1)), transaction(1, (("r", "x", None),), (2, 3))]
    evidence = Isolation(workload="rw-register").judge(stale).evidence
    assert evidence is not None
    assert evidence.lines[2:4] == (
        "rw        T1 read x = None, so T1 came before T0, which wrote 1",
        "realtime  T0 ended (0.100 s) before T1 began (0.200 s)",
    )


def test_an_unknown_outcome_counts_once_it_was_seen() -> None:
    """A transaction of unknown outcome counts as committed only if one of its writes was read."""
    crashed = transaction(0, (("append", "x", 1), ("append", "y", 1)), (0, None))
    blind = transaction(1, (("r", "y", ()),), (5, 6))
    assert Isolation().judge([crashed, blind]).status is Status.VALID
    seen = transaction(2, (("r", "x", (1,)),), (2, 3))
    verdict = Isolation().judge([crashed, seen, blind])
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "G-single-realtime"
    told = transaction(3, (("w", "x", 1), ("w", "y", 1)), (0, None))
    after = [transaction(4, (("r", "x", 1),), (2, 3)), transaction(5, (("r", "y", None),), (4, 5))]
    assert Isolation(workload="rw-register").judge([told, after[1]]).status is Status.VALID
    assert Isolation(workload="rw-register").judge([told, *after]).status is Status.INVALID


# -- as a monitor -------------------------------------------------------------------------------------


def events(operations: list[Operation]) -> list[Any]:
    rows: list[Any] = []
    for one in operations:
        rows.append(Invoke(one.invoked, one.invoked_at, one.process, one.id, "txn", one.argument))
        if one.completed is not None:
            rows.append(Complete(one.completed, one.completed_at or 0, one.process, one.id, one.outcome, one.result))
    return sorted(rows, key=lambda event: event.index)


def test_the_monitor_agrees_with_the_batch_check() -> None:
    history = History(events(WRITE_SKEW))
    assert verdict_of(Isolation(), history) == Isolation().judge(history.operations)


def test_a_violation_stops_a_long_run_early() -> None:
    quiet = [transaction(10 + n, (("append", "z", n),), (10 + 2 * n, 11 + 2 * n)) for n in range(100)]
    monitor = Isolation().start()
    fed = 0
    for event in events([*WRITE_SKEW, *quiet]):
        fed += 1
        verdict = monitor.feed(event)
        if verdict is not None:
            break
    assert verdict is not None
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "G2-item"
    assert fed < 60


def test_a_value_written_later_does_not_stop_the_run() -> None:
    """Reading a value that is written later can be serializable, but it violates real time."""
    early = [transaction(n, (("r", "x", (1,)),) if n == 0 else (("append", "z", n),), (2 * n, 2 * n + 1)) for n in range(40)]
    history = [*early, transaction(90, (("append", "x", 1),), (200, 201))]
    assert verdict_of(Isolation("serializable"), events(history)).status is Status.VALID
    verdict = verdict_of(Isolation(), events(history))
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "G1c-realtime"


def test_other_operations_can_be_left_out() -> None:
    mixed = [*events(WRITE_SKEW), Invoke(10, 1, "c", 9, "ping"), Complete(11, 1.1, "c", 9, Outcome.OK)]
    with pytest.raises(
        SpecificationError, match=r'no operation .ping.; it has txn: rename your operation, let the property judge.*\{"txn"\}'
    ):
        verdict_of(Isolation(), mixed)
    assert verdict_of(Isolation(functions=frozenset({"txn"})), mixed).status is Status.INVALID


# -- ambiguous and malformed histories ----------------------------------------------------------------


def what_was_read(workload: str, *values: int) -> Any:
    return values if workload == "list-append" else values[-1]


@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_repeated_values_that_were_read_are_unknown(workload: str) -> None:
    write = "append" if workload == "list-append" else "w"
    read = transaction(2, (("r", "x", what_was_read(workload, 1)),), (5, 25))
    twice = [transaction(n, ((write, "x", 1),), (n, 10 + n)) for n in range(2)]
    verdict = Isolation(workload=workload).judge([*twice, read])
    assert verdict.status is Status.UNKNOWN
    assert verdict.reason == (
        "1 is not a unique value of x: a read of it does not identify the writer (written by T0 (p0, event 0) and T1 (p1, event 1))"
    )
    alone = Isolation(workload=workload).judge([transaction(0, ((write, "x", 1), (write, "x", 1)), (0, 1)), read])
    assert (alone.status, alone.reason.endswith("(written by T0 (p0, event 0))")) == (Status.UNKNOWN, True)
    assert Isolation(workload=workload).judge(twice).status is Status.VALID, "an unread value is not ambiguous"


@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_repeated_values_cause_no_false_violation(workload: str) -> None:
    """Equal unread versions are distinct, and reading an own write that is later repeated is not a future read."""
    write = "append" if workload == "list-append" else "w"
    twice = ((write, "x", 1), ("r", "x", what_was_read(workload, 1)), (write, "x", 1))
    assert Isolation("read-uncommitted", workload).judge([transaction(0, twice, (0, 1))]).status is Status.UNKNOWN
    unread = [
        transaction(0, (("r", "y", what_was_read(workload, 2)), (write, "y", 1)), (1, 6), "p0"),
        transaction(1, ((write, "z", 1),), (2, 3), "p1"),
        transaction(2, ((write, "y", 2), ("r", "y", what_was_read(workload, 2))), (4, 5), "p1"),
        transaction(3, ((write, "y", 1),), (0, 30), "p2"),
    ]
    assert Isolation(workload=workload).judge(unread).status is Status.VALID
    missed = [transaction(0, ((write, "x", 1),), (0, 1)), transaction(1, (("r", "x", None), (write, "x", 1)), (2, 3))]
    assert Isolation(workload=workload).judge(missed).status is Status.INVALID, "it read nothing after something had been written"


@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_a_repeated_value_does_not_hide_what_other_keys_show(workload: str) -> None:
    write = "append" if workload == "list-append" else "w"
    one = what_was_read(workload, 1)
    repeated = [transaction(n, ((write, "z", 1),), (n, 10 + n)) for n in range(2)]
    circle = [
        transaction(2, ((write, "x", 1), ("r", "y", one), ("r", "z", one)), (2, 20)),
        transaction(3, ((write, "y", 1), ("r", "x", one)), (3, 21)),
    ]
    verdict = Isolation("read-committed", workload).judge([*repeated, *circle])
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "G1c"
    lenient = Isolation("read-uncommitted", workload).judge([*repeated, *circle])
    assert (lenient.status, "not a unique value of z" in lenient.reason) == (Status.UNKNOWN, True)


def test_writing_the_initial_value_is_unknown() -> None:
    history = [transaction(0, (("w", "x", None),), (0, 1)), transaction(1, (("r", "x", None),), (2, 3))]
    verdict = Isolation(workload="rw-register").judge(history)
    assert verdict.status is Status.UNKNOWN
    assert "the initial value was written to x as well" in verdict.reason


def test_reads_may_omit_the_value_placeholder() -> None:
    """Some of Elle's own tests invoke reads as `[:r :x]`."""
    history = [raw((("r", "x"), ("append", "x", 1)), (("r", "x", ()), ("append", "x", 1)))]
    assert Isolation().judge(history).status is Status.VALID
    with pytest.raises(SpecificationError, match="a micro-operation is a triple"):
        Isolation().judge([raw((("r", "x"), ("append", "x")), (("r", "x", ()), ("append", "x", 1)))])


def test_unknown_levels_and_workloads_are_rejected() -> None:
    with pytest.raises(SpecificationError, match="unknown isolation level 'high': choose one of strict-serializable, "):
        Isolation("high")
    with pytest.raises(SpecificationError, match="unknown workload 'queue': choose list-append or rw-register"):
        Isolation(workload="queue")
    with pytest.raises(SpecificationError, match="unknown workload 'queue'"):
        analyse([], "queue")
    with pytest.raises(SpecificationError, match="apply only to rw-register"):
        Isolation(sequential_keys=True)


def raw(argument: Any, result: Any, outcome: Outcome = Outcome.OK, function: str = "txn") -> Operation:
    return Operation(7, "c", function, argument, outcome, result, None, 0, 1, 0.0, 0.1)


READ = ("r", "x", None)

MALFORMED = [
    (raw(5, 5), "a tuple of micro-operations (f, key, value), not 5"),
    (raw(None, None), "a tuple of micro-operations (f, key, value), not None"),
    (raw(("r",), ("r",)), "a triple (f, key, value), not 'r'"),
    (raw((("r", "x"),), (("r", "x"),)), "a triple (f, key, value), not ('r', 'x')"),
    (raw((("cas", "x", 1),), (("cas", "x", 1),)), "unknown micro-operation 'cas': use append or r"),
    (raw((READ,), None), "its result must be its micro-operations with what they read, not None"),
    (raw((READ,), 3), "its result must be its micro-operations with what they read, not 3"),
    (raw((READ,), ()), "its result has 0 micro-operations and its argument 1"),
    (raw((READ,), (("r", "y", ()),)), "its argument has ('r', 'x', None) where its result has ('r', 'y', ())"),
    (raw((("append", "x", 1),), (("append", "x", 2),)), "its argument has ('append', 'x', 1) where its result has ('append', 'x', 2)"),
    (raw((READ,), (("r", "x", 4),)), "('r', 'x', 4) must have read a tuple, or None for an empty list"),
    (raw((READ,), (("r", "x", ([],)),)), "mutable key or value"),
    (raw((("append", "x", []),), (("append", "x", []),)), "mutable key or value"),
    (raw((("append", [], 1),), None, Outcome.INFO), "mutable key or value"),
    (raw((("w", "x", 1),), None, Outcome.FAIL), "unknown micro-operation 'w'"),
    (raw(7, None, Outcome.FAIL), "a tuple of micro-operations"),
]


@pytest.mark.parametrize(("operation", "expected"), MALFORMED)
def test_malformed_transactions_get_a_clear_error(operation: Operation, expected: str) -> None:
    with pytest.raises(SpecificationError) as caught:
        Isolation().judge([operation])
    assert str(caught.value).startswith("list-append: operation 7 of process c: ")
    assert expected in str(caught.value)


def test_writes_alone_need_no_result() -> None:
    history = [raw((("append", "x", 1),), None), transaction(1, (("r", "x", (1,)),), (2, 3))]
    assert Isolation().judge(history).status is Status.VALID


@pytest.mark.medium
def test_arbitrary_input_is_checked_or_rejected() -> None:
    """Each of 10,000 arbitrary transactions gives a verdict or a `HistoryError` that names the operation."""
    source = random.Random("isolation")
    atoms: list[Any] = [None, 1, 2, True, 1.0, "x", "r", "append", "w", (), (1,), (1, 2), [], {}, float("nan"), b"x"]

    def anything(depth: int) -> Any:
        choice = source.random()
        if depth == 0 or choice < 0.2:
            return source.choice(atoms)
        if choice < 0.6:
            return (source.choice(["r", "append", "w", "r", "append", 3]), source.choice(["x", "y", [], 1]), source.choice(atoms))
        return tuple(anything(depth - 1) for _ in range(source.randrange(4)))

    outcomes = {"judged": 0, "refused": 0}
    for _ in range(5_000):
        history = []
        for number in range(source.randrange(1, 4)):
            asked = tuple(anything(1) for _ in range(source.randrange(4))) if source.random() < 0.9 else anything(2)
            told = asked if source.random() < 0.7 else anything(2)
            outcome = source.choice([Outcome.OK, Outcome.OK, Outcome.FAIL, Outcome.INFO])
            completed = None if outcome is Outcome.INFO else 10 + number
            history.append(Operation(number, f"c{number}", "txn", asked, outcome, told, None, number, completed, 0.0, 1.0))
        for workload in ("list-append", "rw-register"):
            refusal = ""
            try:
                Isolation(workload=workload).judge(history)
            except HistoryError as error:
                refusal = str(error)
            assert not refusal or ": operation " in refusal
            outcomes["refused" if refusal else "judged"] += 1
    assert min(outcomes.values()) > 500, outcomes


# -- long histories -----------------------------------------------------------------------------------


def long_history(size: int, workload: str, lag: int) -> list[Operation]:
    """Generate twenty concurrent transactions at a time, whose reads are up to `lag` transactions stale."""
    source = random.Random(size)
    state: dict[int, list[int]] = {}
    past: list[tuple[int, int]] = []
    operations = []
    for number in range(size):
        key, other = source.randrange(8) + 8 * (number // 500), source.randrange(8) + 8 * (number // 500)
        hidden = sum(1 for _when, where in past[-source.randrange(lag + 1) :] if where == other) if lag else 0
        seen = state.get(other, [])[: max(0, len(state.get(other, [])) - hidden)]
        state.setdefault(key, []).append(number)
        past.append((number, key))
        read = tuple(seen) if workload == "list-append" else (seen[-1] if seen else None)
        write = "append" if workload == "list-append" else "w"
        operations.append(transaction(number, (("r", other, read), (write, key, number)), (2 * number, 2 * number + 41), f"p{number % 21}"))
    return operations


@pytest.mark.medium
@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_long_histories_are_decided(workload: str) -> None:
    assert Isolation(workload=workload).judge(long_history(20_000, workload, 0)).status is Status.VALID


@pytest.mark.slow
def test_long_histories_full_of_anomalies_are_decided() -> None:
    analysis = analyse(long_history(20_000, "list-append", 60))
    assert "strict-serializable" in analysis.ruled_out
    assert analyse(long_history(3_000, "rw-register", 60), "rw-register").anomalies


@pytest.mark.parametrize(("size", "is_abbreviated"), [(20, False), (21, True)])
def test_a_cycle_of_twenty_transactions_is_the_longest_that_is_shown_whole(size: int, is_abbreviated: bool) -> None:
    ring = [(("r", n, ()), ("append", (n + 1) % size, 1)) for n in range(size)]
    verdict = Isolation().judge([transaction(n, told, (n, 5000 + n)) for n, told in enumerate(ring)])
    assert verdict.evidence is not None
    assert ("and so on" in " ".join(verdict.evidence.lines)) is is_abbreviated


@pytest.mark.slow
def test_a_long_cycle_is_abbreviated() -> None:
    """A thousand transactions, each of which misses what the next appends."""
    size = 1000
    ring = [(("r", n, ()), ("append", (n + 1) % size, 1)) for n in range(size)]
    verdict = Isolation().judge([transaction(n, told, (n, 5000 + n)) for n, told in enumerate(ring)])
    assert verdict.evidence is not None
    assert len(verdict.evidence.operations) == size
    assert len(verdict.evidence.lines) < 50
    assert "and so on, through 980 transactions more, back to T" in " ".join(verdict.evidence.lines)


@pytest.mark.slow
def test_thousands_of_lost_updates_are_decided() -> None:
    history = [transaction(n, (("r", "x", ()), ("append", "x", n)), (n, 50_000 + n)) for n in range(5_000)]
    analysis = analyse(history)
    assert dict(analysis.counts) == {"lost-update": 4_999, "G2-item": 1}
    assert [len(anomaly.steps) for anomaly in analysis.anomalies if anomaly.kind == "G2-item"] == [2]
