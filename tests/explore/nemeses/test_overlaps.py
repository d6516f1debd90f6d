"""`overlaps` puts calls between the steps of another call, within the scenario's limits, and the summary says how far it got."""

import os
import threading
import time
from functools import partial
from pathlib import Path

import pytest
import trio

from benchmarks.systems.textbook.design import check_then_delete, group_commit, read_without_write_back, stale_set
from killpoint import Failed, Inject, Scenario, faults, operation
from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.explore.generate import generate_named
from killpoint.explore.shrink import shrink
from killpoint.report.campaigns.doubts import find_doubts
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


def draw_records(scenario, count):
    return (generate_named(scenario, 1, number, nemesis="overlaps").record for number in range(count))


def list_faults(scenario, **attributes):
    records = draw_records(type("Limited", (scenario,), attributes), 3)
    return [action.fault for record in records for action in record.schedule.actions if isinstance(action, Inject)]


def count_search(scenario, examples, nemesis=None):
    tally = make_empty_tally(scenario)
    assert search(scenario, seed=1, examples=examples, nemesis=nemesis, each=lambda _number, record: tally.add(record)) is None
    return tally


@pytest.mark.parametrize("pair", [check_then_delete, group_commit, read_without_write_back, stale_set])
def test_a_bug_between_two_steps_is_found_and_replays_and_its_correction_passes(pair):
    record = next(record for record in draw_records(pair.Bad, 30) if record.failure)
    assert run(record.schedule, pair.Bad).digest == record.digest
    assert not any(each.failure for each in draw_records(pair.Good, 5))


def test_the_default_search_finds_a_late_release_and_shrinks_it_to_one_delay():
    record = search(check_then_delete.Bad, seed=1, examples=150)
    assert record.nemeses == ("overlaps",)
    actions = shrink(check_then_delete.Bad, record).record.schedule.actions
    assert len(actions) <= 6
    assert len([action for action in actions if isinstance(action, Inject)]) == 1


def test_no_fault_outside_the_mix_is_added_if_the_scenario_forbids_that():
    assert any(isinstance(fault, faults.Delay) for fault in list_faults(stale_set.Good, faults=faults.pauses()))
    for attributes in ({"extra_faults": False}, {"message_noise": ()}):
        assert {fault.kind() for fault in list_faults(stale_set.Good, faults=faults.pauses(), **attributes)} == {"pause"}


def test_a_hold_is_no_longer_than_the_mix_allows():
    delays = [fault for fault in list_faults(stale_set.Good, faults=faults.delays(max_delay=0.1)) if isinstance(fault, faults.Delay)]
    assert max(fault.seconds for fault in delays) == 0.1


def test_a_scenario_without_faults_gets_dense_calls_and_no_fault():
    [record] = draw_records(type("Calm", (stale_set.Good,), {"faults": faults.FaultMix()}), 1)
    assert not record.strikes
    assert len(record.history.operations) > 50


def test_the_summary_counts_the_steps_that_were_held():
    assert count_search(stale_set.Good, 1, "overlaps").describe_lists() == "held steps: 12 of 20 tried"
    assert count_search(stale_set.Good, 4, "overlaps").describe_lists() == "held steps: 20 of 20 tried"


async def answer_once(host):
    (await host.receive()).reply("yes")
    while True:
        (await host.receive()).reply("no")


class Once(Scenario):
    hosts = dict.fromkeys(["db"], answer_once)
    check_hangs = False

    @operation()
    async def take(self, client):
        if await client.request("db", "take", timeout=1) == "no":
            raise Failed("taken")


def list_codes(scenario):
    return {doubt.code for doubt in find_doubts(count_search(scenario, 12))}


def test_a_weak_workload_gets_advice():
    assert list_codes(Once) & {"few-ok", "serial-calls"} == {"few-ok"}
    assert list_codes(type("Alone", (stale_set.Good,), {"clients": 1})) & {"few-ok", "serial-calls"} == {"serial-calls"}
    assert not list_codes(stale_set.Good) & {"few-ok", "serial-calls"}


