"""Compare displayed orders with brute force: full ones are linearizations, and partial ones are as long as possible.

Set `MORE_CASES=1` to test many more histories.
"""

import random

import msgspec
import pytest
from effort import effort
from histories import brute_force, operation
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from unambiguous import KINDS, Kind, history_of, permutable

from killpoint.properties import CasRegister, FifoQueue, KeyValue, Operation, Outcome, Register, Stack, Status
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.linearizability.direct_orders import construct_linearization, is_linearization
from killpoint.properties.linearizability.linearizations import Order, Part, orders_of
from killpoint.properties.models.independent import Independent
from killpoint.properties.specification import Refusal, Specification, State, call_of

HISTORIES = effort(2_000, 40_000)
EACH = settings(max_examples=HISTORIES // (2 * len(KINDS)), deadline=None, derandomize=True, database=None)
EACH = settings(EACH, suppress_health_check=[*HealthCheck])


def assert_legal(specification: Specification, order: Order) -> None:
    """Assert that the order is legal, reports the right states, and respects real time."""
    state: State = specification.initial
    for one, shown in zip(order.operations, order.states(), strict=True):
        state = specification.step(state, call_of(one))
        assert not isinstance(state, Refusal)
        assert state == shown
    for place, one in enumerate(order.operations):
        for later in order.operations[place + 1 :]:
            assert later.completed is None or later.completed > one.invoked, f"{later.describe()} had returned before {one.describe()}"
    assert len({one.id for one in order.operations}) == len(order.operations)


def assert_longest(part: Part, specification: Specification, possible: list[bool], returns: list[Operation]) -> None:
    """Assert that the partial orders reach the first impassable return, each in a different state."""
    first = returns[possible.index(False)]
    ends = []
    for order in part.orders:
        assert order.stuck is not None
        assert order.stuck.id == first.id
        placed = {one.id for one in order.operations}
        assert {one.id for one in returns[: possible.index(False)]} <= placed
        assert first.id not in placed
        assert_legal(specification, order)
        told = [one.id for one, _why in order.reasons]
        assert told[0] == first.id
        assert len(set(told)) == len(told)
        assert placed.isdisjoint(told)
        assert first.completed is not None
        # Pending reads are not candidates.
        open_then = [one for one in part.operations if one.invoked < first.completed and one.id not in placed]
        assert {one.id for one in open_then if one.completed is not None or not specification.pure(call_of(one))} <= {*told}
        assert order.reasons[0][0] is order.stuck
        assert all(why.startswith(("could come next", "cannot come next")) for _one, why in order.reasons[1:])
        ends.append([specification.initial, *order.states()][-1])
    assert len({repr(end) for end in ends}) == len(ends) >= 1


@pytest.mark.smoke("register-False")
@pytest.mark.slow
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("which", KINDS)
def test_orders_are_right_and_partial_ones_as_long_as_can_be(which: str, crashes: bool) -> None:
    kind: Kind = KINDS[which]
    counts = {True: 0, False: 0}

    @EACH
    @given(st.integers(0, 1 << 48))
    def compare(seed: int) -> None:
        source = random.Random(seed)
        history = history_of(
            kind, source, source.randrange(3, 10), pending=0.12 if crashes else 0.0, width=source.choice([2, 3, 5]),
            lies=source.choice([0.0, 0.5]), swaps=source.choice([0, 1, 2]),
        )  # fmt: skip
        expected = permutable(kind, history)
        counts[expected] += 1
        parts = orders_of(kind.specification, history)
        assert all(part.status is Status.VALID for part in parts) is expected
        assert not any(part.note for part in parts)
        for part in parts:
            returns = sorted((one for one in part.operations if one.completed is not None), key=lambda one: one.completed or 0)
            possible = [brute_force(kind.specification, part.operations, number) for number in range(1, len(returns) + 1)]
            if part.status is Status.INVALID:
                assert_longest(part, kind.specification, possible, returns)
                continue
            assert all(possible)
            (order,) = part.orders
            assert_legal(kind.specification, order)
            assert {one.id for one in returns} <= {one.id for one in order.operations}

    compare()
    assert min(counts.values()) > sum(counts.values()) // 20, counts


@pytest.mark.medium
@pytest.mark.parametrize("which", ["register", "queue", "growing set"])
def test_valid_histories_need_no_search_where_an_order_can_be_constructed(which: str) -> None:
    kind = KINDS[which]
    source = random.Random(f"constructed {which}")
    for _ in range(60):
        history = history_of(kind, source, source.randrange(20, 120), width=source.choice([3, 8]), lies=0.0)
        if analyse(kind.specification, history).status is Status.VALID:
            order = construct_linearization(kind.specification, history)
            assert order is not None
            assert is_linearization(kind.specification, history, order)


def test_an_order_is_refused_unless_it_explains_everything() -> None:
    write, read = operation(0, "write", 1, None, (0, 1)), operation(1, "read", None, 1, (2, 3))
    late = operation(2, "read", None, 1, (4, 5))
    assert is_linearization(Register(), [write, read, late], [write, read, late])
    assert not is_linearization(Register(), [write, read, late], [write, late, read]), "against real time"
    assert not is_linearization(Register(), [write, read, late], [write, read]), "one is missing"
    assert not is_linearization(Register(), [write, read, late], [write, read, read, late]), "one twice"
    assert not is_linearization(Register(), [write, read], [read, write]), "the register refuses"
    assert is_linearization(Register(), [operation(3, "write", 9, None, (0, None))], []), "pending operations are optional"


def test_values_that_are_not_unique_have_no_construction() -> None:
    twice = [operation(0, "write", 1, None, (0, 1)), operation(1, "write", 1, None, (2, 3))]
    assert construct_linearization(Register(), twice) is None
    swap = [operation(0, "cas", (None, 1), None, (0, 1))]
    assert construct_linearization(CasRegister(), swap) is None
    assert orders_of(Register(), twice)[0].orders[0].operations == tuple(twice)


def test_equally_long_orders_with_other_final_states_are_included() -> None:
    # Two concurrent writes and a read of neither value.  The register could have held either.
    history = [
        operation(0, "write", 1, None, (0, 10)),
        operation(1, "write", 2, None, (1, 11)),
        operation(2, "read", None, 3, (12, 13)),
    ]
    (part,) = orders_of(CasRegister(), [*history, operation(3, "cas", (7, 8), None, (20, 21), Outcome.FAIL)])
    ends = [order.reasons[0][1] for order in part.orders]
    assert [[*order.states()][-1] for order in part.orders] in ([1, 2], [2, 1])
    assert all("the register holds" in why for why in ends)
    assert len(set(ends)) == 2


def test_every_part_has_an_order_and_all_invalid_parts_are_reported() -> None:
    history = [
        operation(0, "write", ("x", 1), None, (0, 1)),
        operation(1, "read", ("x", None), ("x", 1), (2, 3)),
        operation(2, "read", ("y", None), ("y", 5), (4, 5)),
        operation(3, "read", ("z", None), ("z", 6), (6, 7)),
    ]
    parts = {part.name: part for part in orders_of(Independent(Register()), history)}
    assert {name: part.status.value for name, part in parts.items()} == {"x": "valid", "y": "invalid", "z": "invalid"}
    assert [one.id for one in parts["x"].orders[0].operations] == [0, 1]
    assert parts["y"].orders[0].reasons[0][1] == "the register holds None, not 5; no call has changed the initial state"


def test_a_note_reports_an_order_that_was_not_found_in_time() -> None:
    source = random.Random(5)
    history = history_of(KINDS["stack"], source, 60, width=8, lies=0.0)
    assert analyse(Stack(), history).status is Status.VALID
    (part,) = orders_of(Stack(), history, expired=lambda: True)
    assert (part.status, part.orders) == (Status.VALID, ())
    assert part.note == "decided by taking away outermost values, which gives no order, and a search found none within its budget"


def test_a_history_that_is_not_decided_shows_how_far_the_search_came() -> None:
    history = [operation(number, "append", ("k", f"{number}"), None, (number, 100 + number)) for number in range(12)]
    history.append(operation(50, "get", "k", "31415", (13, 200)))
    (part,) = orders_of(KeyValue(), history, budget=1)
    assert part.status is Status.UNKNOWN
    assert part.note.startswith("not decided")
    (refuted,) = orders_of(KeyValue(), history)
    assert refuted.status is Status.INVALID


def test_one_hard_part_leaves_the_others_their_share() -> None:
    hard = [operation(number, "write", number % 3, None, (number, 1000 + number)) for number in range(16)]
    keyed = [msgspec.structs.replace(one, argument=("hard", one.argument)) for one in hard]
    keyed.append(operation(90, "read", ("hard", None), ("hard", 77), (2000, 2001)))
    keyed += [operation(91, "write", ("easy", 1), None, (3000, 3001)), operation(92, "read", ("easy", None), ("easy", 1), (3002, 3003))]
    parts = {part.name: part for part in orders_of(Independent(Register()), keyed, budget=400)}
    assert parts["easy"].status is Status.VALID
    assert parts["easy"].orders


@pytest.mark.parametrize("specification", [FifoQueue(), Register(), Stack()])
def test_an_empty_history_has_no_parts(specification: Specification) -> None:
    assert orders_of(specification, []) == []


def test_a_queue_blames_the_dequeue_that_began_after_the_enqueue_and_not_an_open_one() -> None:
    history = [
        operation(0, "dequeue", None, None, (0, 7)),
        operation(1, "dequeue", None, None, (1, 6)),
        operation(2, "enqueue", 1, None, (2, 3)),
        operation(3, "dequeue", None, None, (4, 5)),
        operation(4, "dequeue", None, 2, (8, 12)),
        Operation(5, "p5", "dequeue", None, Outcome.INFO, None, None, 9, None, 0.9, None),
        operation(6, "enqueue", 2, None, (10, 11)),
    ]
    assert analyse(FifoQueue(), history).deepest.stuck.id == 3
    (part,) = orders_of(FifoQueue(), history)
    assert {order.stuck.id for order in part.orders} == {3}
