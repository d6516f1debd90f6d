"""A schedule can lose an action if another action changes or a fault is repeated."""

import pytest

from killpoint import Call, Inject, Scenario, Schedule, operation
from killpoint.explore.shrink.swap import exchanges, recurrences
from killpoint.model.shardex.scenario import ShardexScenario
from killpoint.sim.faults import Kill
from killpoint.sim.session import run

ADDED = [(4, 3), (5, 2), (10, 3), (13, 3)]
ACTIONS = (
    *(Call(0.01 * place, "c1", "add", {"document": document, "count": count}) for place, (document, count) in enumerate(ADDED)),
    Call(2.0, "c1", "remove", {"document": 10}),
    Inject(2.1, Kill(target="index", duration=0.1)),
    Inject(8.0, Kill(target="index")),
)
SCHEDULE = Schedule("shardex", 4, ACTIONS, mutant="removals-forgotten")


def test_each_swap_deletes_one_action_and_changes_at_most_one():
    found = list(exchanges(SCHEDULE, ShardexScenario))
    assert len(found) > 50
    for schedule in found:
        assert len(schedule.actions) == len(ACTIONS) - 1
        assert len([action for action in schedule.actions if action not in ACTIONS]) == 1


def test_an_argument_without_a_source_keeps_its_value():
    class Jobs(Scenario):
        @operation(priority=[1, 2, 3], weight=0)
        async def finish(self, client, job, priority):
            pass

    calls = tuple(Call(at, "c1", "finish", {"job": "a", "priority": 1}) for at in (0.1, 0.2))
    found = [dict(action.arguments) for schedule in exchanges(Schedule("jobs", 1, calls), Jobs) for action in schedule.actions]
    assert {(each["job"], each["priority"]) for each in found} == {("a", 2), ("a", 3)}


@pytest.mark.slow
def test_fewer_calls_with_larger_arguments_replace_many():
    assert run(SCHEDULE, ShardexScenario).failure is not None
    for place in range(4):
        fewer = SCHEDULE.replace(actions=(*ACTIONS[:place], *ACTIONS[place + 1 :]))
        assert run(fewer, ShardexScenario).failure is None
    assert any(run(schedule, ShardexScenario).failure is not None for schedule in exchanges(SCHEDULE, ShardexScenario))


@pytest.mark.medium
def test_a_repeated_fault_replaces_many_calls():
    added = (Call(0.1, "c1", "add", {"document": 10, "count": 2}), Call(0.2, "c1", "add", {"document": 22, "count": 3}))
    removed = Call(0.4, "c1", "remove", {"document": 10})
    once = SCHEDULE.replace(actions=(*added, removed, Inject(1.0, Kill(target="index"))))
    assert run(once, ShardexScenario).failure is None
    twice = list(recurrences(once))
    assert {len(schedule.actions) for schedule in twice} == {len(once.actions) + 1}
    assert any(run(schedule, ShardexScenario).failure is not None for schedule in twice)
