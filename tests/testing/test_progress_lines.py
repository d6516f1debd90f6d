"""Without a terminal, a test prints a line each minute: during a run, and while it shrinks."""

from contextlib import nullcontext
from typing import ClassVar

import pytest
import trio

from killpoint import Scenario, machine, operation
from killpoint.explore.determinism.confirm import INTERRUPTED
from killpoint.explore.findings import finding
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.explore.support.throttle import Throttle
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run
from killpoint.testing import reports
from killpoint.testing.machines.search import progress
from killpoint.testing.reports import Reporter


async def beat(host):
    for _ in range(1000):
        await trio.sleep(0.01)


class Beats(Scenario):
    hosts: ClassVar = {"a": beat}
    run_for = 5


class Raises(Scenario):
    hosts: ClassVar = {"a": beat}

    @operation()
    async def fail(self, client):
        raise ValueError("planted")


def test_a_throttle_waits_for_its_first_line_and_then_for_its_interval():
    throttle = Throttle(60.0, 60.0)
    assert [now for now in range(0, 200, 10) if throttle.admit(now)] == [60, 120, 180]


@pytest.mark.medium
def test_a_search_shows_its_progress_in_the_middle_of_a_run(monkeypatch):
    monkeypatch.setattr(progress, "PYTEST_INTERVAL", 0.0)
    lines = []
    with use(ExploreOptions(examples=1, tell=lines.append)):
        machine(Beats).TestCase().runTest()
    assert any("0 of 1 schedules" in line for line in lines)


@pytest.mark.medium
@pytest.mark.parametrize("interval", [0.0, 3600.0])
def test_shrinking_shows_its_progress_after_the_interval(monkeypatch, tmp_path, interval):
    monkeypatch.setattr(reports, "PYTEST_INTERVAL", interval)
    monkeypatch.setattr(finding, "confirm_meanwhile", lambda *_: nullcontext(lambda: INTERRUPTED))
    lines = []
    record = run(Schedule("Raises", 1, (Call(0.1, "c1", "fail"), Call(0.2, "c1", "fail"))), Raises)
    Reporter(Raises, ExploreOptions(folder=tmp_path, tell=lines.append), "TestIt").shrink(record, announce=False)
    assert any(line.startswith("TestIt: shrinking, ") for line in lines) == (interval == 0)
