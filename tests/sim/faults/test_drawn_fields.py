"""Every field of every built-in kind of fault is drawn over its range.  A field that never varies hides bugs from any search."""

from random import Random

import pytest

from killpoint import faults
from killpoint.explore.nemeses.placement import Placement
from killpoint.explore.nemeses.swarm import Swarm
from killpoint.sim.fault import Cast, Fault
from killpoint.sim.faults.partition import SHAPES

CAST = Cast(("a", "b", "c"), roles=("leader",), keys=("k1", "k2"), versions=("v2",), spares=("d", "e"), outsiders=("x",))
SCRIPTED = ("killpoint.sim.faults.scripted", "killpoint.sim.faults.preemption")
EXPORTED = [kind for kind in Fault.registry.values() if kind.__module__.startswith("killpoint.sim.faults") and kind.kind() != "scar"]
KINDS = [kind for kind in EXPORTED if kind.__module__ not in SCRIPTED]

FIXED = {
    # These kinds ignore their duration.  `place` already ranges over all files.
    "add-host": {"duration"},
    "remove-host": {"duration", "silent"},  # only older files have `silent=False`
    "clock-jump": {"duration"},
    "out-of-memory": {"duration"},
    "bit-rot": {"duration", "file"},
    "truncated-file": {"duration", "file"},
    # `Placement` sets `running`, because it has an effect only at an injection point.
    "kill-child": {"duration", "running"},
    # The director draws these, because they depend on the run.
    "partition": {"companions", "lost_clients"},
    # The scenario promises these values to its programs, through the arguments of the mix.
    "cancellation": {"duration", "handler"},
    "lookup-failure": {"timeout"},
    "graceful-stop": {"grace"},
    "rolling-restart": {"grace"},
}


def sample(mix):
    random = Random(0)
    return [draw(random, CAST) for _, draw in mix for _ in range(600)]


def find_narrow_fields(drawn):
    """Return the fields with one value, and the numbers with fewer than five sizes or a range of less than a factor of four."""
    narrow = set()
    for name in drawn[0].__struct_fields__:
        values = {getattr(fault, name) for fault in drawn}
        sizes = {abs(value) for value in values if type(value) in (int, float) and value}
        if len(values) == 1:
            narrow.add(name)
        if sizes and (len(sizes) < 5 or max(sizes) < 4 * min(sizes)):
            narrow.add(name)
    return narrow


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.kind())
def test_every_field_is_varied_by_the_class_and_by_the_named_mixes(kind):
    for mix in (kind.mix(), faults.chosen(kind.kind(), CAST)):
        assert find_narrow_fields(sample(mix)) == FIXED.get(kind.kind(), set())


@pytest.mark.parametrize("kind", [faults.ClockJump, faults.ClockSkew, faults.ClockStrobe])
def test_clocks_move_far_in_both_directions(kind):
    shifts = [fault.seconds for fault in sample(kind.mix())]
    assert min(shifts) < -100 < 100 < max(shifts)


def test_a_kill_aims_at_the_running_child_exactly_when_it_waits_for_a_step():
    random = Random(0)
    placed = set()
    for fault in sample(faults.child_kills()):
        swarm = Swarm(random, kinds=(), operations=(), find_points=list)
        action = Placement(CAST, swarm).anywhere(0.0, fault, random)
        placed.add((action.fault.running, action.boundary and action.boundary.event))
    assert placed == {(False, None), (True, "child:step")}


def test_partitions_take_every_shape():
    assert {fault.shape for fault in sample(faults.Partition.mix())} == set(SHAPES)


@pytest.mark.parametrize("mix", [faults.power_losses(), faults.outages()])
def test_a_power_loss_can_tear_a_long_write_late(mix):
    kept = [fault.keep.partition(":") for fault in sample(mix) if isinstance(fault, faults.PowerLoss)]
    assert {form for form, _, _ in kept} >= {"none", "zeros", "prefix", "subset"}
    assert max(int(count) for form, _, count in kept if form == "prefix") > 32


def test_a_subclass_keeps_the_default_that_it_sets():
    class _LeapSecond(faults.ClockSkew, frozen=True):
        seconds: float = -1.0

    drawn = sample(_LeapSecond.mix())
    assert drawn[0].seconds == -1.0
    assert find_narrow_fields(drawn) == {"seconds"}
