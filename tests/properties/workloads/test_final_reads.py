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
