"""Each workload checker finds every planted violation, and allows the effects of unknown outcomes."""

from fractions import Fraction
from itertools import combinations

import pytest
from tales import FAIL, INFO, OK, Tale, invalid, unknown, valid
from test_workloads_collections import added

from killpoint.properties import (
    Bank,
    CausalReverse,
    CounterBounds,
    Linearizable,
    LongFork,
    Monotonic,
    SetFinal,
    SetFull,
    SpecificationError,
    Status,
    TotalQueue,
    UniqueIds,
    Value,
)
from killpoint.properties.models.sets import GrowSet
from killpoint.properties.workloads import Workload

EVERYTHING = [TotalQueue(), SetFinal(), SetFull(), UniqueIds(), CounterBounds(), Bank(), LongFork(), Monotonic(), CausalReverse()]


@pytest.mark.parametrize("prop", EVERYTHING, ids=lambda prop: prop.name)
def test_an_empty_history_is_reported_as_empty(prop: Workload) -> None:
    assert valid(prop, Tale().did("c1", "sleep")).reason == "there are no operations to judge"


# -- identifiers and counters -------------------------------------------------------------------------


def test_an_id_that_is_given_twice() -> None:
    tale = Tale().did("c1", "generate", None, 7).did("c2", "generate", None, 8)
    valid(UniqueIds(), tale)
    valid(UniqueIds(), tale.did("c2", "generate", None, 7, INFO).did("c2", "generate", None, 7, FAIL))
    invalid(UniqueIds(), tale.did("c3", "generate", None, 7), "duplicate-id", "id 7 was given to c1's generate (operation 0, ok at")
    assert valid(UniqueIds(), Tale().did("c1", "generate", None, None, INFO)).reason == "no call was given an id"


def test_a_counter_between_its_bounds() -> None:
    tale = Tale().did("c1", "add", 5).begin("c2", "add", 3).did("c1", "read", None, 5).did("c1", "read", None, 8)
    valid(CounterBounds(), tale)
    valid(CounterBounds(initial=1), Tale().did("c1", "inc").did("c1", "dec").did("c1", "read", None, 1))
    invalid(CounterBounds(), tale.did("c1", "read", None, 4), "below-bounds", "returned 4, and acknowledged operations make it at least 5")
    other = Tale().did("c1", "add", 5).begin("c2", "add", 3).did("c1", "read", None, 9)
    invalid(CounterBounds(), other, "above-bounds", "returned 9, and the operations invoked by then make it at most 8")


def test_decrements_bound_a_counter_the_other_way() -> None:
    tale = Tale().did("c1", "add", 5).begin("c2", "dec", 3)
    valid(CounterBounds(), tale.did("c1", "read", None, 2))
    invalid(CounterBounds(), tale.did("c1", "read", None, 1), "below-bounds")
    invalid(CounterBounds(), Tale().did("c1", "add", -5).did("c1", "read", None, 0), "above-bounds")


def test_unknown_and_failed_additions() -> None:
    tale = Tale().did("c1", "add", 5, None, INFO)
    for value in (0, 5):
        valid(CounterBounds(), Tale().did("c1", "add", 5, None, INFO).did("c1", "read", None, value))
    invalid(CounterBounds(), Tale().did("c1", "add", 5, None, FAIL).did("c1", "read", None, 5), "above-bounds")
    unknown(CounterBounds(), tale, "the counter was never read")
    with pytest.raises(SpecificationError, match=r"operation 1 of process c2, .*: a read returns a whole number, not 'x'"):
        CounterBounds().judge(tale.did("c2", "read", None, "x").operations)


# -- the bank -----------------------------------------------------------------------------------------

TRANSFER = (("amount", 3), ("from", 0), ("to", 1))


def test_a_bank_that_keeps_its_money() -> None:
    tale = Tale().did("c1", "read", None, ((0, 10), (1, 7))).did("c1", "transfer", TRANSFER).did("c1", "read", None, ((0, 7), (1, 10)))
    verdict = valid(Bank(), tale)
    assert verdict.reason == "2 reads, each with a total of 17 (as the first read, c1's read (operation 0, ok at 0.200 s), shows)"
    assert valid(Bank(total=17), tale).reason == "2 reads, each with a total of 17"
    valid(Bank(), Tale().did("c1", "transfer", (0, 1, 3)).did("c1", "read", None, (10, 7)).did("c1", "read", None, (7, 10)))
    unknown(Bank(), Tale().did("c1", "transfer", TRANSFER), "never read")