def sync_with_threads(host):
    if host.incarnation == 1:
        with Path("log").open("wb", buffering=0) as log:
            os.fsync(os.open(".", os.O_RDONLY))
            time.sleep(1.0)
            log.write(b"early")
            threading.Timer(0.05, log.write, [b"late"]).start()
            os.fsync(log.fileno())
    else:
        with Path("log").open("rb") as log:
            host.observe(content=log.read().decode())
    time.sleep(100)


async def sync_with_tasks(host):
    async def sync():
        await trio.sleep(0.05)  # the late append is then under way, and ends during the sync
        await host.disk.fsync("log")

    if host.incarnation == 1:
        await host.disk.append("log", b"early")
        await host.disk.fsync_directory()
        await trio.sleep(1.0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sync)
            await host.disk.append("log", b"late")
    else:
        host.observe(content=(await host.disk.read("log")).decode())
    await trio.sleep_forever()


@pytest.mark.parametrize("program", [sync_with_threads, sync_with_tasks])
def test_a_sync_does_not_cover_a_write_that_arrives_during_it(program):
    scenario = type("Syncs", (Scenario,), {"hosts": {"db": program}, "tolerates": 1})
    slow = Inject(0.5, faults.SlowDisk("db", seconds=0.1, duration=1.0))
    record = run(Schedule("test", 1, (slow, Inject(2.0, faults.PowerLoss("db", keep="none", duration=0.1)))), scenario)
    assert [event.values["content"] for event in record.history if "content" in getattr(event, "values", ())] == ["early"]


def test_a_limited_mix_gets_a_hold_in_each_counted_round():
    limited = type("Limited", (stale_set.Good,), {"faults": faults.delays(max_delay=10)})
    drawn = generate_named(limited, 1, 0, nemesis="overlaps")
    assert sum(strike.effective for strike in drawn.record.strikes) >= len(drawn.held_steps.tried) > 5


def test_a_slow_disk_stays_within_the_second_that_its_mix_promises():
    slow = [fault for fault in list_faults(group_commit.Good) if isinstance(fault, faults.SlowDisk)]
    assert max(fault.seconds for fault in slow) == 1.0


async def flush_and_reply(host, turns):
    """Reply after `turns` checkpoints, while another task syncs and then reports whether its next write was slow."""

    async def flush():
        await host.disk.fsync_directory()
        began = trio.current_time()
        await host.disk.append("marks", b"m")
        host.sometimes("slow write", trio.current_time() > began)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            nursery.start_soon(flush)
            for _ in range(turns):
                await trio.lowlevel.checkpoint()
            message.reply("yes")
            await trio.sleep(0.01)


@pytest.mark.parametrize(("turns", "has_escaped"), [(0, False), (2, True)])
def test_a_sync_is_counted_unless_it_has_escaped_its_hold(turns, has_escaped):
    hosts = {"db": partial(flush_and_reply, turns=turns)}
    scenario = type("Flushes", (Once,), {"hosts": hosts, "faults": faults.slow_disks(), "message_noise": (), "tolerates": 1})
    drawn = generate_named(scenario, 1, 0, nemesis="overlaps")
    assert drawn.record.statistics.conditions["slow write"] == has_escaped
    assert bool(drawn.held_steps.tried) != has_escaped


async def append_and_sync(host):
    async def report_if_slow(name, call):
        began = trio.current_time()
        await call
        host.sometimes(name, trio.current_time() > began)

    while True:
        message = await host.receive()
        await report_if_slow("slow write", host.disk.append("log", b"x"))
        await report_if_slow("slow sync", host.disk.fsync("log"))
        message.reply("yes")


def test_a_limited_mix_holds_the_sync_and_not_the_write_before_it():
    members = {"hosts": {"db": append_and_sync}, "faults": faults.slow_disks(max_delay=0.5), "message_noise": (), "tolerates": 1}
    drawn = generate_named(type("Limited", (Once,), members), 1, 0, nemesis="overlaps")
    assert drawn.record.statistics.conditions == {"slow write": False, "slow sync": True}
    assert drawn.held_steps.tried
