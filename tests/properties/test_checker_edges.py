"""Each checker on pairs of histories that differ in one detail, which changes the verdict."""

import pytest
from tales import FAIL, INFO, OK, Tale

from killpoint import properties as p
from killpoint.properties import verdict_of
from killpoint.properties.consistency import BoundedStaleness, SessionGuarantee
from killpoint.properties.models.versioned_register import VersionedRegister


def judge(prop, tale):
    """Return the status of a history.  The monitor of a run and the check of a recorded history must agree on it."""
    status = prop.judge(tale.operations).status
    assert verdict_of(prop, tale.events).status is status
    return status


def tell(*calls):
    """Return a history without overlaps.  A call is a function with an optional argument, result, outcome and error."""
    tale = Tale()
    for number, call in enumerate(calls):
        tale.did(f"c{number}", *call)
    return tale


@pytest.mark.parametrize(("error", "status"), [(None, "invalid"), ("no leader", "valid")])
def test_a_failed_cas_shows_another_value_only_if_it_has_no_error(error, status):
    tale = tell(("write", 1), ("cas", (1, 2), None, FAIL, error))
    assert judge(p.Linearizable(p.CasRegister(failed_cas_observes=True)), tale) == status


@pytest.mark.parametrize(("token", "status"), [(4, "invalid"), (5, "invalid"), (6, "valid")])
@pytest.mark.parametrize("client", ["a", "b"])
def test_each_new_hold_needs_a_greater_token(client, token, status):
    assert judge(p.Linearizable(p.FencedMutex()), tell(("acquire", "a", 5), ("release", "a"), ("acquire", client, token))) == status


@pytest.mark.parametrize(("token", "status"), [(5, "valid"), (6, "invalid")])
def test_a_holder_keeps_its_token_when_it_acquires_again(token, status):
    assert judge(p.Linearizable(p.FencedMutex(limit=2)), tell(("acquire", "a", 5), ("acquire", "a", token))) == status


@pytest.mark.parametrize("model", [p.ReentrantMutex(limit=2), p.FencedMutex(limit=2)])
def test_a_reentrant_lock_counts_its_holds_up_to_the_limit(model):
    prop, take, give = p.Linearizable(model), ("acquire", "a"), ("release", "a")
    assert judge(prop, tell(take, take, give, give, ("acquire", "b"))) == "valid"
    assert judge(prop, tell(take, take, give, ("acquire", "b"))) == "invalid"
    assert judge(prop, tell(take, take, take)) == "invalid"


@pytest.mark.parametrize("model", [p.OwnedMutex(), p.ReentrantMutex(), p.FencedMutex()])
def test_an_unknown_outcome_moves_a_lock_only_as_a_success_could(model):
    prop = p.Linearizable(model)
    assert judge(prop, tell(("acquire", "a"), ("release", "a", None, INFO), ("acquire", "c"))) == "valid"
    assert judge(prop, tell(("acquire", "a"), ("release", "b", None, INFO), ("acquire", "c"))) == "invalid"
    assert judge(prop, tell(("acquire", "a"), ("acquire", "b", None, INFO), ("release", "b"))) == "invalid"
    assert model.step(model.initial, p.Call("release", "a", None, INFO)) == model.initial
    held = model.step(model.initial, p.Call("acquire", "a", None, OK))
    assert model.step(held, p.Call("release", "b", None, INFO)) == held


@pytest.mark.parametrize(
    ("deleted", "value", "status"), [(False, "x", "invalid"), (False, "", "invalid"), (True, "", "valid"), (True, "x", "invalid")]
)
def test_a_delete_of_an_existing_key_removes_it(deleted, value, status):
    assert judge(p.Linearizable(p.KeyValue()), tell(("put", ("k", "x")), ("delete", "k", deleted), ("get", "k", value))) == status


@pytest.mark.parametrize(("level", "status"), [("read-committed", "valid"), ("repeatable-read", "invalid"), ("read-atomic", "invalid")])
def test_stronger_levels_demand_that_a_transaction_sees_its_own_write(level, status):
    tale = tell(("txn", (("append", "x", 1), ("r", "x", None)), (("append", "x", 1), ("r", "x", ()))))
    assert judge(p.Isolation(level, workload="list-append"), tale) == status


@pytest.mark.parametrize(("seen", "status"), [((1,), "invalid"), ((1, 2), "valid")])
def test_a_transaction_with_an_unknown_outcome_must_not_be_seen_in_part(seen, status):
    appends = ("append", "x", 1), ("append", "x", 2)
    tale = tell(("txn", appends, None, INFO), ("txn", (("r", "x", None),), (("r", "x", seen),)))
    assert judge(p.Isolation("read-committed", workload="list-append"), tale) == status