def test_money_out_of_nothing() -> None:
    tale = Tale().did("c1", "read", None, ((0, 10), (1, 7))).begin("c2", "transfer", TRANSFER).did("c1", "read", None, ((0, 7), (1, 7)))
    evidence = invalid(Bank(), tale, "wrong-total", "shows a total of 14, and it must be 17")
    invalid(Bank(), tale, "wrong-total", "c2's transfer (operation 1, outcome unknown) concurrently moved exactly the difference")
    assert evidence.operations == (1, 2)
    invalid(Bank(total=20), Tale().did("c1", "read", None, ((0, 10), (1, 7))), "wrong-total", "it must be 20")


def test_balances_that_no_account_may_have() -> None:
    debts = Tale().did("c1", "read", None, ((0, 10), (1, -3)))
    invalid(Bank(), debts, "negative-balance", "shows a negative balance: 1: -3")
    valid(Bank(7, negative=True), debts)
    invalid(Bank(total=10), Tale().did("c1", "read", None, ((0, 10), (1, None))), "nil-balance", "shows no balance of 1")
    only = Bank(accounts=frozenset({0, 1}))
    invalid(only, Tale().did("c1", "read", None, ((0, 10), (2, 3))), "unexpected-account", "shows an unknown account: 2")
    twice = Tale().did("c1", "read", None, ((0, 7), (1, 5), (0, 5)))
    invalid(Bank(total=10), twice, "repeated-account", "shows more than one balance of 0")


def test_the_bank_rejects_malformed_operations() -> None:
    words = r"operation 0 of process c1, .*: the argument of a transfer is from, to and a whole amount"
    with pytest.raises(SpecificationError, match=words):
        Bank().judge(Tale().did("c1", "transfer", 5).did("c1", "read", None, ((0, 1),)).operations)
    with pytest.raises(SpecificationError, match=r"a balance is a whole number, not 0\.5"):
        Bank().judge(Tale().did("c1", "read", None, ((0, 0.5),)).operations)
    with pytest.raises(SpecificationError, match="a read returns balances by account, not 'ten'"):
        Bank().judge(Tale().did("c1", "read", None, "ten").operations)


# -- long forks ---------------------------------------------------------------------------------------


def read_of(**values: Value) -> tuple[Value, Value]:
    return tuple(("r", key, None) for key in values), tuple(("r", key, value) for key, value in values.items())


def written(*keys: Value) -> Tale:
    tale = Tale()
    for key in keys:
        tale.did("c1", "txn", (("w", key, 1),), (("w", key, 1),))
    return tale


def test_two_reads_that_see_two_writes_in_opposite_orders() -> None:
    tale = written("x", "y").did("c2", "txn", *read_of(x=1, y=None)).did("c2", "txn", *read_of(x=1, y=1))
    valid(LongFork(), tale)
    evidence = invalid(LongFork(), tale.did("c3", "txn", *read_of(y=1, x=None)), "long-fork", "shows 'x' and not 'y', and c3's txn")
    assert evidence.operations == (2, 4)


def test_groups_that_overlap_may_fork_too() -> None:
    tale = written("x", "y", "z").did("c2", "txn", *read_of(x=1, y=None, z=None)).did("c2", "txn", *read_of(x=1, y=1, z=None))
    valid(LongFork(), tale.did("c3", "txn", *read_of(w=None, x=1, y=None)))
    invalid(LongFork(), tale.did("c3", "txn", *read_of(x=None, y=1, v=None)), "long-fork", "shows 'x' and not 'y'")


@pytest.mark.medium
def test_many_groups_that_overlap_are_decided() -> None:
    tale = Tale()
    for first in range(24):
        tale.did("c1", "txn", (("w", first, 1),), None)
        for others in combinations(range(first + 1, 24), 2):
            rest = tuple(("r", key, None) for key in others)
            tale.did("c1", "txn", (("r", first, None), *rest), (("r", first, 1), *rest))
    valid(LongFork(), tale)


