"""A planted violation for every pattern of every specialized checker."""

import pytest
from rows import Row, ask, cas, pop, push, put, read, rows, take, write

from killpoint.properties import (
    CasRegister,
    Counter,
    FifoQueue,
    GrowSet,
    Linearizable,
    PriorityQueue,
    Register,
    Set,
    Specification,
    Stack,
    Status,
    UnorderedQueue,
)
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.linearizability.search import LinearizationSearch
from killpoint.properties.linearizability.specialized import conflict, method

PLANTED: dict[str, tuple[Specification, list[Row], str]] = {
    "queue: out of nothing": (FifoQueue(), [put(1, 0, 1), take(2, 2, 3)], "nobody put 2 in"),
    "queue: before it was in": (FifoQueue(), [take(1, 0, 1), put(1, 2, 3)], "1 was taken before it was put in"),
    "queue: twice": (FifoQueue(), [put(1, 0, 1), take(1, 2, 3), take(1, 4, 5)], "1 was put in once and taken twice"),
    "queue: overtaken": (
        FifoQueue(),
        [put(1, 0, 1), put(2, 2, 3), take(2, 4, 5), take(1, 6, 7)],
        "1 was in the queue before 2 was put in, and 2 was out before anybody took 1",
    ),
    "queue: lost": (
        FifoQueue(),
        [put(1, 0, 1), put(2, 2, 3), take(2, 4, 5)],
        "1 was in the queue before 2 was put in, and 2 was out before anybody took 1",
    ),
    "queue: more lost than crashed clients took": (
        FifoQueue(),
        [put(1, 0, 1), put(2, 2, 3), put(3, 4, 5), take(None, 6, None), take(3, 7, 8)],
        "2 was in the queue before 3 was put in, and 3 was out before anybody took 2; 2 values were overtaken, and 1 pending",
    ),
    "queue: a crashed client that came too late": (
        FifoQueue(),
        [put(1, 0, 1), put(2, 2, 3), take(2, 4, 5), take(None, 6, None)],
        "1 was in the queue before 2 was put in, and 2 was out before anybody took 1",
    ),
    "queue: not empty": (FifoQueue(), [put(1, 0, 1), take(None, 2, 3), take(1, 4, 5)], "there was a value in it all the time"),
    "queue: never empty": (
        FifoQueue(),
        [put(1, 0, 1), put(2, 2, 4), take(None, 3, 9), take(1, 6, 7), take(2, 10, 11)],
        "there was a value in it all the time",
    ),
    "stack: crossed": (
        Stack(),
        [push(1, 0, 1), push(2, 2, 3), pop(1, 4, 5), pop(2, 6, 7)],
        "no order of pushes lets 1, 2 be popped at those times in last-in, first-out order",
    ),
    "stack: buried": (
        Stack(),
        [push(1, 0, 1), push(2, 2, 3), pop(1, 4, 5)],
        "no order of pushes lets 1, 2 be popped at those times in last-in, first-out order",
    ),
    "stack: held by several": (
        Stack(),
        [push(1, 0, 1), push(2, 2, 3), push(3, 4, 6), pop(1, 5, 8), pop(2, 7, 13), pop(3, 11, 14)],
        "no order of pushes lets 1, 2, 3 be popped at those times",
    ),
    "stack: out of nothing": (Stack(), [pop(1, 0, 1)], "nobody put 1 in"),
    "stack: before it was in": (Stack(), [pop(1, 0, 1), push(1, 2, 3)], "1 was taken before it was put in"),
    "stack: twice": (Stack(), [push(1, 0, 1), pop(1, 2, 3), pop(1, 4, 5)], "1 was put in once and taken twice"),
    "stack: not empty": (Stack(), [push(1, 0, 1), pop(None, 2, 3)], "there was a value in it all the time"),
    "priorities: a higher one is inside": (
        PriorityQueue(),
        [put(1, 0, 1, "insert"), put(2, 2, 3, "insert"), take(2, 4, 5, "poll"), take(1, 6, 7, "poll")],
        "there was a value of higher priority than 2 in it all the time",
    ),
    "priorities: one of several is inside": (
        PriorityQueue(),
        [put(2, 0, 1, "insert"), put(1, 2, 3, "insert"), put(3, 4, 5, "insert"), take(3, 6, 11, "poll"), take(1, 8, 9, "poll")],
        "there was a value of higher priority than 3 in it all the time",
    ),
    "priorities: greatest first": (
        PriorityQueue(greatest_first=True),
        [put(1, 0, 1, "insert"), put(2, 2, 3, "insert"), take(1, 4, 5, "poll")],
        "there was a value of higher priority than 1 in it all the time",
    ),
    "priorities: out of nothing": (PriorityQueue(), [take(1, 0, 1, "poll")], "nobody put 1 in"),
    "priorities: not empty": (PriorityQueue(), [put(1, 0, 1), take(None, 2, 3)], "there was a value in it all the time"),
    "set: nobody added": (Set(), [ask("x", True, 0, 1)], "nobody added 'x'"),
    "set: removed without an add": (Set(), [("remove", "x", True, 0, 1)], "nobody added 'x'"),
    "set: there too early": (Set(), [ask("x", True, 0, 1), ("add", "x", True, 2, 3)], "'x' was added once, and nobody removed it"),
    "set: not there": (Set(), [("add", "x", None, 0, 1), ask("x", False, 2, 3)], "'x' was added once, and nobody removed it"),
    "set: there too late": (
        Set(),
        [("add", "x", True, 0, 1), ("remove", "x", True, 2, 3), ask("x", True, 4, 5)],
        "'x' was added once and removed once",
    ),
    "set: removed before it was added": (
        Set(),
        [("remove", "x", True, 0, 1), ("add", "x", True, 2, 3)],
        "'x' was added once and removed once",
    ),
    "set: absent in between": (
        Set(),
        [("add", "x", True, 0, 1), ask("x", False, 2, 3), ask("x", True, 4, 5), ("remove", "x", True, 6, 7)],
        "'x' was added once and removed once",
    ),
    "set: whatever the remove did": (
        Set(),
        [("add", "x", None, 0, 1), ("remove", "x", None, 2, 3), ask("x", True, 4, 5)],
        "'x' was added once, and removed at most once",
    ),
    "growing set: nobody added": (GrowSet(), [read((1,), 0, 1)], "nobody added 1"),
    "growing set: too early": (GrowSet(), [read((1,), 0, 1), ("add", 1, None, 2, 3)], "1 was read before its add was invoked"),
    "growing set: not there": (GrowSet(), [("add", 1, 1, 0, 1), read((), 2, 3)], "1 was added before, and a read of p1 does not show it"),
    "growing set: gone": (
        GrowSet(),
        [("add", 1, None, 0, None), read((1,), 1, 2), read((), 3, 4)],
        "1 was read before, and is not in the set any more",
    ),
    "growing set: incomparable": (
        GrowSet(),
        [("add", 1, None, 0, 9), ("add", 2, None, 1, 8), read((1,), 2, 6), read((2,), 3, 7)],
        "one read shows 1 and not 2, the other the other way round",
    ),
    "growing set: in the wrong order": (
        GrowSet(),
        [("add", 1, None, 0, 1), read((2,), 2, 5), ("add", 2, None, 3, 4)],
        "1 was added before, and a read of p1 does not show it",
    ),
    "growing set: adds in the wrong order": (
        GrowSet(),
        [read((2,), 0, 9), ("add", 1, None, 1, 2), ("add", 2, None, 3, 4)],
        "a read shows 2 and not 1, which was there first",
    ),
    "growing set: twice": (GrowSet(), [("add", 1, None, 0, 1), read((1, 1), 2, 3)], "no set has 1 in it twice"),
    "counter: too much": (Counter(), [("inc", None, None, 0, 1), read(2, 2, 3)], "the additions by then total 1 at most"),
    "counter: too little": (Counter(), [("inc", None, None, 0, 1), read(0, 2, 3)], "the additions by then total 1 at least"),
    "counter: too little of different steps": (
        Counter(),
        [("add", 5, None, 0, 1), ("add", -2, None, 2, None), read(2, 3, 4)],
        "the additions by then total 3 at least",
    ),
    "counter: backwards": (
        Counter(),
        [("inc", None, None, 0, 9), read(1, 1, 2), read(0, 3, 4)],
        "it only ever grows",
    ),
    "counter: in steps": (Counter(), [("add", 2, None, 0, 9), read(1, 1, 2)], "it goes in steps of 2, and begins with 0"),
    "counter: a deadline between two reads": (
        Counter(),
        [("inc", None, None, 0, 20), read(1, 1, 2), ("inc", None, None, 3, 4), read(1, 5, 6)],
        "the earlier additions total 2",
    ),
    "counter: a deadline that only schedules show": (
        Counter(),
        [
            *(("inc", None, None, 0, 40), read(1, 1, 2), ("inc", None, None, 3, 4), read(2, 5, 6)),
            *(("inc", None, None, 7, 8), read(2, 9, 10)),
        ],
        "the earlier additions total 3",
    ),
    "register: two at once": (
        Register(),
        [write(1, 0, 9), write(2, 1, 10), read(1, 2, 3), read(2, 4, 5), read(1, 6, 7)],
        "one value would have to be there before, during and after the other",
    ),
    "chain: never written": (CasRegister(), [cas(7, 8, 0, 1)], "nobody wrote 7"),
    "chain: never read": (CasRegister(), [cas(None, 8, 0, 1), read(9, 2, 3)], "nobody wrote 9"),
    "chain: replaced twice": (
        CasRegister(),
        [write(1, 0, 1), cas(1, 2, 2, 5), cas(1, 3, 3, 6)],
        "cas(1, 2) of p1 and cas(1, 3) of p2 replaced 1, which was written only once",
    ),
    "chain: stale read": (
        CasRegister(),
        [write(1, 0, 1), cas(1, 2, 2, 3), read(1, 4, 5)],
        "2 came after 1, but was there before p2's read of 1 was invoked",
    ),
    "chain: read before it was there": (CasRegister(), [read(2, 0, 1), cas(None, 2, 2, 3)], "2 was read before its cas was invoked"),
    "chain: in the wrong order": (
        CasRegister(),
        [cas(1, 2, 0, 1), cas(None, 1, 2, 3)],
        "2 came after 1, but was there before p1's cas(None, 1) was invoked",
    ),
    "chain: a circle": (
        CasRegister(),
        [cas(1, 2, 0, 3), cas(2, 1, 1, 4)],
        "cas(2, 1) of p1 and cas(1, 2) of p0 would have to come before each other",
    ),
    "chain: itself": (CasRegister(), [cas(1, 1, 0, 3)], "only cas(1, 1) of p0, which expects it, wrote 1"),
    "chain: replaced twice, and never written": (CasRegister(), [cas(1, 2, 0, 3), cas(1, 3, 1, 4)], "nobody wrote 1"),
    "chain: the beginning replaced twice": (
        CasRegister(),
        [cas(None, 2, 0, 3), cas(None, 3, 1, 4)],
        "cas(None, 2) of p0 and cas(None, 3) of p1 replaced None, which was there in the beginning only",
    ),
    "chain: crashed, and seen too late": (
        CasRegister(),
        [write(1, 0, 1), cas(1, 2, 2, None), cas(2, 3, 3, None), read(3, 4, 5), read(1, 6, 7)],
        "3 came after 1, but was there before p4's read of 1 was invoked",
    ),
    "chain: two chains at once": (
        CasRegister(),
        [write(1, 0, 9), write(5, 1, 10), cas(1, 2, 2, 3), cas(5, 6, 4, 5), cas(2, 3, 6, 7)],
        "one value would have to be there before, during and after the other",
    ),
    "chain: two at the same time": (
        CasRegister(),
        [write(1, 0, 1), write(5, 2, 3), cas(1, 2, 4, 5), cas(5, 6, 6, 7)],
        "the register would have to hold two values at the same time",
    ),
}


