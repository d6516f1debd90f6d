"""Queue and set checkers find every planted violation, and allow the effects of unknown outcomes."""

import pytest
from tales import FAIL, INFO, Tale, invalid, unknown, valid

from killpoint.properties import (
    CounterBounds,
    CounterFinal,
    SequentialInserts,
    SetFinal,
    SetFull,
    TotalQueue,
    Value,
)
from killpoint.properties.workloads import Workload


def filled(*elements: Value) -> Tale:
    tale = Tale()
    for element in elements:
        tale.did("c1", "enqueue", element)
    return tale


def test_a_queue_that_gives_everything_back() -> None:
    valid(TotalQueue(), filled(1, 2, 3).did("c2", "dequeue", None, 2).did("c2", "drain", None, (1, 3)).did("c2", "dequeue"))
    valid(TotalQueue(exactly_once=True), filled(1, 1).did("c2", "drain", None, (1, 1)))


def test_an_element_that_never_comes_out_is_lost() -> None:
    tale = filled(1, 17).did("c2", "dequeue", None, 1)
    invalid(TotalQueue(), tale, "lost", "element 17 was put in by c1's enqueue (operation 1, ok at 0.400 s) and never came out (nothing")
    evidence = invalid(TotalQueue(), tale.did("c2", "drain", None, ()), "lost", "and never came out")
    assert evidence.operations == (1,)


def test_an_element_that_was_never_enqueued() -> None:
    invalid(TotalQueue(), filled(1).did("c2", "drain", None, (1, 2)), "unexpected", "element 2 came out with c2's drain")
    invalid(TotalQueue(), Tale().did("c2", "dequeue", None, 1).did("c1", "enqueue", 1), "unexpected", "by then")


def test_an_element_whose_enqueue_failed() -> None:
    tale = Tale().did("c1", "enqueue", 1, None, FAIL).did("c2", "dequeue", None, 1)
    invalid(TotalQueue(), tale, "aborted-read", "c1's enqueue (operation 0, fail at 0.200 s) did not put it in")


def test_an_element_that_comes_out_twice() -> None:
    tale = filled(1).did("c2", "dequeue", None, 1).did("c3", "dequeue", None, 1)
    assert "1 element more than once, which is allowed without exactly_once" in valid(TotalQueue(), tale).reason
    evidence = invalid(TotalQueue(exactly_once=True), tale, "duplicate", "element 1 came out 2 times, last with c3's dequeue")
    assert [line.split("(")[0].split()[1] for line in evidence.lines] == ["enqueue", "dequeue", "dequeue"]


def test_unknown_outcomes_of_a_queue() -> None:
    maybe = Tale().did("c1", "enqueue", 1, None, INFO)
    unknown(TotalQueue(), maybe, "nothing was tested")
    valid(TotalQueue(exactly_once=True), maybe.did("c2", "dequeue", None, 1))
    invalid(TotalQueue(exactly_once=True), maybe.did("c2", "dequeue", None, 1), "duplicate")
    taken = filled(1).did("c2", "dequeue", None, None, INFO)
    unknown(TotalQueue(), taken, "1 dequeue whose outcome is unknown may have taken as many")
    invalid(TotalQueue(), taken.did("c1", "enqueue", 2), "lost")
    unknown(TotalQueue(), filled(1, 2, 3).did("c2", "drain", None, None, INFO), "may have taken any number")


def test_an_undecided_queue_names_the_first_elements_that_never_came_out() -> None:
    tale = filled(*range(8)).did("c2", "dequeue", None, 0).did("c2", "drain", None, None, INFO)
    unknown(TotalQueue(), tale, "7 acknowledged elements never came out")
    unknown(TotalQueue(), tale, "any number: 1, put in by c1's enqueue (operation 1, ok at 0.400 s); 2, put in by c1's enqueue")
    unknown(TotalQueue(), tale, "5, put in by c1's enqueue (operation 5, ok at 1.200 s); and 2 more")


# -- sets ---------------------------------------------------------------------------------------------


def added(*elements: Value) -> Tale:
    tale = Tale()
    for element in elements:
        tale.did("c3", "add", element)
    return tale


def test_a_read_that_began_before_an_element_was_known_may_miss_it() -> None:
    """The read that shows it began even earlier."""
    tale = Tale().begin("c0", "read").did("c1", "read", None, ()).begin("c1", "add", 0).end("c0", (0,)).end("c1")
    assert valid(SetFull(), tale).reason == "1 element stayed once known"
    assert valid(SetFull(linearizable=True), tale).reason == "1 element stayed once known"


@pytest.mark.parametrize("prop", [SetFinal(), SetFull(), SetFull(linearizable=True)])
def test_a_set_that_keeps_what_it_is_given(prop: Workload) -> None:
    tale = added(1, 2).did("c3", "add", 3, None, INFO).did("c3", "add", 4, None, FAIL)
    valid(prop, tale.did("c1", "read", None, (1, 2)).did("c2", "read", None, (1, 2, 3)))


