"""The contents of generated schedules."""

from collections import Counter
from typing import ClassVar

import pytest
from explore_scenarios import OneServer, Rough, store
from explore_schedules import draw_many
from replicated_register import ReplicatedRegister

from killpoint import faults
from killpoint.explore.generate import MAX_ACTIONS, find_turn, generate
from killpoint.explore.inspection.arguments import argument_pool
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.scenario import Scenario, ScenarioError
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Call, Inject

MANY = 300


@pytest.mark.medium
def test_a_schedule_depends_on_its_seed_and_number_only() -> None:
    backwards = [generate(Rough, 7, number) for number in reversed(range(20))]
    assert backwards[::-1] == [generate(Rough, 7, number) for number in range(20)]
    assert len({repr(schedule) for schedule in backwards}) == 20
    assert generate(Rough, 8, 0) != generate(Rough, 7, 0)


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [OneServer, Rough, ReplicatedRegister, CivicTrust])
def test_schedules_use_only_what_the_scenario_declares(scenario: type[Scenario]) -> None:
    for schedule in draw_many(scenario, 1, MANY // 3):
        assert list(find_unknown_names(schedule, scenario)) == []


@pytest.mark.medium
def test_times_rise_and_actions_are_bounded() -> None:
    for schedule in draw_many(Rough, 2, MANY):
        times = [action.at for action in schedule.actions]
        assert times == sorted(times)
        assert len(times) <= MAX_ACTIONS


@pytest.mark.medium
def test_every_kind_of_fault_is_used_by_some_schedules_and_switched_off_in_others() -> None:
    with_kind: Counter[str] = Counter()
    for number in range(MANY):
        kinds = {a.fault.kind() for a in generate(Rough, 3, number).actions if isinstance(a, Inject)}
        with_kind.update(kinds)
    del with_kind["duplicate"], with_kind["reorder"]  # `late-messages` adds these to every mix
    del with_kind["delay"]  # and `late-writes` adds this
    assert set(with_kind) == {"kill", "power-loss", "pause", "partition", "compromise-key"}
    assert all(MANY * 0.1 < times < MANY * 0.9 for times in with_kind.values())


@pytest.mark.medium
def test_a_good_part_of_schedules_has_no_noise_at_all() -> None:
    # Single faults have no noise.  They are a minority of the first schedules, and then they end.
    singles = [number for number in range(MANY) if find_turn(Rough, 4, number).name == "single-faults"]
    assert len(singles) < MANY * 0.5
    end = singles[-1] + 1
    between = [number for number in range(end) if number not in singles]
    for numbers in (between, range(end, end + MANY)):
        quiet = sum(not generate(Rough, 4, number).noise for number in numbers)
        assert len(numbers) * 0.1 < quiet < len(numbers) * 0.5


@pytest.mark.medium
def test_faults_wait_for_times_in_some_schedules_and_for_boundaries_in_others() -> None:
    faults = [a for number in range(MANY) for a in generate(Rough, 5, number).actions if isinstance(a, Inject)]
    waiting = [a for a in faults if a.boundary is not None]
    assert 0.2 < len(waiting) / len(faults) < 0.8
    assert {"before-answer", "deliver", "send"} <= {a.boundary.event for a in waiting if a.boundary is not None}


@pytest.mark.medium
def test_unique_arguments_never_repeat_within_a_schedule() -> None:
    for number in range(50):
        calls = [a for a in generate(ReplicatedRegister, 6, number).actions if isinstance(a, Call)]
        written = [a.arguments["value"] for a in calls if a.operation == "write"]
        assert len(set(written)) == len(written)


@pytest.mark.medium
def test_settings_take_each_of_their_values() -> None:
    assert {generate(Rough, 9, number).settings["batch"] for number in range(40)} == {64, 1}


@pytest.mark.medium
def test_budget_and_mutant_are_stored_in_the_schedule() -> None:
    assert generate(Rough, 0, 0, budget="unlimited").budget == "unlimited"
    assert generate(CivicTrust, 0, 0, mutant="ack-before-fsync").mutant == "ack-before-fsync"
    assert {generate(Rough, 0, number).budget for number in range(40)} == {"quorum-safe", "unlimited"}


def test_a_scenario_without_operations_gets_no_calls() -> None:
    class Nothing(Scenario):
        """No operations."""

        hosts: ClassVar = OneServer.hosts
        faults = faults.kills()
        run_for = 2.0

    kinds = {type(action) for number in range(3) for action in generate(Nothing, 0, number).actions}
    assert kinds == {Inject}


@pytest.mark.parametrize(
    ("attributes", "complaint"),
    [
        ({"hosts": {}}, "has no hosts: set `hosts`"),
        ({"hosts": {"c1": store}}, "has two hosts called 'c1'"),
        ({"outsiders": {"n1": store}}, "has two hosts called 'n1'"),
        ({"faults": faults.key_compromise()}, "has key_compromise"),
    ],
)
def test_a_scenario_with_unusable_faults_is_refused(attributes: dict[str, object], complaint: str) -> None:
    with pytest.raises(ScenarioError, match=complaint):
        generate(type("Odd", (OneServer,), attributes), 0, 0)


def test_pools_hold_simple_values_and_are_deterministic() -> None:
    strategy = Rough.operations()["write"].arguments["value"]
    pool = argument_pool(strategy)
    assert set(pool) == set(range(1, 10))
    assert argument_pool(strategy) is pool


def test_arguments_that_are_neither_strategy_nor_values_are_refused() -> None:
    with pytest.raises(ScenarioError, match="use a Hypothesis strategy, a list of values, or `unique`"):
        argument_pool(3)
