"""Each comparison between a plain class and a history, beside a history that differs only in that point."""

from collections import deque
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum

import pytest
from test_plain_classes import BOOK, LOST, LongTaken, Rooms, Taken, judge

from killpoint import Recorder, any_of, any_value
from killpoint.properties import Linearizable, SpecificationError, Status
from killpoint.properties.models.plain.instances import InstanceCopier


class Color(Enum):
    RED = "red"


@dataclass
class Point:
    x: int
    y: int


@pytest.mark.parametrize(
    ("result", "right", "wrong"),
    [
        ([1, 2], (1, 2), (2, 1)),
        ([1, 2], (1, 2), (1, 2, 3)),
        ({1, 2}, (2, 1), (2, 1, 3)),
        ({1, 2}, (2, 1), (1, 1)),
        ([1, 1, 2], (1, 1, 2), (1, 2, 2)),
        ({"a": 1}, (("a", 1),), (("a", 1), ("b", 2))),
        ({"a": 1, "b": 2}, (("b", 2), ("a", 1)), (("a", 1), ("b", 3))),
        ({"a": 1, "b": 2}, (("b", 2), ("a", 1)), (("a", 1), ("c", 2))),
        ({"a": 1, "b": 2}, (("b", 2), ("a", 1)), (("a", 1), ("a", 1))),
        (Point(1, 2), (("x", 1), ("y", 2)), (("x", 1), ("y", 3))),
        (Color.RED, "red", "blue"),
        (None, None, 0),
    ],
)
def test_every_part_of_a_result_is_compared(result, right, wrong):
    class Constant:
        def get(self):
            return result

    assert [judge(Constant, ("get", None, answer)).status for answer in (right, wrong)] == ["valid", "invalid"]


class RateLimiter:
    """Admits a user unless that user has had one of the last three admissions."""

    def __init__(self):
        self.admitted = deque(maxlen=3)

    def admit(self, user):
        if user in self.admitted:
            return False
        self.admitted.append(user)
        return True


@pytest.mark.parametrize(("others", "is_admitted"), [("bc", False), ("bcd", True), ("bcdefg", True)])
def test_a_bounded_deque_forgets_its_oldest_item_in_every_copy_of_a_model(others, is_admitted):
    before = [("admit", user, True) for user in "a" + others]
    statuses = [judge(RateLimiter, *before, ("admit", "a", answer)).status for answer in (is_admitted, not is_admitted)]
    assert statuses == ["valid", "invalid"]


def test_the_copy_of_a_deque_has_its_bound():
    """A verdict would not show the loss, because a replay corrects it."""
    assert InstanceCopier({}, {}).copy(RateLimiter()).admitted.maxlen == 3


class ClosedError(Exception): ...


class Hotel(Rooms):
    def book(self, room, guest):
        if room == 13:
            raise ClosedError
        if room == 14:
            raise LongTaken
        super().book(room, guest)


@pytest.mark.parametrize(
    ("room", "rejection", "status"),
    [(13, ClosedError, "valid"), (13, Taken, "invalid"), (1, ClosedError, "invalid"), (14, LongTaken, "valid"), (14, Taken, "invalid")],
)
def test_a_rejection_must_have_the_class_of_the_models_or_a_subclass(room, rejection, status):
    assert judge(Hotel, BOOK, ("book", (room, "bob"), rejection)).status == status


class Tickets:
    def __init__(self):
        self.issued = []

    def issue(self):
        self.issued.append(any_value(unlike=self.issued))
        return self.issued[-1]

    def pair(self):
        ticket = any_value()
        return ticket, ticket

    def show(self):
        return self.issued

    def pick(self):
        return any_of(self.issued)


@pytest.mark.parametrize(
    ("calls", "status"),
    [
        ([("issue", None, 7)], "valid"),
        ([("issue", None, None)], "invalid"),
        ([("pair", None, (7, 7))], "valid"),
        ([("pair", None, (7, 8))], "invalid"),
        ([("issue", None, LOST), ("issue", None, LOST), ("show", None, (7, 8))], "valid"),
        ([("issue", None, LOST), ("issue", None, LOST), ("show", None, (7, 7))], "invalid"),
        ([("issue", None, 7), ("issue", None, LOST), ("show", None, (7, 7))], "invalid"),
        ([("issue", None, LOST), ("show", None, (7,)), ("show", None, (8,))], "invalid"),
        ([("issue", None, 7), ("issue", None, 8), ("pick", None, 7), ("pick", None, 8)], "valid"),
        ([("issue", None, 7), ("issue", None, 8), ("pick", None, 9)], "invalid"),
    ],
)
def test_a_value_that_the_server_picks_is_one_value_and_keeps_its_conditions(calls, status):
    assert judge(Tickets, *calls).status == status


def test_a_rejection_that_changes_the_state_is_a_faulty_model():
    class Careless(Rooms):
        def book(self, room, guest):
            self.guests[guest] = None
            super().book(room, guest)

    with pytest.raises(SpecificationError, match="a rejection has no effect"):
        judge(Careless, BOOK, ("book", (1, "bob"), Taken))


@pytest.mark.parametrize("error", [Taken("room 1"), Taken])
def test_an_exception_given_to_fail_is_checked_as_a_rejection(error):
    log = Recorder()
    with log.call("c1", "book", (1, "ann")) as attempt:
        attempt.fail(error)
    assert Linearizable(Rooms).judge(log.history().operations).status == "invalid"


@dataclass
class Entry:
    number: float
    note: object = field(default="", compare=False)


class Cell:
    def __init__(self):
        self.value = None

    def put(self, value):
        self.value = value

    def get(self):
        return self.value

    def show(self):
        return repr(self.value)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ([1], (1,)),
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}),
        (Entry(1, "a"), Entry(1, "b")),
        (Decimal("1.0"), Decimal("1.00")),
    ],
)
def test_a_method_can_distinguish_equal_arguments(one, other):
    first = [("put", one, None), ("show", None, repr(one)), ("put", 0, None), ("put", other, None)]
    assert judge(Cell, *first, ("show", None, repr(other))).status is Status.VALID
    assert judge(Cell, *first, ("show", None, repr(one))).status is Status.INVALID


@pytest.mark.parametrize("value", [{"a": float("nan")}, [float("nan")], Entry(float("nan"))])
def test_a_nan_in_a_container_is_neither_a_violation_nor_a_fault_of_the_model(value):
    assert judge(Cell, ("put", value, None)).status is Status.VALID
    with pytest.raises(SpecificationError, match=r"the argument of p0 put .* equals nothing, not even itself"):
        judge(Cell, ("put", value, None), ("get", None, value))


def test_a_nan_in_a_field_that_is_not_compared_hides_no_violation():
    assert judge(Cell, ("put", Entry(1, float("nan")), None), ("get", None, Entry(2))).status is Status.INVALID
