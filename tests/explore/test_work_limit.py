"""A schedule that costs far more than usual loses its last actions, and is still checked and repeatable."""

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore import calibration
from killpoint.explore.campaign.loop import search
from killpoint.explore.generate import calibrate, generate, generate_named
from killpoint.explore.inspection import work_limit
from killpoint.explore.inspection.work_limit import run_within
from killpoint.properties import Available, Durable
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Inject, Load
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def forgetful(host):
    items = []
    while True:
        with trio.move_on_after(0.1):
            message = await host.receive()
            items += message.body
            message.reply(tuple(items))


class Store(Scenario):
    hosts = dict.fromkeys(["db"], forgetful)
    tolerates = 1
    faults = faults.kills()

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("db", (item,), timeout=1)

    @operation(final=True)
    async def view(self, client):
        return await client.request("db", (), timeout=1)


class Checked(Store):
    properties = (Durable("add", "view"),)


def run_one(nemesis):
    records = []
    search(Store, seed=1, first=7, examples=8, nemesis=nemesis, each=lambda _, record: records.append(record))
    return records[0]


@pytest.mark.parametrize("nemesis", ["poisson", "fault-pairs", "recovery-faults"])
def test_only_a_schedule_over_the_limit_is_cut(monkeypatch, nemesis):
    whole = run_one(nemesis)
    assert whole.digest == run(generate_named(Store, 1, 7, nemesis=nemesis).schedule, Store).digest
    monkeypatch.setattr(calibration.Calibration, "most_work", 5)
    cut = run_one(nemesis)
    assert Inject in map(type, cut.schedule.actions)
    assert len(cut.schedule.actions) < len(whole.schedule.actions)
    assert run(cut.schedule, Store).digest == cut.digest


def test_the_opening_is_cut_alike_with_and_without_its_calibration(monkeypatch):
    class Fresh(Store):
        pass

    monkeypatch.setattr(work_limit, "_WORK", 5)
    measured = calibrate(Fresh)
    number, drawn = max(enumerate(measured._schedules), key=lambda pair: len(pair[1].actions))
    observed, repeated = measured.run(drawn, number), measured.run(drawn, number)
    assert number in measured._observations
    assert observed.digest == repeated.digest
    assert len(observed.schedule.actions) < len(drawn.actions)


def test_the_director_keeps_to_the_limit_on_plain_hosts(monkeypatch):
    whole = run_one("hand-overs")
    monkeypatch.setattr(work_limit, "_WORK", 5)
    assert len(run_one("hand-overs").schedule.actions) < len(whole.schedule.actions)


def test_a_lasting_fault_ages_only_within_the_limit(monkeypatch):
    class Replicated(Store):
        hosts = dict.fromkeys(["db", "b", "c"], forgetful)
        liveness = (Available(),)

    def find_latest_end():
        schedules = [generate(Replicated, 1, number, nemesis="lasting-fault") for number in range(20, 60)]
        return max(action.count * action.gap for each in schedules for action in each.actions[-1:] if isinstance(action, Load))

    assert find_latest_end() > 20
    monkeypatch.setattr(work_limit, "_WORK", 100)
    assert find_latest_end() < 5


def test_a_cut_run_is_checked():
    drawn = generate(Checked, 1, 7, nemesis="poisson")
    calls = [action for action in drawn.actions if not isinstance(action, Inject)]
    kills = [Inject(20.0 + second, Kill(target="db", duration=0.1)) for second in range(50)]
    record = run_within(drawn.replace(actions=(*calls, *kills)), Checked, 5)
    assert record.schedule.actions == (*calls, *kills[:2])
    assert record.failure


def test_the_limit_does_not_depend_on_which_runs_were_checked():
    for schedule in calibrate(Store)._schedules:
        assert calibration._observe_checked_run(schedule, Store)[1].work == calibration.observe_run(schedule, Store).work
