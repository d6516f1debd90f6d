"""Which failures of a recorded history are rejections of a plain class."""

import queue
import shlex

import pytest
from test_plain_classes import BOOK, Rooms, Taken, judge, record
from test_plain_replays import judge_both, overlap

import killpoint
from killpoint.properties import Complete, History, Invoke, Linearizable, verdict_of


def fail(function, argument, error, *before):
    """Return a history that ends with a failure."""
    number = len(before)
    ending = Complete(2 * number + 1, number, "last", number, "fail", None, error)
    return History([*record(*before), Invoke(2 * number, number, "last", number, function, argument), ending])


class Shelf:
    def __init__(self):
        self.books = {}

    def put(self, place):
        self.books[place] = "book"

    def get(self, place):
        return self.books[place]


PUT = ("put", 1, None)


@pytest.mark.parametrize(("place", "status"), [(1, "invalid"), (2, "valid")])
def test_an_exception_counts_although_the_model_does_not_name_it(place, status):
    assert judge_both(Shelf, fail("get", place, f"KeyError: {place}", PUT)) == status


def test_an_exception_of_a_library_counts():
    class Tray:
        def __init__(self):
            self.items = queue.Queue(1)

        def put(self, item):
            self.items.put_nowait(item)

    assert [judge(Tray, PUT, ("put", 2, answer)).status for answer in (queue.Full, queue.Empty)] == ["valid", "unknown"]


def test_an_exception_that_only_a_wrong_order_causes_is_no_fault():
    assert judge_both(Shelf, overlap(("get", 1, "book"), PUT)) == "valid"


@pytest.mark.parametrize("error", ["Taken", "Taken by ann", "hotel.Taken(1)", "('Taken', 1)", ":Taken", "<class 'hotel.Taken'>"])
def test_the_leading_name_of_an_error_decides(error):
    assert [judge_both(Rooms, fail("book", (room, "bob"), error, BOOK)) for room in (1, 2)] == ["valid", "invalid"]


@pytest.mark.parametrize("error", ["Occupied", "TakenAway: 1", "KeyError: 1", "RoomUnavailable", "hotel.NoDisk(2)", "('Occupied', 2)"])
def test_a_failure_that_may_be_a_rejection_makes_a_pass_unknown(error):
    history = fail("book", (2, "bob"), error, BOOK)
    assert judge_both(Rooms, history) == "unknown"
    assert "raise an exception of that name" in killpoint.check(history, Rooms).reason
    assert judge_both(Rooms, fail("book", (2, "bob"), error, BOOK, BOOK)) == "invalid"


@pytest.mark.parametrize(
    ("error", "declared"),
    [
        (None, ""),
        ("ReadTimeout", "ReadTimeout"),
        ("ConnectError: no", "ConnectError"),
        ("it's 503", "it's 503"),
        (("no-node", 2), "no-node"),
    ],
)
def test_only_a_declared_fault_is_dropped_and_the_verdict_shows_how(error, declared):
    history = fail("book", (2, "bob"), error, BOOK)
    assert judge_both(Rooms, history) == "unknown"
    assert f"--fault-error={shlex.quote(declared)}, or in Python with fault_errors={[declared]}" in killpoint.check(history, Rooms).reason
    assert killpoint.check(history, Rooms, fault_errors=["other", declared]).status == "valid"
    assert verdict_of(Linearizable(Rooms, fault_errors=declared), history).status == "valid"
    assert killpoint.check(history, Rooms, fault_errors=["other"]).status == "unknown"


def test_an_error_that_begins_with_failed_is_declared():
    assert [judge_both(Rooms, fail("book", (2, "bob"), error, BOOK)) for error in ("Failed: no", "Failed to pay")] == ["valid", "unknown"]


def test_a_declaration_hides_no_named_rejection():
    assert killpoint.check(fail("book", (2, "bob"), "Taken", BOOK), Rooms, fault_errors=["T", ""]).status == "invalid"


def test_fault_errors_need_a_plain_class_and_strings():
    with pytest.raises(ValueError, match="fault errors are for a plain class"):
        killpoint.check(record(("read", None, None)), "register", fault_errors=["x"])
    with pytest.raises(ValueError, match="the beginnings of errors"):
        Linearizable(Rooms, fault_errors=[TimeoutError])


def test_a_method_can_refuse_through_a_helper():
    class Card:
        def pay(self, amount):
            self._require(amount)

        def _require(self, amount):
            if amount > 20:
                raise Taken

        def read(self):
            return 20

    paid = ("pay", 1, None)
    assert [judge_both(Card, fail(*call, "no funds", paid)) for call in (("pay", 5), ("read", None))] == ["unknown", "valid"]


@pytest.mark.parametrize(("place", "status"), [(1, "unknown"), (2, "valid")])
def test_a_rejection_under_another_name_passes_only_where_the_model_refuses(place, status):
    assert judge_both(Shelf, fail("get", place, "NotFound", PUT)) == status


def test_a_failure_is_no_rejection_if_the_method_has_none():
    assert judge_both(Rooms, fail("guest", 1, "Resigned", BOOK)) == "valid"
    assert judge_both(Rooms, fail("book", (2, "bob"), "Resigned", BOOK, ("book", (1, "bob"), Taken))) == "unknown"


def test_a_rejection_of_a_library_casts_a_doubt_although_the_history_is_too_short_for_it():
    class Tray:
        def __init__(self):
            self.items = queue.Queue(9)

        def put(self, item):
            self.items.put_nowait(item)

    assert [judge_both(Tray, fail("put", 2, error, PUT)) for error in ("Full", "Full 2", "Resigned")] == ["unknown"] * 3


def test_an_exception_counts_that_only_a_repeated_call_causes():
    class Names:
        def __init__(self):
            self.free = {"ann"}

        def claim(self, name):
            self.free.remove(name)

    assert judge_both(Names, fail("claim", "ann", "KeyError: 'ann'")) == "invalid"


@pytest.mark.medium
def test_the_file_of_a_model_may_have_the_name_of_a_standard_module(tmp_path):
    source = tmp_path / "tabnanny.py"
    source.write_text("class Dry(Exception): ...\nclass Pen:\n    def draw(self, cm):\n        if cm > 99:\n            raise Dry\n")
    assert killpoint.check(fail("draw", 1, "Dry", ("draw", 1, None)), f"{source}:Pen").status == "invalid"


@pytest.mark.medium
@pytest.mark.real_time
def test_a_method_that_waits_is_undecided_at_the_timeout():
    waiting = type("Waiting", (), {"take": lambda self: queue.Queue().get()})
    assert "not decided within 0.1 s" in killpoint.check(fail("take", None, "Empty"), waiting, timeout=0.1).reason
