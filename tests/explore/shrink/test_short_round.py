"""Scenarios with expensive runs, and those without actions, are shrunk in a few dozen runs."""

import asyncio
from contextlib import suppress
from itertools import islice
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, faults, operation
from killpoint.explore.campaign.loop import search
from killpoint.explore.shrink.passes.noise import keep_two_calls
from killpoint.explore.shrink.runner import CandidateRunner
from killpoint.explore.shrink.shrinker import shrink
from killpoint.report.text import run_lines
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Noise
from killpoint.sim.session import run


async def two_step_writer(host):
    assert await host.disk.exists("first") == await host.disk.exists("second"), "half a write"
    while True:
        message = await host.receive()
        await host.disk.write("first", b"x")
        await host.killpoint("between")
        await trio.sleep(0.02)
        await host.disk.write("second", b"x")
        message.reply(None)


class TwoSteps(Scenario):
    hosts: ClassVar = {"a": two_step_writer}
    tolerates = 1
    faults = faults.kills()

    @operation()
    async def write(self, client):
        await client.request("a", None, timeout=0.1)


async def leaky(host):
    slots = asyncio.Semaphore(1)
    with suppress(TimeoutError):
        async with asyncio.timeout(1):
            await slots.acquire()
            await asyncio.sleep(0.01)
            slots.release()
    assert not slots.locked()


class Leaky(Scenario):
    hosts: ClassVar = {"a": leaky}
    loop = "asyncio"


LATER = tuple(Call(5.0 + number, "c1", "write") for number in range(50))
FAILING = Schedule(
    "TwoSteps", 0, noise=Noise(latency=0.1), actions=(Call(0.5, "c1", "write"), Inject(0.51, Kill(target="a", duration=2.0)), *LATER)
)


@pytest.fixture
def expensive(monkeypatch):
    monkeypatch.setattr("killpoint.explore.shrink.passes.table.is_expensive", lambda _scenario: True)


@pytest.mark.medium
@pytest.mark.usefixtures("expensive")
def test_a_timed_crash_becomes_one_call_and_one_fault_at_an_injection_point():
    shrunk = shrink(TwoSteps, run(FAILING, TwoSteps))
    assert shrunk.actions == 2
    assert not shrunk.schedule.noise
    assert [action.boundary.event for action in shrunk.schedule.actions if isinstance(action, Inject)] == ["between"]
    assert shrunk.runs < 40
    assert not shrunk.spent


@pytest.mark.usefixtures("expensive")
def test_the_first_run_cuts_the_actions_after_the_failure():
    assert shrink(TwoSteps, run(FAILING, TwoSteps), budget=1).actions == 3


def test_a_report_counts_the_actions_after_the_end_of_the_run():
    lines = run_lines(run(FAILING, TwoSteps))
    assert len(lines) == 3
    assert lines[-1].strip() == "(the run ended at 2.510 s, before 50 more actions)"


@pytest.mark.medium
def test_a_failure_that_needs_one_delay_takes_a_few_dozen_runs():
    shrunk = shrink(Leaky, search(Leaky, seed=1, examples=200))
    assert (shrunk.actions, len(shrunk.schedule.overrides)) == (0, 1)
    assert shrunk.runs < 40


async def store(host):
    value = 0
    while True:
        message = await host.receive()
        if message.payload is not None:
            assert message.payload > value, "a lost update"
            value = message.payload
        message.reply(value)


async def increment(host):
    while True:
        message = await host.receive()
        value = await host.request("store", None, timeout=1)
        message.reply(await host.request("store", value + 1, timeout=1))


class Balanced(Scenario):
    hosts: ClassVar = {"store": store, "a": increment, "b": increment}

    @operation()
    async def add(self, client):
        await client.request(client.random.choice("ab"), None, timeout=1)


def test_a_lost_update_behind_a_load_balancer_becomes_two_simultaneous_calls():
    calls = (Call(0.5, "c1", "add"), Call(0.5, "c1", "add"), Call(0.53, "c2", "add"))
    records = (run(Schedule("Balanced", seed, calls, noise=Noise(latency=0.1)), Balanced) for seed in range(100))
    failing = list(islice((record for record in records if record.failure is not None), 5))
    assert len(failing) == 5
    for record in failing:
        runner = CandidateRunner(Balanced, record, budget=4, each=lambda: None, stop=lambda: False)
        keep_two_calls(runner)
        assert runner.schedule.actions == (Call(0.5, "c1", "add"), Call(0.5, "c2", "add"))
        assert not runner.schedule.noise
