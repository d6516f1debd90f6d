"""A default search has a minimum of schedules.  It gives way to a time limit, and the summary reports that."""

from types import SimpleNamespace
from typing import ClassVar

import pytest

from killpoint import Scenario, operation
from killpoint.explore.support import time_limits
from killpoint.explore.support.limits import Length
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.machines.scenario_machine import machine
from killpoint.testing.machines.search import config
from killpoint.testing.machines.search.progress import Progress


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
    return kind.tally.schedules, options.notes.get("doubts", "")


@pytest.fixture(autouse=True)
def no_time(monkeypatch):
    monkeypatch.setattr(config, "DEFAULT_LIMIT", 0.0)


def test_a_slow_test_stops_early_and_says_how_little_it_tried():
    schedules, warning = explore(profile_given=True)
    assert schedules == 1
    assert "Only 1 schedule ran within the time limit" in warning


@pytest.mark.medium
def test_a_given_number_has_no_time_limit():
    schedules, warning = explore(examples=3)
    assert schedules == 3
    assert "usual" not in warning


@pytest.mark.parametrize(
    ("schedules", "seconds", "is_enough"),
    [
        pytest.param(149, 59.0, False, id="too few schedules"),
        pytest.param(200, 29.0, False, id="time is left"),
        pytest.param(150, 30.0, True, id="the minimum and the usual time"),
        pytest.param(1000, 1.0, True, id="the most schedules"),
        pytest.param(1, 60.0, True, id="the limit"),
        pytest.param(0, 99.0, False, id="no schedule"),
    ],
)
def test_a_default_search_ends_at_its_minimum_or_its_limit(schedules, seconds, is_enough):
    assert (Length(150, 1000, 30.0, 60.0).find_reason(schedules, seconds) is not None) == is_enough


def explore_with_share(monkeypatch, share, **given):
    """Search with a share of a core, where a schedule takes 6 CPU seconds.  Return the number of schedules and the summary."""
    counted = []
    add = Progress.add
    monkeypatch.setattr(Progress, "add", lambda progress, record: (add(progress, record), counted.append(None)))
    clocks = SimpleNamespace(process_time=lambda: 6.0 * len(counted), monotonic=lambda: 6.0 * len(counted) / share)
    monkeypatch.setattr(time_limits, "time", clocks)
    monkeypatch.setattr(time_limits, "running_workers", {})
    monkeypatch.setitem(config.PROFILES, "default", 2)
    monkeypatch.setattr(config, "DEFAULT_LIMIT", 60.0)
    kind, options = machine(Echo), ExploreOptions(seed=1, **given)
    with use(options):
        kind.TestCase().runTest()
    return kind.tally.schedules, options.notes["summary"]


@pytest.mark.medium
@pytest.mark.parametrize("share", [1.0, 0.25])
def test_a_busy_computer_runs_the_same_schedules(monkeypatch, share):
    schedules, summary = explore_with_share(monkeypatch, share, profile_given=True)
    assert schedules == 5
    assert "wall time" not in summary


@pytest.mark.medium
def test_the_summary_says_that_wall_time_has_ended_the_search(monkeypatch):
    schedules, summary = explore_with_share(monkeypatch, 0.1, profile_given=True)
    assert schedules == 3
    assert "cut short by wall time: only 18 s of CPU time in 180 s" in summary


@pytest.mark.medium
def test_a_given_number_is_exact_on_a_busy_computer(monkeypatch):
    schedules, summary = explore_with_share(monkeypatch, 0.01, examples=9)
    assert schedules == 9
    assert "wall time" not in summary
