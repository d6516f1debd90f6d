"""The first schedules need no calibration, count as its runs, and calibration is bounded by events."""

from array import array
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Inject, Scenario, app, faults, operation
from killpoint.explore import calibration
from killpoint.explore.calibration import RUNS, event_budget, observe_run
from killpoint.explore.campaign.loop import search
from killpoint.explore.generate import calibrate, generate
from killpoint.sim.session import run


def make_scenario(starts, *, crashes=False):
    """Return a new class, which has no cached calibration.  Each run appends to the array `starts`, which no run undoes."""

    async def server(host):
        if host.incarnation == 1:
            starts.append(1)
        while True:
            message = await host.receive()
            assert not crashes
            await host.disk.write("f", b"x")
            message.reply(None)

    class Counted(Scenario):
        name = "Counted"
        hosts: ClassVar = {"a": server}
        tolerates = 1
        faults = faults.kills()
        check_hangs = False

        @operation()
        async def ping(self, client):
            await client.request("a", None, timeout=0.5)

    return Counted


@pytest.mark.parametrize("seed", [0, 1])
def test_the_first_result_costs_one_run(seed):
    starts = array("b")
    search(make_scenario(starts), seed=seed, examples=1)
    assert len(starts) == 1


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_a_campaign_does_not_repeat_the_calibration_runs_that_it_has_checked():
    starts = array("b")
    search(make_scenario(starts), seed=0, examples=RUNS + 2)
    assert len(starts) == RUNS + 2


def test_a_failure_in_a_calibration_run_is_reported_and_replays():
    scenario = make_scenario([], crashes=True)
    record = search(scenario, seed=0, examples=1)
    assert record.failure.signature[0] == "NoCrash"
    assert record.trace is None
    assert run(record.schedule, scenario).digest == record.digest


@pytest.mark.usefixtures("without_director")
def test_the_opening_grows_and_differs_between_seeds():
    scenario = make_scenario([])
    openings = [[generate(scenario, seed, number) for number in range(RUNS)] for seed in (0, 1)]
    assert openings[0][0] != openings[1][0]
    for opening in openings:
        lengths = [len(each.actions) for each in opening if {type(action) for action in each.actions} == {Call, Inject}]
        assert len(lengths) > 2
        assert lengths == sorted(lengths)
        assert len(opening[0].actions) == lengths[0]


@pytest.mark.smoke("10")
@pytest.mark.slow
@pytest.mark.parametrize("events", [10, 150, calibration.EVENTS])
def test_a_schedule_is_the_same_wherever_a_campaign_starts(events, monkeypatch):
    monkeypatch.setattr(calibration, "EVENTS", events)
    digests = {}
    for first in (0, 3, RUNS):
        seen = digests[first] = []
        search(
            make_scenario([]), seed=0, first=first, examples=RUNS + 3, each=lambda _number, record, seen=seen: seen.append(record.digest)
        )
    assert digests[0][3:] == digests[3]
    assert digests[0][RUNS:] == digests[RUNS]


@pytest.mark.medium
def test_calibration_ends_in_the_middle_of_a_busy_run(monkeypatch):
    monkeypatch.setattr(calibration, "EVENTS", 100)
    writes = []

    async def busy(host):
        while True:
            writes.append(None)
            await host.disk.write("f", b"x")
            await trio.sleep(0.001)

    scenario = type("Busy", (make_scenario([]),), {"hosts": {"a": busy}})
    list(calibrate(scenario).observe())
    assert len(writes) <= 100
    assert "disk:write_at" in {point.event for point in calibrate(scenario).points}
    assert len(writes) <= 300  # the run for the host's recovery has a budget before the kill, and one after it
    assert observe_run(generate(scenario, 0, 0), scenario).events == 100


def test_an_app_without_roles_gets_the_small_budget():
    plain = make_scenario([])
    with_app = type("WithApp", (plain,), {"hosts": {"a": app("json.tool:main")}})
    with_roles = type("WithRoles", (with_app,), {"roles": ("leader",)})
    assert event_budget(with_app) < event_budget(with_roles) == event_budget(plain)
