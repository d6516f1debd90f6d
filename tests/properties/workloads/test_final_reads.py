"""A stale read from before the recovery phase does not decide the final state."""

import pytest
from tales import FAIL, OK, Tale

from killpoint import check
from killpoint.properties import Compose, CounterFinal, History, Incident, KafkaLog, SetFinal, SetFull, TotalQueue
from killpoint.properties.workloads import ByKey
from killpoint.sim.recording import check_events

WORKLOADS = [
    (CounterFinal(), ("add", 1), ("read", None), 0, 1),
    (ByKey(CounterFinal()), ("add", ("k", 1)), ("read", ("k", None)), ("k", 0), ("k", 1)),
    (Compose(SetFinal()), ("add", 1), ("read", None), (), (1,)),
    (SetFull(), ("add", 1), ("read", None), (), (1,)),
    (TotalQueue(), ("enqueue", 1), ("drain", None), (), (1,)),
    (KafkaLog(final_polls=True), ("send", ("k", 1), 0), ("poll", None), (), (("k", ((0, 1),)),)),
]


def recover_after(write, read, result):
    tale = Tale().did("a", *write).did("b", *read, result)
    tale.events.append(Incident(len(tale.events), 1.0, "calm"))
    return tale


@pytest.mark.parametrize(("prop", "write", "read", "stale", "fresh"), WORKLOADS)
def test_the_read_after_recovery_decides(prop, write, read, stale, fresh):
    for result, outcome, status in [(fresh, OK, "valid"), (stale, OK, "invalid"), (None, FAIL, "unknown")]:
        tale = recover_after(write, read, stale).did("a", *read, result, outcome)
        assert check_events(prop, tale.events).status == status


def test_a_stored_history_keeps_the_start_of_recovery():
    tale = recover_after(("add", 1), ("read", None), 0)
    assert check(History(tale.events), "counter-final").status == "unknown"
    assert check(History(tale.did("a", "read", None, 1).events), "counter-final").status == "valid"


def test_a_failed_final_read_hides_no_other_violation():
    tale = recover_after(("add", 1), ("read", None), (2,)).did("a", "read", outcome=FAIL)
    assert check_events(SetFinal(), tale.events).evidence.kind == "unexpected"
    assert check_events(SetFull(linearizable=True), tale.events).evidence.kind == "lost"


@pytest.mark.parametrize(("early", "status"), [(0, "valid"), (None, "valid"), (-5, "valid"), (-3, "invalid"), (5, "invalid")])
def test_a_right_final_sum_excuses_only_a_stale_one(early, status):
    tale = recover_after(("add", -5), ("read", None), early).did("a", "read", None, -5)
    assert check_events(CounterFinal(), tale.events).status == status


@pytest.mark.parametrize(("early", "status"), [((), "valid"), ((1, 2), "invalid"), ((1, 1), "invalid")])
def test_a_read_that_outlasts_the_final_one_may_only_lack_elements(early, status):
    tale = Tale().did("a", "add", 1)
    tale.begin("b", "read", None)
    tale.events.append(Incident(len(tale.events), 1.0, "calm"))
    tale.did("a", "read", None, (1,)).end("b", early)
    assert check_events(SetFinal(), tale.events).status == status


@pytest.mark.parametrize(("workload", "result"), [(WORKLOADS[3], (2,)), (WORKLOADS[4], (2,)), (WORKLOADS[5], (("k", ((0, 2),)),))])
def test_an_early_read_of_an_invented_element_fails(workload, result):
    prop, write, read, *_ = workload
    tale = recover_after(write, read, result).did("a", *read, None, FAIL)
    assert check_events(prop, tale.events).status == "invalid"
