"""Histories written in Python may use strings for outcomes and integers for processes.  Other types give a clear error."""

from pathlib import Path

import pytest
from histories import operation

from killpoint import Recorder, check
from killpoint.properties import (
    Complete,
    Counter,
    Event,
    GrowSet,
    History,
    HistoryError,
    Invoke,
    Linearizable,
    Outcome,
    Register,
    Specification,
    Status,
    Value,
    verdict_of,
)
from killpoint.properties.history import render
from killpoint.properties.writers import write_as


def events_by_hand(process: object = "c1", outcome: object = Outcome.OK) -> list[Event]:
    """Return a write of 1 and a read of the unwritten value 2."""
    return [
        Invoke(0, 0.0, process, 0, "write", 1),  # type: ignore[arg-type]  # deliberately loose types
        Complete(1, 0.1, process, 0, outcome),  # type: ignore[arg-type]
        Invoke(2, 0.2, process, 1, "read"),  # type: ignore[arg-type]
        Complete(3, 0.3, process, 1, outcome, 2),  # type: ignore[arg-type]
    ]


def history(process: object = "c1", outcome: object = Outcome.OK) -> History:
    return History(events_by_hand(process, outcome))


def test_an_outcome_may_be_a_string() -> None:
    assert history(outcome="ok") == history()
    assert history(outcome="ok").operations == history().operations
    for events in (history(outcome="ok"), events_by_hand(outcome="ok")):
        assert verdict_of(Linearizable(Register()), events).status is Status.INVALID
    unknown = History([Invoke(0, 0.0, "c1", 0, "write", 1), Complete(1, 0.1, "c1", 0, "info")])  # type: ignore[arg-type]
    assert unknown.operations[0].pending
    assert unknown.operations[0].completed is None


@pytest.mark.parametrize("outcome", ["okay", "OK", None, True, ["ok"]])
def test_an_unrecognized_outcome_is_rejected(outcome: object) -> None:
    with pytest.raises(HistoryError, match=r"event 1 has the outcome .*: an outcome is one of ok, fail, info"):
        history(outcome=outcome)


def test_a_process_may_be_a_number() -> None:
    assert history(process=0) == history(process="0")
    assert history(process=0).operations[0].who == "process 0"


@pytest.mark.parametrize("process", [None, 1.5, True, ("c", 1)])
def test_a_process_that_is_neither_text_nor_number_is_refused(process: object) -> None:
    with pytest.raises(HistoryError, match=r"the process of event 0 is .*: it must be a string, such as 'c1', or an integer"):
        history(process=process)


HUGE = 10**5000
"""An integer too large for Python to convert to decimal."""


def test_integers_of_thousands_of_digits_are_judged() -> None:
    def judged(specification: Specification, function: str, argument: Value, result: Value) -> Status:
        history = [operation(0, function, argument, None, (0, 1)), operation(1, "read", None, result, (2, 3))]
        return Linearizable(specification).judge(history).status

    assert judged(Register(), "write", 1, HUGE) is Status.INVALID
    assert judged(Counter(), "add", HUGE, 1) is Status.INVALID
    assert judged(GrowSet(), "add", HUGE, ()) is Status.INVALID
    assert judged(GrowSet(), "add", 1, frozenset({HUGE, 1})) is Status.INVALID
    assert judged(GrowSet(), "add", HUGE, frozenset({HUGE})) is Status.VALID


def test_long_integers_are_shortened_but_stay_distinct() -> None:
    assert render((HUGE, -HUGE - 1)) == (
        "(0x31e20801036510f3c591fde536...0000000000000000000000000000, -0x31e20801036510f3c591fde53...0000000000000000000000000001)"
    )
    assert render(10**300) == str(10**300)


def sequential(*rows: tuple[str, Value, Value]) -> History:
    """Build a sequential history from (function, argument, result) rows, with a new client for each."""
    events: list[Invoke | Complete] = []
    for at, (function, argument, result) in enumerate(rows):
        events.append(Invoke(2 * at, at, f"p{at}", at, function, argument))
        events.append(Complete(2 * at + 1, at + 0.5, f"p{at}", at, Outcome.OK, result))
    return History(events)