def test_three_reads_may_fork_although_no_two_of_them_do() -> None:
    tale = written("x", "y", "z").did("c2", "txn", *read_of(x=1, y=None)).did("c3", "txn", *read_of(y=1, z=None))
    valid(LongFork(), tale)
    evidence = invalid(LongFork(), tale.did("c4", "txn", *read_of(z=1, x=None)), "long-fork", "shows 'z' and not 'x'")
    assert sorted(evidence.operations) == [3, 4, 5]


@pytest.mark.parametrize("read", [read_of(x=1), read_of(x=None, y=None)])
def test_reads_that_could_not_fork_test_nothing(read) -> None:
    unknown(LongFork(), written("x", "y").did("c2", "txn", *read), "no read of two or more keys shows a write")


def test_a_read_must_answer_for_each_key() -> None:
    with pytest.raises(SpecificationError, match="a read returns its micro-operations"):
        LongFork().judge(written("x", "y").did("c2", "txn", read_of(x=1, y=1)[0], read_of(x=1)[1]).operations)


def test_forks_need_writes_that_happened_once() -> None:
    unknown(LongFork(), written("x", "x"), "'x' is written twice")
    forked = written("x", "y").did("c2", "txn", *read_of(x=1, y=None)).did("c3", "txn", *read_of(y=1, x=None))
    invalid(LongFork(), forked.did("c1", "txn", (("w", "x", 2),), None), "long-fork", "shows 'x' and not 'y'")
    invalid(LongFork(), written("x", "x").did("c2", "txn", *read_of(x=7)), "unexpected", "shows 'x' = 7, which had not been written")
    early = Tale().begin("c2", "txn", read_of(x=1)[0]).did("c1", "txn", (("w", "x", 1),)).end("c2", read_of(x=1)[1])
    unknown(LongFork(), early.did("c1", "txn", (("w", "x", 1),)), "'x' is written twice")
    valid(LongFork(), written("x").did("c1", "txn", (("w", "x", 2),), None, FAIL).did("c2", "txn", *read_of(x=1, y=None)))
    invalid(LongFork(), written("x").did("c2", "txn", *read_of(x=2)), "unexpected", "shows 'x' = 2, which had not been written by then")
    valid(LongFork(), Tale().did("c1", "txn", (("w", "x", 1),), (("r", "x", 1),)).did("c2", "txn", *read_of(x=1, y=None)))
    failed = Tale().did("c1", "txn", (("w", "x", 1),), None, FAIL).did("c2", "txn", *read_of(x=1))
    invalid(LongFork(), failed, "aborted-read", "did not write")
    valid(LongFork(), Tale().did("c1", "txn", (("w", "x", 1),), None, INFO).did("c2", "txn", *read_of(x=1, y=None)))
    unknown(LongFork(), written("x"), "nothing was ever read")
    with pytest.raises(SpecificationError, match="a transaction is either one write"):
        LongFork().judge(Tale().did("c1", "txn", (("w", "x", 1), ("r", "y", None))).operations)


# -- monotonic, causal reverse ------------------------------------------------------------------------


def row(value: int, timestamp: Value, **more: Value) -> Value:
    return (*sorted(more.items()), ("sts", timestamp), ("val", value))


def test_values_that_go_backwards_in_time() -> None:
    long = "10000000000000000000000"
    valid(Monotonic(), Tale().did("c1", "read", None, (row(2, f"{long}.2"), row(1, f"{long}.1"), row(0, 5))))
    invalid(Monotonic(), Tale().did("c1", "read", None, (row(1, f"{long}.2"), row(2, f"{long}.1"))), "nonmonotonic")
    # An EDN decimal that no float represents, such as `1.1M`, is read as a fraction.
    valid(Monotonic(), Tale().did("c1", "read", None, (row(1, Fraction(f"{long}.1")), row(2, f"{long}.2"), row(0, 5))))
    invalid(Monotonic(), Tale().did("c1", "read", None, (row(1, Fraction(f"{long}.2")), row(2, Fraction(f"{long}.1")))), "nonmonotonic")
    tale = Tale().did("c1", "read", None, (row(1, 10), row(3, 20), row(2, 30)))
    invalid(Monotonic(), tale, "nonmonotonic", "shows 2 with timestamp 30, after 3 with timestamp 20")
    invalid(Monotonic(), Tale().did("c1", "read", None, ((1, 10), (2, 5))), "nonmonotonic")
    invalid(Monotonic(), Tale().did("c1", "read", None, (1, 3, 2)), "nonmonotonic")
    tied = Tale().did("c1", "read", None, (row(2, 10), row(1, 10), row(3, 20)))
    valid(Monotonic(), tied)


