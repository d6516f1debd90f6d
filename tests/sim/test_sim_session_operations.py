"""Test the outcomes of client operations, and the calls that a session refuses."""

from typing import ClassVar

import pytest
import trio
from sim_worlds import Register, call, idle, inject
from test_sim_session import schedule

from killpoint.properties.history import Outcome
from killpoint.properties.verdict import Status
from killpoint.sim.faults import Kill, Pause
from killpoint.sim.scenario import Scenario, ScenarioError, operation
from killpoint.sim.session import Session, run


def outcomes(record):
    return [(operation.process, operation.function, operation.outcome.value, operation.error) for operation in record.history.operations]


def test_operations_end_as_ok_fail_or_info():
    record = run(
        schedule(
            call(0.1, "c1", "write", value=5),
            call(0.2, "c1", "read"),
            call(0.3, "c1", "refuse"),
            call(0.4, "c1", "wonder"),
            call(0.5, "c1", "dawdle"),
            call(0.9, "c1", "read"),
            call(0.1, "c2", "dawdle"),
        ),
        Register,
    )
    assert sorted(outcomes(record)) == sorted(
        [
            ("c1", "write", "ok", None),
            ("c1", "read", "ok", None),
            ("c1", "refuse", "fail", "not today"),
            ("c1", "wonder", "info", "who knows"),
            ("c1.2", "dawdle", "info", "timed out"),
            ("c1.3", "read", "ok", None),
            ("c1.3", "audit", "ok", None),
            ("c2", "dawdle", "info", "timed out"),
        ]
    )
    by_function = {operation.function: operation for operation in record.history.operations}
    assert (by_function["write"].argument, by_function["write"].result) == (5, "ok")
    assert by_function["audit"].result == 5
    assert by_function["dawdle"].completed_at == pytest.approx(0.8)
    assert by_function["wonder"].completed is None


def test_a_call_at_the_very_beginning_is_carried_out():
    record = run(schedule(call(0.0, "c1", "write", value=1), call(0.0, "c2", "read")), Register)
    assert [(operation.function, operation.outcome) for operation in record.history.operations] == [
        ("write", Outcome.OK),
        ("read", Outcome.OK),
        ("audit", Outcome.OK),
    ]
    assert record.statistics.busy == 0


def test_a_call_on_a_busy_client_is_skipped_and_counted():
    record = run(schedule(call(0.1, "c1", "dawdle"), call(0.2, "c1", "read"), call(0.3, "c1", "read"), call(0.5, "c1", "read")), Register)
    assert record.statistics.busy == 2
    assert [operation.function for operation in record.history.operations] == ["dawdle", "read", "audit"]


def test_a_killed_client_records_info_and_restarts():
    record = run(
        schedule(
            call(0.1, "c1", "dawdle"),
            inject(0.2, Kill(target="c1", duration=0.2)),
            call(0.3, "c1", "read"),
            call(0.5, "c1", "write", value=3),
        ),
        Register,
    )
    assert outcomes(record) == [
        ("c1", "dawdle", "info", "the client died"),
        ("c1.2", "write", "ok", None),
        ("c1.2", "audit", "ok", None),
    ]
    assert record.statistics.busy == 1
    assert record.status is Status.VALID


def test_a_client_that_is_killed_as_it_sends_ends_its_operation_once():
    record = run(schedule(inject(0.0, Kill(target="c1", duration=0.2), "c1", "send"), call(0.1, "c1", "write", value=3)), Register)
    assert outcomes(record)[0] == ("c1", "write", "info", "the client died")
    assert [operation.result for operation in record.history.operations if operation.function == "audit"] == [0]


def test_a_paused_client_is_busy():
    record = run(schedule(inject(0.1, Pause(target="c1", duration=0.5)), call(0.2, "c1", "read"), call(0.7, "c1", "read")), Register)
    assert record.statistics.busy == 1
    first = record.history.operations[0]
    assert (first.function, first.invoked_at) == ("read", 0.7)


@pytest.mark.parametrize(
    ("action", "sentence"),
    [
        (call(0.1, "c9", "read"), "Register has no client 'c9'; it has c1, c2"),
        (call(0.1, "c1", "fly"), "Register has no operation 'fly'; it has write, read, "),
        (call(0.1, "c1", "write"), r"operation write takes value, not \{\}"),
        (call(0.1, "c1", "read", value=1), r"operation read takes no arguments, not \{'value': 1\}"),
    ],
)
def test_invalid_calls_are_rejected_with_a_message(action, sentence):
    session = Session(Register)
    with pytest.raises(ScenarioError, match=sentence):
        session.apply(action)
    session.close()


class Timed(Scenario):
    """Has operations that report their remaining time, and one that exceeds it."""

    hosts: ClassVar = {"n1": idle}

    @operation(timeout=3.0)
    async def has_three(self, client):
        return round(trio.current_effective_deadline() - trio.current_time(), 6)

    @operation(timeout=1.0)
    async def has_one(self, client):
        return round(trio.current_effective_deadline() - trio.current_time(), 6)

    @operation(timeout=0.5)
    async def takes_long(self, client):
        await trio.sleep(1.0)


def test_each_operation_gets_its_full_timeout():
    order = "has_three", "has_one", "takes_long", "has_one", "takes_long", "has_three"
    record = run(schedule(*(call(place * 1.0, "c1", name) for place, name in enumerate(order))), Timed)
    assert [operation.result for operation in record.history.operations] == [3.0, 1.0, None, 1.0, None, 3.0]
    assert [operation.completed_at for operation in record.history.operations if operation.function == "takes_long"] == [2.5, 4.5]


class Pairs(Scenario):
    """Has an operation with two arguments, one with an unencodable result, and one that fails."""

    hosts: ClassVar = {"n1": idle}

    @operation(first=(1, 2), second=(1, 2))
    async def both(self, client, first, second):
        return (first, second)

    @operation()
    async def breaks(self, client):
        raise ZeroDivisionError("by its author")

    @operation(timeout=20.0)
    async def waits(self, client):
        await trio.sleep(5.5)

    @operation(final=True)
    async def look(self, client):
        return "looked"


def test_arguments_follow_the_order_of_the_declaration():
    record = run(schedule(call(0.1, "c1", "both", first=1, second=2), call(0.2, "c1", "both", second=2, first=1), scenario="Pairs"), Pairs)
    assert [(operation.argument, operation.result) for operation in record.history.operations[:2]] == [((1, 2), (1, 2))] * 2


def test_a_mistake_in_client_code_fails_the_run():
    record = run(schedule(call(0.1, "c1", "breaks"), scenario="Pairs"), Pairs)
    assert record.failure.signature == ("NoCrash", "crash:ZeroDivisionError")
    assert record.failure.evidence.hosts == ("c1",)
    assert "test_sim_session_operations.py" in "".join(record.failure.evidence.lines)
    assert outcomes(record)[0][2] == "info"


def test_final_operations_wait_for_the_client_that_carries_them_out():
    record = run(schedule(call(0.1, "c1", "waits"), scenario="Pairs"), Pairs)
    assert outcomes(record) == [("c1", "waits", "ok", None), ("c1", "look", "ok", None)]
    assert record.statistics.busy == 0
