"""Removing or moving an action leaves the other faults on their hosts."""

import pytest
import trio

from killpoint import Inject, Run, Scenario, faults
from killpoint.explore.shrink.passes.deletion import delete_actions
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.sim import codec
from killpoint.sim.schedule import Schedule, Trigger, pin_choices
from killpoint.sim.session import run

PAUSE = Inject(0.1, faults.Pause(target="e", duration=0.01))
KILL = Inject(1.0, faults.Kill(target="1", duration=0.1))
CHOOSERS = [
    *(Inject(1.0, faults.Kill(target=target, duration=0.1)) for target in ("1", "minority", "majority", "all")),
    Inject(1.0, faults.Kill(target="any", duration=0.1), Trigger("any", "time", aim="other")),
]


async def node(host):
    assert host.name != "a" or not await host.disk.exists("started")
    await host.disk.write("started", b"")
    await trio.sleep_forever()


class Five(Scenario):
    hosts = dict.fromkeys("abcde", node)
    faults = faults.outages() | faults.pauses()


def play(seed, *actions):
    return run(Schedule("Five", seed, actions), Five)


def list_killed(record):
    return [strike.hosts for strike in record.strikes if strike.fault == "kill"]


@pytest.mark.medium
@pytest.mark.parametrize("kill", CHOOSERS)
def test_a_variant_and_its_file_kill_the_same_hosts(kill):
    for seed in range(4):
        record = play(seed, PAUSE, kill)
        assert play(seed, *pin_choices([PAUSE, kill])).digest == record.digest
        for variant in (Run(record, Five).what_if(without="pause"), Run(record, Five).what_if("pause", at=3.0)):
            assert list_killed(variant.record) == list_killed(record)
            assert codec.decode(codec.encode(variant.record.schedule).encode(), "file").schedule == variant.record.schedule


def test_pinning_a_trigger_that_strikes_after_a_later_action_keeps_the_hosts():
    for seed in range(4):
        record = play(seed, Inject(0.0, KILL.fault, Trigger("any", "time", within=2.0)), KILL)
        assert list_killed(run(record.pinned, Five)) == list_killed(record)


@pytest.mark.medium
def test_deletion_alone_removes_the_actions_before_a_fault_that_chooses():
    failures = [record for seed in range(20) if (record := play(seed, PAUSE, PAUSE, KILL)).failure]
    assert failures
    for record in failures:
        shrinker = Shrinker(Five, record)
        delete_actions(shrinker)
        assert len(shrinker.schedule.actions) == 1
        shrunk = shrinker.shrink()
        assert run(shrunk.schedule, Five).digest == shrunk.record.digest
        assert Shrinker(Five, shrunk.record).shrink().schedule == shrunk.schedule


def test_a_bad_key_is_refused():
    text = codec.encode(Schedule("Five", 0, pin_choices([KILL])))
    with pytest.raises(codec.ScheduleError, match="action 0: choice_key is 'x'"):
        codec.decode(text.replace('"choice_key": 0', '"choice_key": "x"').encode(), "file")
