"""`Agreement` finds two values for one key, whichever hosts observe them."""

import pytest

from killpoint.properties import Agreement, HistoryError, Observe, verdict_of


def observations(*steps):
    return [Observe(index, index / 10, host, incarnation, values) for index, (host, incarnation, values) in enumerate(steps, 1)]


@pytest.mark.parametrize(
    ("host", "incarnation", "subject"),
    [("n2", 1, "n1 and n2 disagree"), ("n1", 2, "n1 before and after a restart disagrees"), ("n1", 1, "n1 changed its decision")],
)
def test_a_second_value_for_a_key_fails(host, incarnation, subject):
    events = observations(("n1", 1, {"chosen": (3, "a")}), ("n3", 1, {"chosen": (4, "b")}), (host, incarnation, {"chosen": (3, "b")}))
    verdict = verdict_of(Agreement("chosen"), events)
    assert verdict.reason == f"{subject} on 3: 'a' against 'b'"
    assert (verdict.evidence.kind, verdict.evidence.events) == ("disagreement", (1, 3))


def test_equal_values_hold_and_none_is_a_value():
    same = observations(("n1", 1, {"slot": 1, "chosen": None}), ("n2", 1, {"slot": 1, "chosen": None}), ("n2", 1, {"slot": 2}))
    assert verdict_of(Agreement("chosen", key="slot"), same).reason == "all 1 repeated decisions agree"
    other = observations(("n1", 1, {"slot": 1, "chosen": None}), ("n2", 1, {"slot": 1, "chosen": 0}))
    assert verdict_of(Agreement("chosen", key="slot"), other).status == "invalid"


@pytest.mark.parametrize(("prop", "message"), [(Agreement("chosen"), "needs a pair"), (Agreement("chosen", key="slot"), "without slot")])
def test_an_observation_of_another_shape_is_an_error(prop, message):
    with pytest.raises(HistoryError, match=message):
        verdict_of(prop, observations(("n1", 1, {"chosen": 5})))


@pytest.mark.parametrize(
    ("reports", "count"),
    [
        ([("n1", 1), ("n2", 2), ("n1", 3)], 3),
        ([("n1", 1), ("n2", 1)], 1),
        ([("n1", 1), ("n1", 2)], 0),
        ([("n1", ("n1", 1)), ("n2", ("n2", 1))], 0),
        ([], 0),
    ],
    ids=["several hosts", "one key twice", "one host", "private keys", "nothing"],
)
def test_a_decision_counts_only_if_it_could_have_conflicted(reports, count):
    monitor = Agreement("owner", key="epoch").start()
    for event in observations(*((host, 1, {"epoch": key, "owner": "x"}) for host, key in reports)):
        assert monitor.feed(event) is None
    judged = monitor.count_judged()
    assert (judged.count, judged.needs[0].met) == (count, bool(reports))
