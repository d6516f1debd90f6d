"""The faults of a followed schedule and those of the user's rules keep to the limits of the mix together."""

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import initialize, run_state_machine_as_test
from small_systems import Correct

from killpoint import Boundary, Call, ClusterMachine, Inject, faults, machine

pytestmark = pytest.mark.medium

PAUSE = faults.Pause(target="n2", duration=2.0)
AT_THE_LIMIT = {
    "longest pause": (faults.pauses(longest=2.0), PAUSE),
    "longest partition": (faults.partitions(longest=2.0), faults.Partition(target="n2", duration=2.0)),
    "max_delay": (faults.delays().limit(max_delay=0.05), faults.Delay(target="n2", seconds=0.05, duration=2.0)),
    "max_offset": (faults.clocks(max_offset=0.5), faults.ClockJump(target="n2", seconds=0.5)),
}


def start(mix, **members):
    state = type("Limited", (ClusterMachine,), {"scenario": type("Brief", (Correct,), {"faults": mix}), **members})()
    state.start(schedule=(1, 0))
    return state


def inject_in_turn(mix, fault, order, boundary=None):
    """Inject a fault from each source, and return the faults of the run."""
    state = start(mix)
    for source in order.split():
        if source == "rule":
            state.inject_at((fault, boundary))
        else:
            state.follow_schedule([Inject(state.cluster.now, fault, boundary)])
        state.advance(0.5 if boundary is None else 10)
    state.cluster.close()
    return [action.fault for action in state.cluster.schedule.actions]


@pytest.mark.parametrize("order", ["rule schedule", "schedule rule"])
@pytest.mark.parametrize("limit", AT_THE_LIMIT)
def test_a_fault_that_uses_up_a_limit_rules_out_the_next(limit, order):
    mix, fault = AT_THE_LIMIT[limit]
    assert inject_in_turn(mix, fault, order) == [fault]


@pytest.mark.parametrize("order", ["rule schedule", "schedule rule"])
def test_an_armed_fault_counts_for_as_long_as_it_may_strike(order):
    assert inject_in_turn(faults.pauses(longest=2.0), PAUSE, order, Boundary("n2", "deliver")) == [PAUSE]


@pytest.mark.parametrize("order", ["rule schedule", "schedule rule"])
def test_both_faults_stay_without_a_limit(order):
    assert inject_in_turn(faults.pauses(), PAUSE, order) == [PAUSE, PAUSE]


@pytest.mark.parametrize("order", ["rule schedule", "schedule rule"])
def test_overlapping_drifts_stay_within_max_drift(order):
    drift = faults.ClockDrift(target="n2", rate=1.25, duration=2.0)
    assert inject_in_turn(faults.clocks(max_drift=0.25), drift, order) == [drift, drift]  # the later rate replaces the earlier one


def test_a_rule_spares_the_hosts_that_the_mix_spares():
    assert inject_in_turn(faults.pauses(hosts="n3"), PAUSE, "rule") == []


def test_a_limit_may_apply_only_to_the_faults_of_a_removed_rule():
    start((faults.kills() | faults.delays()).limit(max_delay=0.05), inject=None).teardown()


def test_a_subclass_of_machine_fits_its_schedule_to_the_faults_of_its_rules():
    def pause_twice(_ctx):
        return [Call(0.1, "c1", "write", {"value": 1}), Call(1.0, "c1", "read"), Inject(2.1, PAUSE), Inject(9.0, PAUSE)]

    times = []

    class Stalling(machine(type("Brief", (Correct,), {"faults": faults.pauses(longest=2.0)}), nemesis=pause_twice)):
        @initialize()
        def stall(self):
            self.cluster.inject(PAUSE)

        def teardown(self):
            super().teardown()
            times[:] = [round(action.at) for action in self.cluster.schedule.actions if isinstance(action, Inject)]

    run_state_machine_as_test(Stalling, settings=settings(max_examples=3, derandomize=True, deadline=None, phases=[Phase.generate]))
    assert times == [0, 9]