@pytest.mark.parametrize(("outcome", "status"), [(FAIL, "invalid"), (INFO, "valid")])
def test_no_session_may_read_a_failed_transaction(outcome, status):
    tale = tell(("txn", (("append", "x", 1),), None, outcome), ("txn", (("r", "x", None),), (("r", "x", (1,)),)))
    assert judge(SessionGuarantee("monotonic-reads", workload="list-append"), tale) == status


def test_bounded_staleness_excuses_an_old_value_but_not_a_future_one():
    prop = BoundedStaleness(p.Register(), seconds=5)
    assert judge(prop, tell(("write", 1), ("write", 2), ("read", None, 1))) == "valid"
    assert judge(prop, tell(("write", 1), ("read", None, 2), ("write", 2))) == "invalid"


@pytest.mark.parametrize(("least", "negative", "status"), [(0, False, "valid"), (-1, False, "invalid"), (-1, True, "valid")])
def test_a_balance_may_be_zero_but_not_less(least, negative, status):
    assert judge(p.Bank(total=10, negative=negative), tell(("read", None, (("a", 10 - least), ("b", least))))) == status


@pytest.mark.parametrize(("value", "status"), [(1, "invalid"), (2, "valid"), (3, "valid"), (4, "invalid")])
def test_the_bounds_of_a_counter_include_certain_and_possible_decrements(value, status):
    assert judge(p.CounterBounds(), tell(("add", 5), ("dec", 2), ("dec", 1, None, INFO), ("read", None, value))) == status


@pytest.mark.parametrize(("duration", "expires", "status"), [(9, 9, "invalid"), (1, 9, "valid"), (9, 1, "valid")])
def test_a_lease_is_certainly_held_only_until_its_earliest_end(duration, expires, status):
    tale = tell(("acquire", "a", (1, expires))).begin("c1", "acquire", "b", at=2).end("c1", (2, 20))
    assert judge(p.Lease(duration=duration), tale) == status


@pytest.mark.parametrize(("token", "status"), [(2, "invalid"), (3, "valid")])
def test_a_slow_write_with_an_old_token_does_not_lower_the_fence(token, status):
    tale = Tale().begin("c1", "write", (1, "x")).did("c2", "write", (3, "y")).end("c1").did("c3", "write", (token, "z"))
    assert judge(p.Lease(), tale) == status


@pytest.mark.parametrize(("timeouts", "status"), [(1, "invalid"), (2, "unknown")])
def test_each_dequeue_with_an_unknown_outcome_explains_one_missing_element(timeouts, status):
    tale = tell(("enqueue", 1), ("enqueue", 2), *[("dequeue", None, None, INFO)] * timeouts, ("drain", None, ()))
    assert judge(p.TotalQueue(), tale) == status


@pytest.mark.parametrize("prop", [p.SetFinal(), p.SetFull()])
def test_an_element_is_due_from_its_first_acknowledgement(prop):
    def add_twice(seen):
        return Tale().did("c0", "add", 0).begin("c1", "add", 1).did("c2", "add", 1).did("c3", "read", None, seen).end("c1")

    assert judge(prop, add_twice((0,))) == "invalid"
    assert judge(prop, add_twice((0, 1))) == "valid"


@pytest.mark.parametrize(("second", "status"), [(4, "invalid"), (5, "invalid"), (6, "valid")])
def test_monotonic_values_must_rise_strictly(second, status):
    assert judge(p.Monotonic(), tell(("read", None, ((5, 100), (second, 200))))) == status


@pytest.mark.parametrize(("second", "status"), [(1, "invalid"), (2, "unknown")])
def test_an_unknown_part_neither_hides_a_violation_nor_passes(second, status):
    tale = tell(("add", 1), ("generate", None, 1), ("generate", None, second))
    assert judge(p.Compose(p.SetFinal(), p.UniqueIds()), tale) == status


@pytest.mark.parametrize(("version", "status"), [(1, "invalid"), (2, "valid"), (3, "invalid")])
def test_a_write_makes_exactly_the_next_version(version, status):
    prop = p.Linearizable(VersionedRegister())
    assert judge(prop, tell(("write", "a", (1, "a")), ("write", "b", (version, "b")))) == status
    written = prop.specification.step((1, "a"), p.Call("write", "b", (version, "b"), OK))
    assert isinstance(written, p.Refusal) == (status == "invalid")


@pytest.mark.parametrize(("seen", "stops"), [((), False), ((1, 1), True)])
def test_only_a_violation_that_no_later_call_can_undo_stops_a_run(seen, stops):
    tale = tell(("add", 1), *[("read", None, seen)] * 70)
    monitor = p.SetFull().start()
    assert any(monitor.feed(event) is not None for event in tale.events) is stops
    assert (monitor.so_far() is not None) is stops
    assert monitor.finish().status == "invalid"


@pytest.mark.parametrize(("index", "status"), [(None, "invalid"), (False, "invalid"), (0, "valid")])
def test_an_acknowledged_issue_has_an_index(index, status):
    assert judge(p.Linearizable(p.IssuanceLedger()), tell(("issue", ("r", "digest"), index))) == status