@pytest.mark.parametrize("client", [0, 1, 7])
def test_a_rejected_acquire_does_not_take_the_lock(client: int) -> None:
    """False equals 0, which is also a valid client name."""
    history = sequential(("acquire", 9, True), ("acquire", client, False))
    for model in ("mutex", "owned-mutex", "reentrant-mutex"):
        assert check(history, model).status is Status.VALID


@pytest.mark.parametrize("element", [0, 1, 2])
def test_a_boolean_set_result_is_not_mistaken_for_an_echo(element: int, tmp_path: Path) -> None:
    """True equals 1, but is not an echo of the element 1, with or without a key, or in a file."""
    twice = sequential(("add", element, True), ("add", element, True))
    for history in (twice, sequential(("add", ("k", element), ("k", True)), ("add", ("k", element), ("k", True)))):
        assert check(history, "set").status is Status.INVALID
        write_as(history, tmp_path / "h.edn", "edn")
        assert check(tmp_path / "h.edn", "set").status is Status.INVALID
    assert check(sequential(("add", True, 1), ("add", 1, 1)), "set").status is Status.VALID


@pytest.mark.parametrize("consistency", ["linearizable", "sequential", "regular", "strong-regular", "safe", "k-atomic=1"])
def test_a_nil_that_was_put_is_read_as_such(consistency: str) -> None:
    assert check(sequential(("put", ("x", None), None), ("get", "x", None)), "kv", consistency=consistency).status is Status.VALID


def test_a_history_is_checked_as_it_was_recorded_and_against_a_specification() -> None:
    log = Recorder()
    with log.call("a", "write", 1):
        pass
    with log.call("a", "read") as attempt:
        attempt.result = 1
    assert check(log, Register()).status is Status.VALID
    assert check(log, "register").status is Status.VALID
    with pytest.raises(TypeError, match=r"a history is a History, a Recorder or the path of a file, and not a list"):
        check([], "register")  # type: ignore[arg-type]


WRITE: tuple[str, Value, Value] = ("write", 2, None)


@pytest.mark.parametrize("before", [[WRITE], [WRITE, WRITE], [("write", 1, None), ("cas", (1, 2), True)]])
def test_an_unwritten_value_is_explained_with_the_current_one(before: list[tuple[str, Value, Value]]) -> None:
    verdict = check(sequential(*before, ("read", None, 10)), "cas-register")
    assert verdict.evidence is not None
    assert "the register holds 2, not 10" in "\n".join(verdict.evidence.lines)


def test_the_evidence_for_keyed_queues_shows_the_keys() -> None:
    rows: list[tuple[str, Value, Value]] = [("enqueue", 0, None), ("enqueue", 0, None), *[("dequeue", None, 0)] * 3]
    verdict = check(sequential(*((function, ("k", argument), ("k", result)) for function, argument, result in rows)), "fifo-queue")
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert "dequeue('k', None)" in "\n".join(verdict.evidence.lines)


@pytest.mark.parametrize("guarantee", ["read-your-writes", "monotonic-reads", "causal"])
def test_no_session_reads_a_future_write(guarantee: str) -> None:
    store = sequential(("get", "x", 1), ("put", ("x", 1), None))
    transactions = sequential(("txn", (("r", "x", None),), (("r", "x", 1),)), ("txn", (("w", "x", 1),), (("w", "x", 1),)))
    for history, model in ((store, "kv"), (transactions, "rw-register")):
        assert check(history, model, consistency=guarantee).status is Status.INVALID


def test_equal_messages_are_distinguished_by_offset() -> None:
    asked, got = (("send", "a", 1), ("poll",)), (("send", "a", (1, 1)), ("poll", (("a", ((0, 1),)),)))
    history = sequential(("send", ("a", 1), 0), ("txn", asked, got))
    assert check(history, "kafka", options={"final-polls": False}).status is Status.VALID
    own = sequential(("txn", asked, (("send", "a", (0, 1)), ("poll", (("a", ((0, 1),)),)))))
    assert check(own, "kafka", options={"final-polls": False}).status is Status.INVALID