def test_rows_are_compared_within_their_group_only() -> None:
    tale = Tale().did("c1", "read", None, (row(1, 10, proc=1), row(3, 20, proc=1), row(2, 30, proc=2)))
    valid(Monotonic(by="proc"), tale)
    invalid(Monotonic(by="proc"), tale.did("c1", "read", None, (row(2, 10, proc=1), row(1, 20, proc=1))), "nonmonotonic")


def test_lost_duplicate_and_aborted_rows() -> None:
    tale = Tale().did("c1", "add", None, row(1, 10)).did("c1", "add", None, row(2, 20))
    valid(Monotonic(), tale.did("c2", "read", None, (row(1, 10), row(2, 20))))
    story = "1 was added by c1's add (operation 0, ok at 0.200 s), seen by 1 read"
    invalid(Monotonic(), tale.did("c2", "read", None, (row(2, 20),)), "lost", story)
    invalid(Monotonic(), Tale().did("c2", "read", None, (row(1, 10), row(1, 20))), "duplicate", "shows 1 twice")
    unknown(Monotonic(), Tale().did("c1", "add", None, row(1, 10)), "nothing was ever read")
    failed = Tale().did("c1", "add", row(1, 10), None, FAIL).did("c2", "read", None, (row(1, 10),))
    invalid(Monotonic(), failed, "aborted-read", "did not add")
    valid(Monotonic(), Tale().did("c1", "add", row(1, 10), None, INFO).did("c2", "read", None, (row(1, 10),)))
    with pytest.raises(SpecificationError, match="is not a row"):
        Monotonic().judge(Tale().did("c1", "read", None, ("x",)).operations)


@pytest.mark.parametrize("echoes", [True, False])
def test_bare_values_can_be_lost_or_aborted(echoes: bool) -> None:
    tale = Tale().did("c1", "add", 1, 1 if echoes else None).did("c1", "add", 2, 2 if echoes else None)
    assert "the last with all 2 acknowledged rows" in valid(Monotonic(), tale.did("c2", "read", None, (1, 2))).reason
    invalid(Monotonic(), tale.did("c2", "read", None, (1,)), "lost", "2 was added by c1's add (operation 1")
    invalid(Monotonic(), Tale().did("c1", "add", 1, None, FAIL).did("c2", "read", None, (1,)), "aborted-read", "did not add")
    invalid(Monotonic(), Tale().did("c1", "add", None, 1).did("c2", "read", None, ()), "lost")


@pytest.mark.parametrize("results", [(row(1, 10), row(1, 11)), (1, 1), (None, None)])
def test_each_acknowledged_add_needs_a_row_of_its_own(results) -> None:
    tale = Tale().did("c1", "add", None, results[0]).did("c2", "add", None, results[1])
    invalid(Monotonic(), tale.did("c3", "read", None, (row(1, 11),)), "lost", "shows 1 row, after 2 acknowledged adds")


def test_an_add_that_is_repeated_or_refused_needs_no_row() -> None:
    tale = Tale().did("c1", "add", row(1, 10)).did("c1", "add", row(1, 10)).did("c2", "add", None, False)
    valid(Monotonic(), tale.did("c3", "read", None, (row(1, 10),)))


def test_a_number_that_need_not_be_a_row_is_not_taken_for_one() -> None:
    counted = Tale().did("c1", "add", 0, row(1, 10)).did("c1", "add", 1, None, FAIL)
    valid(Monotonic(), counted.did("c2", "read", None, (row(1, 10),)))
    valid(Monotonic(), Tale().did("c1", "add", 0, 1).did("c1", "add", 1, None, FAIL).did("c2", "read", None, (1,)))
    valid(Monotonic(), Tale().did("c1", "add", 5, None, FAIL).did("c2", "read", None, (row(5, 10),)))
    valid(Monotonic(), Tale().did("c1", "add", row(5, 10), 10).did("c2", "read", None, (row(5, 10),)))