@pytest.mark.parametrize("prop", [SetFinal(), SetFull(), SetFull(linearizable=True)])
def test_a_set_that_was_never_read(prop: Workload) -> None:
    unknown(prop, added(1), "never read")
    unknown(prop, added(1).did("c1", "read", None, (1,), INFO), "never read")


@pytest.mark.parametrize("prop", [SetFinal(), SetFull()])
def test_an_element_that_is_lost(prop: Workload) -> None:
    tale = added(17).did("c1", "read", None, (17,)).did("c2", "read", None, (17,)).did("c1", "read", None, ())
    evidence = invalid(prop, tale, "lost", "element 17 was added by c3's add (operation 0, ok at 0.200 s)")
    assert evidence.operations[-1] == 3
    never = added(17).did("c1", "read", None, ())
    invalid(prop, never, "lost", "missing from")


def test_the_reason_describes_the_history_of_a_lost_element() -> None:
    tale = added(17).did("c1", "read", None, (17,)).did("c2", "read", None, (17,)).did("c1", "read", None, ())
    told = "element 17 was added by c3's add (operation 0, ok at 0.200 s), seen by 2 reads, last c2's read (operation 2, begun at 0.500 s)"
    evidence = invalid(SetFull(), tale, "lost", f"lost: {told}, and missing from c1's read (operation 3, begun at 0.700 s)")
    assert evidence.lines == (
        "c3 add(17)   0.100 s .. 0.200 s   -> None",
        "c2 read()    0.500 s .. 0.600 s   -> (17,)",
        "c1 read()    0.700 s .. 0.800 s   -> ()",
    )
    assert evidence.operations == (0, 2, 3)


@pytest.mark.parametrize("prop", [SetFinal(), SetFull()])
def test_the_first_read_that_misses_a_lost_element_is_named(prop: Workload) -> None:
    tale = added(17, 18).did("c1", "read", None, (18,)).did("c1", "read", None, (17, 18))
    for _ in range(3):
        tale.did("c2", "read", None, (18,))
    told = "last c1's read (operation 3, begun at 0.700 s), and missing from c2's read (operation 4, begun at 0.900 s) and from the 2 reads"
    evidence = invalid(prop, tale, "lost", told)
    assert evidence.operations == (0, 3, 4)


def test_the_evidence_of_a_lost_element_has_the_read_that_made_it_known() -> None:
    """The last read that shows it overlaps the first that does not, so that one alone would prove nothing."""
    tale = Tale().did("c3", "add", 1, None, INFO).did("c1", "read", None, (1,))
    tale.begin("c1", "read").did("c2", "read", None, ()).end("c1", (1,))
    evidence = invalid(SetFull(), tale, "lost", "has an add of unknown outcome, seen by 2 reads")
    assert evidence.operations == (2, 1, 3)


def test_a_stale_read_cites_the_read_where_the_element_reappears() -> None:
    tale = added(1).did("c1", "read", None, (1,)).did("c2", "read", None, ()).did("c1", "read", None, (1,)).did("c2", "read", None, ())
    told = "missing from c2's read (operation 2, begun at 0.500 s), and seen again by c1's read (operation 3, begun at 0.700 s)"
    evidence = invalid(SetFull(linearizable=True), tale.did("c1", "read", None, (1,)), "stale", told)
    assert evidence.operations == (0, 1, 3, 2)


@pytest.mark.parametrize("prop", [SetFinal(), SetFull()])
def test_an_element_that_is_in_a_read_twice(prop: Workload) -> None:
    invalid(prop, added(1, 2).did("c1", "read", None, (1, 2, 1)), "duplicate", "element 1 is 2 times in c1's read (operation 2, ok")


def test_the_duplicate_check_fires() -> None:
    # Jepsen's check tests whether an element's frequency is below one, so it never fires.
    read = (1, 2, 2, 3, 3, 3)
    frequencies = {element: read.count(element) for element in read}
    assert {element for element, times in frequencies.items() if times < 1} == set()
    for prop in (SetFinal(), SetFull(), SetFull(linearizable=True)):
        evidence = invalid(prop, added(1, 2, 3).did("c1", "read", None, read), "duplicate", "element 2 is 2 times in c1's read")
        assert evidence.lines[1].startswith("element 3 is 3 times in c1's read")
        valid(prop, added(1, 2, 3).did("c1", "read", None, (1, 2, 3)))


@pytest.mark.parametrize("prop", [SetFinal(), SetFull()])
def test_an_element_that_was_not_added(prop: Workload) -> None:
    invalid(prop, added(1).did("c1", "read", None, (1, 9)), "unexpected", "never added")
    invalid(prop, added(1).did("c1", "read", None, (1, 2)).did("c3", "add", 2), "unexpected", "only added later")
    invalid(prop, added(1).did("c3", "add", 2, None, FAIL).did("c1", "read", None, (1, 2)), "aborted-read", "did not add it")