@pytest.mark.parametrize("which", PLANTED)
def test_planted_violations_are_found_and_explained(which: str) -> None:
    specification, given, why = PLANTED[which]
    history = rows(*given)
    assert LinearizationSearch(specification, history).run(1 << 30) is False, "the planted pattern is not a violation"
    found = conflict(specification, history)
    assert found is not None
    assert found.operations
    assert found.why.startswith(why), found.why
    judge = found.specification or specification
    assert LinearizationSearch(judge, found.operations).run(1 << 30) is False
    verdict = Linearizable(specification).judge(history)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "cannot-be-placed"
    assert any("cannot be placed" in line for line in verdict.evidence.lines)
    assert analyse(specification, history).method == method(specification)


def test_a_note_about_a_different_read_names_its_process() -> None:
    """The first read contains an element before its add, and the last read lacks it.  The note is about the last read."""
    history = rows(read((1,), 0, 1), ("add", 1, None, 2, 3), read((), 4, 5))
    verdict = Linearizable(GrowSet()).judge(history)
    assert verdict.evidence is not None
    assert "p0 read()" in verdict.evidence.lines[0]
    assert verdict.evidence.lines[1] == "(1 was added before, and a read of p2 does not show it)"


def test_the_reported_state_excludes_the_stuck_operations_own_write() -> None:
    history = rows(cas(0, 2, 0, 1), cas(1, 0, 2, None))
    verdict = Linearizable(CasRegister()).judge(history)
    assert verdict.evidence is not None
    assert "the register holds None, and it expects 0; no call has changed the initial state" in verdict.evidence.lines[0]


@pytest.mark.parametrize("specification", [FifoQueue(), PriorityQueue(), UnorderedQueue()])
def test_an_unrelated_dequeue_is_not_blamed_for_a_nonempty_queue(specification: Specification) -> None:
    history = rows(put(3, 0, 1), put(0, 2, 6), take(0, 3, 5), put(3, 4, 7), take(None, 8, 9))
    if isinstance(specification, FifoQueue):
        history = rows(put(0, 0, 1), put(3, 2, 3), take(0, 4, 5), put(3, 6, 7), take(None, 8, 9))
    verdict = Linearizable(specification).judge(history)
    assert verdict.evidence is not None
    (line,) = [line for line in verdict.evidence.lines if "cannot be placed" in line]
    assert line.endswith("3 is in it, so it is not empty; enqueue(3) of p3 had returned before it began")
