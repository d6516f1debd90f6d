"""Which histories the specialized checkers decide, which they leave to the search, and how small their conflicts are."""

import random
from collections.abc import Sequence
from math import inf

import pytest
from histories import operation
from rows import Row, cas, pop, push, put, read, rows, take, write
from unambiguous import KINDS, Kind, history_of

from killpoint.properties import (
    CasRegister,
    Counter,
    FifoQueue,
    GrowSet,
    Linearizable,
    Operation,
    Outcome,
    PriorityQueue,
    Set,
    Specification,
    Stack,
    Status,
    Value,
)
from killpoint.properties.linearizability import specialized as monitors
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.linearizability.search import LinearizationSearch
from killpoint.properties.linearizability.specialized import conflict, method
from killpoint.properties.models.independent import Independent
from killpoint.properties.specification import Call, Refusal, State


def test_a_lost_element_is_explained_by_its_own_add_and_the_first_read_that_misses_it() -> None:
    """Others were added since then, and the later reads miss it too."""
    added = [("add", value, value, 10 * value, 10 * value + 1) for value in range(1, 6)]
    shown = [read((1, 2), 22, 23), read((1, 2, 3), 32, 33), read((1, 3, 4), 42, 43), read((1, 3, 4, 5), 52, 53), read((1, 3, 4, 5), 54, 55)]
    evidence = Linearizable(GrowSet()).judge(rows(*added, *shown)).evidence
    assert evidence is not None
    assert evidence.operations == (1, 6, 7), "the add, the last read that shows it, the first that does not"
    assert "2 is in the set, and the read does not show it; add(2) of p1 had returned before it began" in evidence.lines[-1]


# -- long histories -------------------------------------------------------------------------------------


def long_history(which: str, size: int) -> tuple[Kind, list[Operation]]:
    kind = KINDS[which]
    return kind, history_of(kind, random.Random(f"long {which}"), size, width=20, lies=0.0)


@pytest.mark.smoke("register")
@pytest.mark.slow
@pytest.mark.parametrize("which", [name for name in KINDS if name not in ("set", "growing set", "counter of steps")])
def test_long_valid_histories_pass(which: str) -> None:
    kind, history = long_history(which, 10_000 if which != "priority queue" else 100)
    analysis = analyse(kind.specification, history, 0)
    assert (analysis.status, analysis.steps, analysis.method) == (Status.VALID, 0, method(kind.specification))
    verdict = Linearizable(kind.specification).judge(history)
    assert verdict.reason == f"an order of the operations explains every result (decided {analysis.method})"


