"""A schedule that costs far more than usual loses its last actions, and is still checked and repeatable."""

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore import calibration
from killpoint.explore.campaign.loop import search
from killpoint.explore.generate import calibrate, generate, generate_named
from killpoint.explore.inspection.work_limit import run_within
from killpoint.properties import Durable
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Inject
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


@pytest.mark.parametrize("nemesis", ["poisson", "targeted", "recovery-faults"])
def test_only_a_schedule_over_the_limit_is_cut(monkeypatch, nemesis):
    whole = run_one(nemesis)
    assert whole.digest == run(generate_named(Store, 1, 7, nemesis=nemesis).schedule, Store).digest
    monkeypatch.setattr(calibration.Calibration, "most_work", 5)
    cut = run_one(nemesis)
    assert Inject in map(type, cut.schedule.actions)
    assert len(cut.schedule.actions) < len(whole.schedule.actions)
    assert run(cut.schedule, Store).digest == cut.digest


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
