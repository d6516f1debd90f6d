"""Simplified schedules are valid and deterministic."""

import pytest

from killpoint.explore.generate import generate
from killpoint.explore.shrink.simplify import (
    arm_at_injection,
    renumber_unique,
    simpler_actions,
    variant,
    without_crash,
)
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.fault import ANY
from killpoint.sim.faults import Kill, Partition, Pause, PowerLoss, SlowDisk
from killpoint.sim.record import Strike
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Boundary, Call, DiskNoise, Inject, MessageNoise, Noise, Schedule, TaskNoise


def test_a_pinned_fault_waits_for_the_next_hit_and_any_host_has_a_name() -> None:
    strike = Strike(0, "kill", "struck", 1.25, 70, "idle", ("n2",))
    waiting = Inject(0.5, Kill(target=ANY, duration=1.0), Boundary(ANY, "send", 7, "idle"))
    assert arm_at_injection(waiting, strike) == Inject(1.25, Kill(target="n2", duration=1.0), Boundary("n2", "send", 1, "idle"))
    aside = Inject(0.5, Kill(target="leader"), Boundary(ANY, "send", 7))
    assert arm_at_injection(aside, strike) == Inject(1.25, Kill(target="leader"), Boundary(ANY, "send"))
    plain = Inject(0.5, Kill(target="n1"))
    assert arm_at_injection(plain, strike) is plain
    assert arm_at_injection(waiting, None) is waiting


def test_simplification_makes_progress_and_terminates() -> None:
    start = Inject(0.3, PowerLoss(target="n1", keep="subset:5", duration=0.7), Boundary("n1", "disk:fsync", 3, "commit"))
    seen, todo = [start], [start]
    while todo:
        for form in simpler_actions(todo.pop()):
            assert isinstance(form, Inject)
            if form not in seen:
                seen.append(form)
                todo.append(form)
        assert len(seen) < 500
    assert Inject(0.3, Kill(target="n1", duration=0.0)) in seen
    assert list(simpler_actions(Call(0.1, "c1", "audit"))) == []
    assert Inject(0.1, Partition(target="n1", shape="isolate")) in simpler_actions(Inject(0.1, Partition(target="n1", shape="inbound")))


@pytest.mark.medium
def test_variants_keep_the_actions_and_draw_other_seeds() -> None:
    schedule = generate(CivicTrust, 2, 3).replace(noise=Noise())
    variants = [variant(schedule, number, CivicTrust) for number in range(30)]
    assert len({each.seed for each in variants}) == 30
    assert {len(each.actions) for each in variants} == {len(schedule.actions)}
    assert len({tuple(each.settings.items()) for each in variants}) > 3
    assert all(list(find_unknown_names(each, CivicTrust)) == [] for each in variants)


def test_unique_arguments_are_counted_from_one() -> None:
    calls = (Call(0.1, "c1", "issue", {"document": 17, "issuer": "court"}), Call(0.2, "c1", "lookup", {"document": 17}))
    schedule = Schedule("civictrust", seed=1, actions=(*calls, Call(0.3, "c2", "issue", {"document": 4, "issuer": "court"})))
    first, lookup, second = renumber_unique(schedule, CivicTrust).actions
    assert isinstance(first, Call)
    assert isinstance(second, Call)
    assert (first.arguments, second.arguments) == ({"document": 1, "issuer": "court"}, {"document": 2, "issuer": "court"})
    assert lookup == calls[1], "what merely refers to a number is not unique"


def test_deleting_a_crash_renumbers_the_noise_of_later_incarnations() -> None:
    actions = (Inject(0.1, Kill(target="n1")), Inject(0.2, Kill(target="n2")), Inject(0.3, Kill(target="leader")), Call(0.4, "c1", "audit"))
    noise = (
        *(MessageNoise("n1", "n2", life, 0.5, 0, delay=0.1) for life in (1, 2, 3)),
        *(TaskNoise("n1", 3, 7, (1, 0)), MessageNoise("n2", "n1", 2, 0.5, 0, drop=True), DiskNoise("n1", 3, 0.2)),
    )
    schedule = Schedule("civictrust", seed=1, actions=actions, overrides=noise)
    strikes = [Strike(place, "kill", "struck", 0.1, place, hosts=(host,)) for place, host in enumerate(["n1", "n2", "n1"])]
    fewer = without_crash(schedule, 2, strikes)
    assert fewer.actions == (*actions[:2], actions[3])
    assert [getattr(one, "incarnation", None) for one in fewer.overrides] == [1, 2, 2, 2, 2, None]
    assert [getattr(one, "incarnation", None) for one in without_crash(schedule, 0, strikes).overrides] == [1, 1, 2, 2, 2, None]
    assert without_crash(schedule, 3, strikes) is schedule


def test_faults_get_round_numbers() -> None:
    pause = Inject(0.1, Pause(target="n1", duration=0.3132))
    assert {form.fault.duration for form in simpler_actions(pause) if isinstance(form, Inject)} >= {0.3, 0.31}
    slow = Inject(0.1, SlowDisk(target="n1", seconds=0.0063, duration=1.0))
    assert SlowDisk(target="n1", seconds=0.006, duration=1.0) in [form.fault for form in simpler_actions(slow) if isinstance(form, Inject)]
