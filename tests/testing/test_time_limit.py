"""The default minimum of schedules gives way to a time limit, and the summary says so."""

from __future__ import annotations

from typing import ClassVar

import pytest

from killpoint import Scenario, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.machines import config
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
