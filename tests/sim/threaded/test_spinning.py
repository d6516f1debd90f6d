"""A thread or task that polls without ever waiting ends its run as unknown, and the verdict names its loop."""

import asyncio
import itertools
import select
import time

import pytest

from killpoint import Scenario, Schedule
from killpoint.properties.verdict import Status
from killpoint.report.text import timeline_lines
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.session import run
from killpoint.sim.threaded import spinning

pytestmark = pytest.mark.medium

LEAST_ROUNDS = spinning._LEAST_ROUNDS


@pytest.fixture(autouse=True)
def _count_rounds_as_time(monkeypatch):
    readings = iter(range(10**9))
    monkeypatch.setattr(spinning, "_read_cpu", lambda: next(readings) * watchdog.limit / 25)
    monkeypatch.setattr(spinning, "_LEAST_ROUNDS", 25)


async def idle():
    for _ in range(10):
        await asyncio.sleep(1000)


async def yield_for_ever(_host):
    task = asyncio.create_task(idle())
    while task:
        await asyncio.sleep(0)


async def retry_for_ever(_host):
    async def fail():
        raise TimeoutError

    task = asyncio.create_task(idle())
    while task:
        try:
            await asyncio.wait_for(asyncio.create_task(fail()), 5)  # from Python 3.12 on, a bare coroutine would fail without yielding
        except TimeoutError:
            print("again")


def select_for_ever(_host):
    while True:
        select.select([], [], [], 0)


async def yield_briefly(_host):
    while True:
        until = time.monotonic() + 0.003
        while time.monotonic() < until:
            await asyncio.sleep(0)
        await asyncio.sleep(0.2)


async def count_for_ever(_host):
    for _ in itertools.count():
        await asyncio.sleep(0)


async def compute_in_steps(_host):
    for _ in range(25_000):
        await asyncio.sleep(0)


async def drain_in_steps(_host):
    items = list(range(25_000))
    while items:
        await asyncio.sleep(0, items.pop())


def play(program):
    scenario = type("Polls", (Scenario,), {"hosts": {"a": program}, "loop": "asyncio"})
    return run(Schedule("Polls", 0), scenario, trace=True)


@pytest.mark.parametrize(("program", "loop"), [(yield_for_ever, "task"), (retry_for_ever, "task"), (select_for_ever, "True")])
def test_endless_polling_names_only_the_busy_loop(program, loop):
    [verdict] = play(program).verdicts
    assert (verdict.name, verdict.status) == ("HostWaits", Status.UNKNOWN)
    assert f"in the loop `while {loop}`" in verdict.reason
    assert f"in {program.__name__}" in verdict.reason
    assert "in idle" not in verdict.reason


@pytest.mark.parametrize("program", [compute_in_steps, drain_in_steps])
def test_a_loop_whose_variables_change_gets_more_time(program):
    assert play(program).status is Status.VALID


def test_a_for_loop_may_poll_endlessly_too():
    assert [verdict.name for verdict in play(count_for_ever).verdicts] == ["HostWaits"]


@pytest.mark.parametrize("program", [yield_briefly, compute_in_steps, drain_in_steps])
def test_a_loop_that_waits_or_ends_is_left_alone(program, monkeypatch):
    if program is not yield_briefly:
        monkeypatch.setattr(spinning, "_LEAST_ROUNDS", LEAST_ROUNDS)
    assert play(program).status is Status.VALID


def test_a_flood_of_equal_log_lines_takes_two_lines_of_a_timeline():
    first, last = timeline_lines(play(retry_for_ever).trace, kinds=["log"])
    assert first.endswith("again")
    assert last.endswith("such events in a row")
