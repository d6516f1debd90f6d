"""A NaN that a system has kept is an error of the test, and never a violation."""

from dataclasses import dataclass, field

import pytest

from killpoint.properties import (
    Agreement,
    Complete,
    Converges,
    Durable,
    History,
    Incident,
    Invoke,
    NoDuplicates,
    Observe,
    Outcome,
    SetFinal,
    SetFull,
    Status,
    TotalQueue,
    verdict_of,
)
from killpoint.properties.graph_check import check_on_graph
from killpoint.properties.values.snapshots import take_snapshot


def make_reading(number="nan"):
    return "boiler", float(number)


def store_and_read(write, read, item, found):
    stored = [Invoke(0, 0.0, "c1", 0, write, item), Complete(1, 1.0, "c1", 0, Outcome.OK, None), Incident(2, 2.0, "calm", None, {})]
    return [*stored, Invoke(3, 3.0, "c1", 1, read, None), Complete(4, 4.0, "c1", 1, Outcome.OK, found)]


@pytest.mark.parametrize(
    ("prop", "write", "read"),
    [(Durable("add", "read"), "add", "read"), (SetFinal(), "add", "read"), (SetFull(), "add", "read"), (TotalQueue(), "enqueue", "drain")],
)
def test_a_stored_nan_is_an_error_but_one_that_replaces_a_number_is_a_violation(prop, write, read):
    with pytest.raises(ValueError, match=r"holds NaN.*record it as a string"):
        verdict_of(prop, store_and_read(write, read, make_reading(), (make_reading(),)))
    assert verdict_of(prop, store_and_read(write, read, make_reading(7), (make_reading(),))).status is Status.INVALID


def observe(*readings):
    events = [Observe(place, 0.0, f"n{place}", 1, {"state": reading}) for place, reading in enumerate(readings)]
    return [*events, Incident(len(events), 1.0, "calm", None, {})]


@pytest.mark.parametrize("prop", [Agreement("state"), Converges("state")])
def test_two_nans_are_an_error_but_one_beside_a_number_is_a_violation(prop):
    with pytest.raises(ValueError, match=r"holds NaN.*record it as a string"):
        verdict_of(prop, observe(make_reading(), make_reading()))
    assert verdict_of(prop, observe(make_reading(), make_reading(7))).status is Status.INVALID


@pytest.mark.parametrize("prop", [NoDuplicates("read"), NoDuplicates("read", across=True)])
@pytest.mark.parametrize(("other", "status"), [("boiler", Status.INVALID), ("pump", Status.VALID)])
def test_the_copy_of_an_item_with_a_nan_is_a_duplicate(prop, other, status):
    found = make_reading(), (other, float("nan"))
    assert verdict_of(prop, store_and_read("add", "read", 1, found)).status is status


@dataclass(frozen=True)
class Reading:
    sensor: int
    celsius: float
    received: int = field(compare=False)


@pytest.mark.parametrize(
    "make_pair",
    [
        lambda number: (Reading(1, number(), 0), Reading(1, number(), 1)),
        lambda number: (Reading(1, number(), 0), Reading(2, number(), 0)),
        lambda number: ((1, number()), (1.0, number())),
        lambda number: ((1, number()), (number(), 1)),
        lambda number: (frozenset({1, number()}), frozenset({number(), 1.0})),
        lambda number: (frozenset({1, number()}), (1, number())),
        lambda number: ({"id": 1, "celsius": number()}, {"celsius": number(), "id": 1.0}),
        lambda number: ({"celsius": number()}, frozenset({("celsius", number())})),
    ],
)
def test_items_with_a_nan_are_duplicates_exactly_if_they_are_with_a_number(make_pair):
    def judge(text):
        found = take_snapshot(make_pair(lambda: float(text)))
        return verdict_of(NoDuplicates("read"), store_and_read("add", "read", 1, found)).status

    assert judge("nan") is judge("1.5")


@pytest.mark.parametrize("prop", [NoDuplicates("read"), NoDuplicates("read", across=True), NoDuplicates(observed="state")])
def test_the_graph_confirms_the_copy_of_an_item_with_a_nan(prop):
    found = make_reading(), make_reading()
    history = History(observe(found) if prop.observed else store_and_read("add", "read", 1, found))
    assert check_on_graph(verdict_of(prop, history), [prop], history).status == "confirmed"