def counted(size: int, function: str, back: str, value_of: dict[str, str]) -> list[Operation]:
    history = []
    for number in range(size // 2):
        history.append(operation(2 * number, function, number, None, (4 * number, 4 * number + 2)))
        argument, result = (number, True) if value_of[back] == "argument" else (None, number)
        history.append(operation(2 * number + 1, back, argument, result, (4 * number + 3, 4 * number + 5)))
    return [one for one in history if one.completed is not None]


@pytest.mark.parametrize(("specification", "function", "back"), [(Set(), "add", "remove"), (PriorityQueue(), "insert", "poll")])
def test_long_histories_with_inserts_and_removals_pass(specification: Specification, function: str, back: str) -> None:
    history = counted(10_000, function, back, {"remove": "argument", "poll": "result"})
    assert analyse(specification, history, 0).status is Status.VALID


@pytest.mark.medium
def test_a_late_violation_is_explained_by_few_operations() -> None:
    for which, last in {
        "queue": [put(-1, 0, 1), put(-2, 2, 3), take(-2, 4, 5)],
        "stack": [push(-1, 0, 1), push(-2, 2, 3), pop(-1, 4, 5)],
        "cas": [write(-1, 0, 1), cas(-1, -2, 2, 3), read(-1, 4, 5)],
    }.items():
        kind, history = long_history(which, 4_000)
        end = max(one.completed or 0 for one in history) + 1
        ids = len(history) + 10_000
        late = [
            operation(ids + one.id, one.function, one.argument, one.result, (one.invoked + end, (one.completed or 0) + end))
            for one in rows(*last)
        ]
        found = conflict(kind.specification, [*history, *late])
        assert found is not None
        assert 1 < len(found.operations) <= 5, f"{which}: {[one.describe() for one in found.operations]}"
        verdict = Linearizable(kind.specification).judge([*history, *late])
        assert verdict.status is Status.INVALID
        assert verdict.evidence is not None
        assert len(verdict.evidence.lines) <= 6


@pytest.mark.medium
def test_a_deep_stack_is_taken_down_layer_by_layer() -> None:
    size = 3_000
    down = [operation(n, "push", n, None, (2 * n, 2 * n + 1)) for n in range(size)]
    top = 2 * size
    up = [operation(size + n, "pop", None, size - 1 - n, (top + 2 * n, top + 2 * n + 1)) for n in range(size)]
    found = conflict(Stack(), [*down, *up])
    assert found is not None
    assert not found.operations
    wrong = [*up[:1000], *(operation(one.id, "pop", None, 999, (one.invoked, one.completed)) for one in up[1000:1001])]
    found = conflict(Stack(), [*down, *wrong])
    assert found is not None
    assert len(found.operations) == 3


# -- histories that are left to the search

ASIDE: dict[str, tuple[Specification, Sequence[Row]]] = {
    "a value pushed twice, once by a client that crashed": (Stack(), [push(1, 0, 1), push(1, 2, None)]),
    "an element added twice": (Set(), [("add", 1, None, 0, 1), ("add", 1, None, 2, 3)]),
    "an element added to a growing set twice": (GrowSet(), [("add", 1, None, 0, 1), ("add", 1, None, 2, 3)]),
    "a value written twice": (CasRegister(), [write(1, 0, 1), write(2, 2, 3), cas(2, 1, 4, 5)]),
    "a value that stood there": (CasRegister(1), [write(2, 0, 1), cas(2, 1, 2, 3)]),
    "steps of two kinds, with a choice": (Counter(), [("add", 2, None, 0, 9), ("add", 3, None, 1, 8), read(2, 2, 3)]),
    "a crashed client that may have popped": (Stack(), [push(1, 0, 1), pop(None, 2, None), pop(None, 3, 4)]),
    "a crashed client that may have polled": (PriorityQueue(), [put(1, 0, 1), take(None, 2, None), take(None, 3, 4)]),
}


@pytest.mark.parametrize("which", ASIDE)
def test_specialized_checkers_return_none_when_undecided(which: str) -> None:
    specification, given = ASIDE[which]
    history = rows(*given)
    assert conflict(specification, history) is None
    assert analyse(specification, history).method.startswith("by search, in ")


PAIRS: list[tuple[Value, Value]] = [(2, 1), (1.5, 0.5), ("b", "a"), (1 << 70, 3), ((1 << 63) - 1, 3), (True, 0), (inf, 7)]
PAIRS += [((1, "b"), (1, "a")), (1, "a")]


@pytest.mark.slow
@pytest.mark.parametrize("values", PAIRS)
def test_priorities_may_be_anything_that_compares(values: tuple[Value, Value], monkeypatch: pytest.MonkeyPatch) -> None:
    """The last pair of values is not comparable."""
    monkeypatch.setattr(monitors, "MANY", 0)
    high, low = values
    history = [put(high, 0, 1, "insert"), put(low, 2, 3, "insert"), take(low, 4, 5, "poll"), take(high, 6, 7, "poll")]
    for greatest_first in (False, True):
        found, same = (conflict(PriorityQueue(greatest_first=greatest_first), rows(*history), fast=fast) for fast in (False, True))
        assert same == found
        if values == (1, "a"):
            assert found is None
        else:
            assert found is not None
            assert bool(found.operations) is greatest_first


def test_a_failed_comparison_that_counts_leaves_a_valid_history_to_the_search() -> None:
    failed = operation(2, "cas", (1, 5), None, (4, 5), Outcome.FAIL)
    history = [*rows(write(1, 0, 1), cas(1, 2, 2, 3)), failed]
    observing = CasRegister(failed_cas_observes=True)
    assert conflict(observing, history) is None
    assert analyse(observing, history).status is Status.VALID
    stale = operation(3, "read", None, 1, (6, 7))
    found = conflict(observing, [*history, stale])
    assert found is not None
    assert stale in found.operations


def test_only_undecided_set_elements_are_searched() -> None:
    twice = rows(("add", "x", None, 0, 1), ("remove", "x", None, 2, 3), ("add", "x", True, 4, 5), ("add", "y", None, 6, 7))
    analysis = analyse(Set(), twice)
    assert analysis.status is Status.VALID
    assert analysis.method.startswith("by the life of each element and by search, in ")


def test_a_subclass_with_its_own_step_is_searched() -> None:
    class Forgetful(FifoQueue):
        """Drops every enqueued value."""

        def step(self, state: State, call: Call) -> State | Refusal:
            return state if call.function == "enqueue" else super().step(state, call)

    class Renamed(FifoQueue):
        """The same by another name."""

    history = rows(put(1, 0, 1), take(None, 2, 3))
    assert conflict(Forgetful(), history) is None
    assert analyse(Forgetful(), history).status is Status.VALID
    assert conflict(Renamed(), history) is not None
    assert analyse(Renamed(), history).status is Status.INVALID


def test_sparse_or_tied_events_are_renumbered() -> None:
    apart = [
        operation(one.id, one.function, one.argument, one.result, (one.invoked * 10**12, (one.completed or 0) * 10**12))
        for one in rows(put(1, 0, 1), put(2, 2, 3), take(2, 4, 5), take(1, 6, 7))
    ]
    found = conflict(FifoQueue(), apart)
    assert found is not None
    assert set(found.operations) == set(apart), "these are the operations that were given"
    touching = rows(put(1, 0, 1), put(2, 1, 2), take(2, 2, 3), take(1, 3, 4))
    assert conflict(FifoQueue(), touching) is not None
    assert LinearizationSearch(FifoQueue(), touching).run(1000) is False


def test_queues_by_key_are_decided_key_by_key() -> None:
    history = rows(
        put((1, "a"), 0, 1), put((2, "b"), 2, 3), put((1, "c"), 4, 5),
        ("dequeue", (2, None), (2, "b"), 6, 7), ("dequeue", (1, None), (1, "c"), 8, 9),
    )  # fmt: skip
    analysis = analyse(Independent(FifoQueue()), history)
    assert (analysis.status, analysis.part) == (Status.INVALID, (1, None))
    assert analysis.method == "by pairs of enqueue and dequeue"
    assert analyse(Independent(FifoQueue()), history[:-1]).status is Status.VALID
    stale = rows(write((1, "a"), 0, 1), cas(1, ("a", "b"), 2, 3), ("read", (1, None), (1, "a"), 4, 5))
    assert analyse(Independent(CasRegister()), stale).status is Status.INVALID


def test_counters_start_at_their_initial_value() -> None:
    history = rows(("dec", None, None, 0, 1), read(9, 2, 3))
    assert conflict(Counter(10), history) == conflict(Counter(10), [])
    found = conflict(Counter(), history)
    assert found is not None
    assert found.operations


def test_thousands_of_increments_are_folded_into_a_small_conflict() -> None:
    history = [operation(n, "inc", None, None, (2 * n, 2 * n + 1)) for n in range(5_000)]
    history.append(operation(5_000, "read", None, 4_990, (10_000, 10_001)))
    verdict = Linearizable(Counter()).judge(history)
    assert verdict.evidence is not None
    assert len(verdict.evidence.operations) <= 7
    assert "the counter is 5000, while the read returned 4990" in "\n".join(verdict.evidence.lines)


@pytest.mark.medium
def test_many_crashed_clients_do_not_make_a_violation_expensive() -> None:
    """There is one value more than the sixty pending dequeues could have taken.  This is decided without a search."""
    size = 60
    crashed = [operation(n, "dequeue", None, None, (n, None)) for n in range(size)]
    puts = [operation(size + n, "enqueue", n, None, (size + 2 * n, size + 2 * n + 1)) for n in range(size + 2)]
    late = operation(1000, "dequeue", None, size + 1, (1000, 1001))
    assert analyse(FifoQueue(), [*crashed, *puts, late]).status is Status.INVALID
    assert analyse(FifoQueue(), [*crashed, *puts[1:], late]).status is Status.VALID


NOWHERE: dict[str, tuple[Specification, Sequence[Row], str]] = {
    "a read": (CasRegister(), [*(write(at % 3, at, None) for at in range(30)), read(9, 40, 41)], "nobody wrote 9"),
    "a compare-and-set": (CasRegister(), [*(cas(1, at % 3, at, None) for at in range(30)), cas(9, 1, 40, 41)], "nobody wrote 9"),
    "a pop": (Stack(), [*(push(at % 3, at, None) for at in range(30)), pop(9, 40, 41)], "nobody put 9 in"),
}


@pytest.mark.parametrize("which", NOWHERE)
def test_an_unwritten_value_is_refuted_at_once_despite_repeats_and_crashes(which: str) -> None:
    specification, given, why = NOWHERE[which]
    history = rows(*given)
    analysis = analyse(specification, history)
    assert (analysis.status, analysis.reason) == (Status.INVALID, why)
    assert analysis.steps < 10


def test_only_a_short_cas_chain_is_shown_from_its_start() -> None:
    """A stale read follows 5 or 5,000 cas operations.  The conflict includes the short chain, and replaces the long one by its value."""
    for size in (5, 5_000):
        history = [operation(0, "write", 0, None, (0, 1))]
        history += [operation(n, "cas", (n - 1, n), None, (2 * n, 2 * n + 1)) for n in range(1, size)]
        history.append(operation(size, "read", None, size - 2, (2 * size, 2 * size + 1)))
        found = conflict(CasRegister(), history)
        assert found is not None
        assert len(found.operations) <= 6
        assert found.specification == (None if size == 5 else CasRegister(size - 3))
        lines = "\n".join((Linearizable(CasRegister()).judge(history).evidence or pytest.fail("no evidence")).lines)
        assert f"the register holds {size - 1}, not {size - 2}" in lines


def test_a_read_of_thousands_of_elements_is_shown_in_short_lines() -> None:
    history = [operation(n, "add", n, n, (2 * n, 2 * n + 1)) for n in range(5_000)]
    history.append(operation(5_000, "read", None, tuple(range(1, 5_000)), (10_000, 10_001)))
    verdict = Linearizable(GrowSet()).judge(history)
    assert verdict.evidence is not None
    assert verdict.evidence.operations == (0, 5_000)
    assert "(1, 2, 3, 4, 5, 6, ... 4991 more ..., 4998, 4999)" in "\n".join(verdict.evidence.lines)
    assert "0 is in the set, and the read does not show it" in "\n".join(verdict.evidence.lines)
    assert max(map(len, verdict.evidence.lines)) < 300
