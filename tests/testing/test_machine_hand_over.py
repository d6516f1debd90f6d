"""The rule `hand_over` lets the director play a part of a machine's run."""

import sys
from pathlib import Path

import pytest
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import rule
from small_systems import Correct

import killpoint
from killpoint import Call, Cluster, ClusterMachine, Inject, PropertyFailedError, ScenarioError
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.session import run

sys.path.insert(0, str(Path(__file__).parents[2] / "benchmarks" / "systems" / "protocols"))
from multi_paxos import SCENARIO as Paxos


class Steps(ClusterMachine):
    scenario = Correct


def play(kind, variant, budget="unlimited"):
    """Return the record of two hand-overs, with other steps between them."""
    state = kind()
    state.start(variant=variant, budget=budget)
    state.hand_over(phases=4, variant=variant)
    state.advance(0.01)
    state.hand_over(phases=3, variant=variant + 1)
    state.teardown()
    return state.cluster._kp_record


@pytest.mark.medium
@pytest.mark.parametrize("budget", ["quorum-safe", "unlimited"])
@pytest.mark.parametrize("variant", range(3))
def test_a_run_with_hand_overs_replays_with_the_same_digest(variant, budget):
    record = play(type("Deep", (ClusterMachine,), {"scenario": Paxos}), variant, budget)
    assert any(strike.struck for strike in record.strikes)
    assert run(record.schedule, Paxos).digest == record.digest
    assert Cluster.from_schedule(Paxos, record.schedule)._kp_finish().digest == record.digest
    values = [each.argument[1] for each in record.history.operations if each.function == "put"]
    assert values == sorted(set(values))


@pytest.mark.medium
def test_the_faults_and_calls_of_overridden_and_removed_rules_are_left_out():
    class Gentle(Steps):
        call_write = inject_background = None

        @rule(host=st.just("n3"))
        def pause(self, host):
            super().pause(host)

    actions = [action for variant in range(12) for action in play(Gentle, variant).schedule.actions]
    assert {action.fault.kind() for action in actions if isinstance(action, Inject)} - {"heal"} == {"partition"}
    assert {action.operation for action in actions if isinstance(action, Call)} == {"read"}


@pytest.mark.parametrize("removed", [("call_read", "call_write"), ("pause", "partition")])
def test_a_hand_over_without_any_call_or_fault_is_refused(removed):
    state = type("Empty", (Steps,), dict.fromkeys(removed))()
    with pytest.raises(ScenarioError, match="needs a fault and an operation"):
        state.hand_over(phases=1, variant=0)


@pytest.mark.slow
def test_a_machine_finds_a_deep_bug_whose_schedule_passes_without_it():
    class Planted(ClusterMachine):
        scenario = Paxos
        mutant = "learns-any-ballot"
        follow_schedule = None

    Planted.TestCase.settings = settings(database=None, phases=[Phase.generate])
    with use(ExploreOptions(seed=1, examples=300)), pytest.raises(PropertyFailedError) as caught:
        Planted.TestCase("runTest").runTest()
    assert "hand-overs" in Planted.failing.nemeses
    replayed = killpoint.load(caught.value.path)
    assert replayed.identical
    assert run(replayed.schedule.replace(mutant=None), Paxos).failure is None
