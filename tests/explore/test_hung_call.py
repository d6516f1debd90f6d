"""A failure of `Progress` begins with the stack of the call that hung."""

import asyncio
import threading

import pytest
import trio

from killpoint import Scenario, Schedule, operation
from killpoint.explore.explain.annotate import annotate_run
from killpoint.properties import Progress
from killpoint.sim.session import run


async def serve(host):
    await host.receive()


class Trio(Scenario):
    hosts = {"a": serve, "b": serve}  # noqa: RUF012
    properties = (Progress(),)

    @operation(final=True)
    async def call(self, _client):
        slot = trio.Semaphore(0)
        await slot.acquire()


class Asyncio(Trio):
    loop = "asyncio"

    @operation(final=True)
    async def call(self, _client):
        slot = asyncio.Semaphore(0)
        await slot.acquire()


class Threads(Trio):
    @operation(final=True)
    def call(self, _client):
        slot = threading.Semaphore(0)
        slot.acquire()


@pytest.mark.parametrize("scenario", [Trio, Asyncio, Threads])
def test_the_hung_call_comes_first_and_once_and_idle_hosts_share_a_line(scenario):
    record = annotate_run(run(Schedule("hang", 0, ()), scenario), scenario)
    _call, wait, frame, _outages, idle = record.failure.evidence.lines
    assert "Semaphore `slot` to be released" in wait
    assert frame.endswith("slot.acquire()")
    assert idle.startswith("a, b: waits for a message at ")
