"""A default search has minimums of schedules and of work.  They give way to a time limit, and the summary reports that."""

from __future__ import annotations

from typing import ClassVar

import pytest

from killpoint import Scenario, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.machines import config
from killpoint.testing.machines.length import Length
from killpoint.testing.machines.progress import Progress
from killpoint.testing.machines.scenario_machine import machine


async def echo(host):
    while True:
        (await host.receive()).reply(None)


class Echo(Scenario):
    hosts: ClassVar = {"a": echo}

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)


def explore(**given):
    kind, options = machine(Echo), ExploreOptions(**given)
    with use(options):
        kind.TestCase().runTest()
    return kind.tally.schedules, options.notes.get("vacuous", "")


@pytest.fixture(autouse=True)
def no_time(monkeypatch):
    monkeypatch.setattr(config, "DEFAULT_LIMIT", 0.0)


def test_a_slow_test_stops_early_and_says_how_little_it_tried():
    schedules, warning = explore(profile_given=True)
    assert schedules == 1
    assert "Only 1 of the usual 150 schedules ran" in warning


@pytest.mark.medium
def test_a_given_number_has_no_time_limit():
    schedules, warning = explore(examples=3)
    assert schedules == 3
    assert "usual" not in warning


@pytest.mark.parametrize(
    ("schedules", "work", "seconds", "is_enough"),
    [
        pytest.param(149, 5000, 59.0, False, id="too few schedules"),
        pytest.param(200, 5000, 29.0, False, id="time is left"),
        pytest.param(200, 1000, 30.0, True, id="both minimums are reached"),
        pytest.param(200, 999, 45.0, False, id="a cheap system owes work"),
        pytest.param(900, 10, 45.0, False, id="a tiny system owes schedules"),
        pytest.param(1000, 10, 1.0, True, id="the most schedules"),
        pytest.param(200, 249, 30.0, True, id="a costly system"),
        pytest.param(150, 300, 50.0, True, id="a costly system that is late for its schedules"),
        pytest.param(200, 999, 60.0, True, id="the limit"),
        pytest.param(0, 0, 99.0, False, id="no schedule"),
    ],
)
def test_a_default_search_ends_at_its_minimums_or_its_limit(schedules, work, seconds, is_enough):
    assert Length(150, 1000, 1000, 30.0, 60.0).is_enough(schedules, work, seconds) == is_enough


def explore_slowly(monkeypatch, step, **given):
    """Search on a computer that takes `step` seconds for each schedule.  Return the number of schedules, their work and the summary."""
    monkeypatch.setitem(config.PROFILES, "default", 2)
    monkeypatch.setattr(config, "DEFAULT_LIMIT", 60.0)
    monkeypatch.setattr(Progress, "seconds", property(lambda progress: progress.position * step))
    kind, options = machine(Echo), ExploreOptions(seed=1, **given)
    with use(options):
        kind.TestCase().runTest()
    return kind.tally.schedules, sum(kind.tally.work.values()), options.notes["summary"]


@pytest.fixture
def work_of_twelve(monkeypatch):
    """Make the work of twelve schedules the minimum."""
    _, work, _ = explore_slowly(monkeypatch, 0.0, examples=12)
    monkeypatch.setattr(config, "DEFAULT_WORK", work)


@pytest.mark.medium
@pytest.mark.usefixtures("work_of_twelve")
@pytest.mark.parametrize("step", [2.5, 4.9])
def test_a_cheap_system_does_the_same_work_on_a_busy_computer(monkeypatch, step):
    schedules, _, summary = explore_slowly(monkeypatch, step, profile_given=True)
    assert schedules == 12
    assert "full search" not in summary


@pytest.mark.medium
@pytest.mark.usefixtures("work_of_twelve")
def test_the_summary_says_how_much_work_the_time_limit_has_left_out(monkeypatch):
    schedules, work, summary = explore_slowly(monkeypatch, 6.0, profile_given=True)
    assert schedules == 10
    assert summary.startswith(f"10 schedules, {100 * work // config.DEFAULT_WORK}% of a full search")


@pytest.mark.medium
def test_a_costly_system_stops_after_the_usual_time_and_reports_its_part_of_the_work(monkeypatch):
    schedules, _, summary = explore_slowly(monkeypatch, 6.0, profile_given=True)
    assert schedules == 5
    assert summary.startswith("5 schedules, 0% of a full search")


@pytest.mark.medium
@pytest.mark.usefixtures("work_of_twelve")
def test_a_given_number_is_exact_whatever_its_work(monkeypatch):
    schedules, _, summary = explore_slowly(monkeypatch, 7.0, examples=9)
    assert schedules == 9
    assert "full search" not in summary