def test_a_stale_read_violates_only_a_linearizable_set() -> None:
    tale = added(1, 2).did("c1", "read", None, (1,)).did("c2", "read", None, (1, 2))
    assert "1 element missing from a read for a while, which is allowed" in valid(SetFull(), tale).reason
    invalid(SetFull(linearizable=True), tale, "stale", "element 2 was added by")
    shown = Tale().did("c3", "add", 1, None, INFO).did("c1", "read", None, (1,)).did("c1", "read", None, ()).did("c1", "read", None, (1,))
    invalid(SetFull(linearizable=True), shown, "stale", "element 1 has an add of unknown outcome, seen by 1 read, last")


def test_a_read_that_overlaps_an_add_may_miss_it() -> None:
    tale = added(1).begin("c1", "read").begin("c3", "add", 2).end("c3").end("c1", (1,))
    assert "1 element never read after being known" in valid(SetFull(linearizable=True), tale).reason
    assert "1 add ended only after the final read had begun" in valid(SetFinal(), tale).reason
    unknown(SetFull(), Tale().begin("c1", "read").did("c3", "add", 2).end("c1", ()), "no element was read after it was known")


def test_an_insert_that_is_missing_behind_a_later_one() -> None:
    tale = Tale().did("c1", "read", 5, (5, (None, "5_1", "5_0"))).did("c2", "read", 5, (5, (None, None, None)))
    valid(SequentialInserts(), tale)
    valid(SequentialInserts(), tale.did("c2", "read", 5, (5, ("5_2", None)), INFO))
    said = "c3's read (operation 3, ok at"
    invalid(SequentialInserts(), tale.did("c3", "read", 5, (5, ("5_2", None, "5_0"))), "insert-missed", said)
    unknown(SequentialInserts(), Tale().did("c1", "read", 5, None, INFO), "nothing was ever read")


# -- explanations --------------------------------------------------------------------------------------


def test_an_element_that_several_reads_show_later_is_not_said_to_be_seen_by_one_only() -> None:
    tale = Tale().did("c1", "add", 5).did("c2", "read", None, ()).did("c2", "read", None, (5,)).did("c3", "read", None, (5,))
    invalid(SetFull(linearizable=True), tale, "stale", "and first seen by c2's read (operation 2, begun at 0.500 s)")


def test_a_later_enqueue_does_not_explain_a_duplicate() -> None:
    tale = filled(5).did("c2", "dequeue", None, 5).did("c3", "dequeue", None, 5).did("c1", "enqueue", 5).did("c2", "dequeue")
    evidence = invalid(TotalQueue(exactly_once=True), tale, "duplicate", "and had been put in 1 time by then")
    assert evidence.operations == (0, 1, 2)
    assert "element 5 was put in by c1's enqueue (operation 3, ok at 0.800 s) and did not come out after that" in evidence.lines[-1]


def test_an_enqueue_of_unknown_outcome_is_not_said_to_have_put_anything_in() -> None:
    tale = Tale().did("c1", "enqueue", 5, None, INFO).did("c2", "dequeue", None, 5).did("c3", "dequeue", None, 5)
    invalid(TotalQueue(exactly_once=True), tale, "duplicate", "and had been put in at most 1 time by then")


def test_a_loss_counts_only_dequeues_since_the_enqueue() -> None:
    tale = filled(5, 5).did("c2", "dequeue", None, 5).did("c2", "dequeue")
    said = "from c1's enqueue (operation 0, ok at 0.200 s) on element 5 was put in 2 times and came out 1 time"
    invalid(TotalQueue(), tale, "lost", said)


def test_a_counter_that_was_read_before_the_last_operation_is_not_said_to_be_unread() -> None:
    tale = Tale().did("c1", "add", 5).did("c1", "read", None, 5).did("c1", "add", 1, None, FAIL)
    valid(CounterFinal(), tale)
    unknown(CounterFinal(), tale.did("c1", "read", None, None, INFO), "no process ended with a read that began after the last change")


def test_a_low_counter_read_mentions_possible_decrements() -> None:
    tale = Tale().did("c1", "add", 5).did("c2", "add", -1, None, INFO).did("c1", "read", None, 1)
    said = "returned 1, and acknowledged operations, minus all possible decrements, make it at least 4"
    invalid(CounterBounds(), tale, "below-bounds", said)


@pytest.mark.parametrize("initial", [0, 4])
def test_a_counter_may_read_none_only_before_an_addition(initial: int) -> None:
    tale = Tale().did("c1", "read", None, None).did("c1", "add", 5)
    valid(CounterBounds(initial=initial), tale)
    tale = tale.did("c1", "read", None, None)
    invalid(CounterBounds(initial=initial), tale, "below-bounds", "returned None")
    invalid(CounterFinal(initial=initial), tale, "wrong-sum")