def test_another_add_may_explain_the_row_of_a_failed_add() -> None:
    for result, outcome in ((1, OK), (None, INFO)):
        tale = Tale().did("c1", "add", 1, None, FAIL).did("c1", "add", None, result, outcome)
        valid(Monotonic(), tale.did("c2", "read", None, (1,)))
    later = Tale().did("c1", "add", 1, None, FAIL).did("c2", "read", None, (1,)).did("c1", "add", 1, None, INFO)
    invalid(Monotonic(), later, "aborted-read")


def test_a_later_write_that_is_seen_without_an_earlier_one() -> None:
    tale = Tale().did("c1", "write", 1).did("c2", "write", 2)
    valid(CausalReverse(), tale.did("c3", "read", None, ()).did("c3", "read", None, (1,)).did("c3", "read", None, (2, 1)))
    evidence = invalid(CausalReverse(), tale.did("c3", "read", None, (2,)), "causal-reverse", "shows 2, and not 1, though c1's write")
    assert evidence.operations == (0, 1, 5)


def test_writes_that_overlap_are_seen_in_any_order() -> None:
    tale = Tale().begin("c1", "write", 1).did("c2", "write", 2).end("c1").did("c3", "read", None, (2,))
    valid(CausalReverse(), tale)
    valid(CausalReverse(), Tale().did("c1", "write", 1, None, INFO).did("c2", "write", 2).did("c3", "read", None, (2,)))
    valid(CausalReverse(), Tale().did("c1", "write", 1, None, FAIL).did("c2", "write", 2).did("c3", "read", None, (2,)))


def test_impossible_reads_and_histories_without_reads() -> None:
    unknown(CausalReverse(), Tale().did("c1", "write", 1), "nothing was ever read")
    invalid(CausalReverse(), Tale().did("c1", "write", 1, None, FAIL).did("c1", "read", None, (1,)), "aborted-read", "did not write")
    invalid(CausalReverse(), Tale().did("c1", "read", None, (1,)).did("c1", "write", 1), "unexpected", "had not been written by then")


def test_keys_are_checked_separately() -> None:
    tale = Tale().did("c1", "write", ("x", 1)).did("c2", "write", ("y", 2))
    valid(CausalReverse(), tale.did("c3", "read", ("y", None), ("y", (2,))))
    tale.did("c1", "write", ("y", 3))
    invalid(CausalReverse(), tale.did("c3", "read", ("y", None), ("y", (3,))), "causal-reverse", "shows ('y', 3), and not ('y', 2)")


def test_a_read_that_asks_for_a_key_shows_what_is_in_it() -> None:
    for key in (1, (1, 2)):
        tale = Tale().did("c1", "write", (key, 5)).did("c1", "write", (key, 6))
        tale.did("c2", "read", (key, None), (key, (5,))).did("c2", "read", (7, None)).did("c2", "read", (key, None), None, INFO)
        valid(CausalReverse(), tale)
        tale.did("c3", "read", (key, None), (key, (6,)))
        invalid(CausalReverse(), tale, "causal-reverse", f"shows ({key}, 6), and not ({key}, 5)")
    for argument, result in [((1, None), (2, (5,))), ((1, None), (5,)), ((1, None), (1, 5)), (None, (5,))]:
        tale = Tale().did("c1", "write", (1, 5)).did("c2", "read", (1, None), (1, (5,))).did("c2", "read", argument, result)
        with pytest.raises(SpecificationError, match="operation 2 of process c2"):
            CausalReverse().judge(tale.operations)


# -- reporting ------------------------------------------------------------------------------------------


def test_all_violations_are_counted_and_a_few_described() -> None:
    verdict = SetFull().judge(added(*range(100)).did("c1", "read", None, (99, 99, 100)).operations)
    assert verdict.evidence is not None
    assert verdict.reason.endswith("(99 of this kind)")
    assert len(verdict.evidence.lines) == 9
    assert verdict.evidence.lines[6] == "and 94 more of this kind"
    assert [line.split(":")[0] for line in verdict.evidence.lines[7:]] == ["also duplicate, 1 time", "also unexpected, 1 time"]


def test_a_set_that_is_lost_is_not_linearizable_either() -> None:
    tale = added(1, 2).did("c1", "read", None, (1,))
    assert Linearizable(GrowSet()).judge(tale.operations).status is Status.INVALID
    invalid(SetFull(), tale, "lost")
