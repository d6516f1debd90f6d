"""Patterns that small random histories rarely have, beside a linearizable history that differs in one time."""

import pytest
from histories import operation

from killpoint.properties import Counter, FifoQueue
from killpoint.properties.linearizability.specialized import conflict


def is_refuted(specification, *calls):
    """Return the answer of the specialized checker for calls that are (function, argument, result, span)."""
    history = [operation(number, *call) for number, call in enumerate(sorted(calls, key=lambda call: call[3][0]))]
    return bool(conflict(specification, history).operations)


@pytest.mark.parametrize(("returned", "is_violation"), [(5, True), (20, False)])
def test_the_last_read_of_a_counter_counts_an_addition_that_an_earlier_read_cannot_have_seen(returned, is_violation):
    earlier = ("add", 1, None, (0, None)), ("read", None, 1, (1, 2))
    assert is_refuted(Counter(), *earlier, ("add", 1, None, (3, returned)), ("read", None, 1, (6, 7))) == is_violation


@pytest.mark.parametrize(("returned", "is_violation"), [(7, True), (20, False)])
def test_each_read_of_a_counter_counts_the_additions_that_have_returned(returned, is_violation):
    earlier = ("add", 1, None, (0, None)), ("read", None, 1, (1, 2))
    later = ("add", 1, None, (3, returned)), ("read", None, 1, (8, 9)), ("read", None, 2, (10, 11))
    assert is_refuted(Counter(), *earlier, *later) == is_violation


@pytest.mark.parametrize(("returned", "is_violation"), [(6, True), (20, False)])
def test_a_counter_that_has_grown_must_count_all_returned_additions(returned, is_violation):
    earlier = ("add", 1, None, (0, None)), ("read", None, 1, (1, 2))
    later = ("add", 1, None, (3, 4)), ("add", 1, None, (5, returned)), ("read", None, 2, (8, 9))
    assert is_refuted(Counter(), *earlier, *later) == is_violation


@pytest.mark.parametrize(("invoked", "is_violation"), [(7, True), (5, False)])
def test_only_a_pending_dequeue_that_began_in_time_explains_an_overtaken_value(invoked, is_violation):
    calls = ("enqueue", "a", None, (0, 1)), ("enqueue", "b", None, (2, 3)), ("dequeue", None, "b", (4, 6))
    assert is_refuted(FifoQueue(), *calls, ("dequeue", None, None, (invoked, None))) == is_violation
