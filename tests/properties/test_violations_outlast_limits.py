"""A limit that is reached after a violation is proved may shorten the evidence, but does not change the verdict."""

import pytest
import trio

from killpoint import Scenario, operation
from killpoint.checking import check
from killpoint.properties import Complete, History, Invoke, Linearizable, Register, Status, Verdict
from killpoint.properties._support.interruption import Interrupted
from killpoint.properties.models.independent import Independent
from killpoint.properties.models.kv import Mutex
from killpoint.properties.workloads import ByKey, Compose, UniqueIds
from killpoint.sim.recording.monitoring import check_events
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import Session


def build_history(*calls):
    events = []
    for number, (function, argument, result) in enumerate(calls):
        at = 2 * number
        events += [Invoke(at, at, "c", number, function, argument), Complete(at + 1, at + 1, "c", number, "ok", result)]
    return History(events)


def interrupt(*_arguments, **_keywords):
    raise Interrupted("out of time")


STALE = build_history(("write", 1, None), ("write", 2, None), ("read", None, 1))
GARBAGE = build_history(("txn", (("r", "k", None),), (("r", "k", 7),)))


def test_other_keys_cannot_use_up_the_budget_of_a_refuted_key():
    history = build_history(*(("acquire", (key, None), None) for key in (*range(50), 49)))
    prop = Linearizable(Independent(Mutex()), budget=20)
    assert prop.judge(history.operations).status is Status.UNKNOWN
    monitor = prop.start()
    *_, last = map(monitor.feed, history)
    assert last.evidence.kind == "cannot-be-placed"
    assert monitor.finish().status is Status.INVALID


@pytest.mark.parametrize(
    ("step", "history", "model", "consistency"),
    [
        ("properties.linearizability.checker.LinearizationSearch", STALE, "register", None),
        ("properties.linearizability.checker.LinearizationSearch", STALE, "register", "staleness=0.1"),
        ("properties.linearizability.checker.false_failure_hint", STALE, "register", None),
        ("properties.consistency.staleness.explain", STALE, "register", "staleness=0.1"),
        ("properties.isolation.analysis._check_other_levels", GARBAGE, "rw-register", None),
        ("checking.runner.add_initial_value_hint", GARBAGE, "rw-register", None),
        ("checking.runner.add_type_mismatch_hint", STALE, "register", None),
        ("checking.runner._check_workload", STALE, "register,stats", None),
    ],
)
def test_a_check_that_is_interrupted_after_its_proof_is_invalid(step, history, model, consistency, monkeypatch):
    monkeypatch.setattr(f"killpoint.{step}", interrupt)
    assert check(history, model, consistency=consistency).status is Status.INVALID


class Slow(UniqueIds):
    functions = None
    judge = interrupt


def test_a_slow_part_does_not_hide_the_violation_of_another():
    both = Compose(Linearizable(Register()), Slow())
    assert both.judge(STALE.operations).status is Status.INVALID
    assert check_events(both, STALE).status is Status.INVALID
    assert check_events(both, build_history(("write", 1, None))).status is Status.UNKNOWN


def test_a_slow_key_does_not_hide_the_violation_of_another():
    class SlowAlone(UniqueIds):
        def judge(self, operations):
            return super().judge(operations) if len(operations) > 1 else interrupt()

    history = build_history(*(("generate", (key, None), (key, 1)) for key in "aab"))
    assert ByKey(SlowAlone()).judge(history.operations).status is Status.INVALID


def test_a_run_that_is_given_up_reports_its_violation():
    async def wait(_host):
        await trio.sleep_forever()

    class Repeats(Scenario):
        hosts = dict.fromkeys(["n1"], wait)
        properties = (UniqueIds(),)

        @operation()
        async def generate(self, client):
            return 1

    session = Session.under(Schedule("test", 1, ()), Repeats)
    for at in (0.1, 0.2):
        session.apply(Call(at, "c1", "generate"))
    session.advance_to(1.0)
    session.world.event_log.give_up(Verdict("Limit", Status.UNKNOWN, "out of time"))
    assert session.finish().failure.name == "UniqueIds"
