"""A lookup is an injection point, and the engines show their timers."""

import asyncio
import socket
import time
from contextlib import closing

import pytest
import trio

from killpoint import Boundary, Inject, Scenario, faults, operation
from killpoint.explore.campaign import search
from killpoint.sim.schedule import LOOKUP
from killpoint.sim.session import Session


async def look_up_with_trio(host):
    await trio.sleep(1)
    with trio.move_on_after(0.5):
        await trio.socket.getaddrinfo("localhost", 80)
        await trio.socket.getaddrinfo("store", 80)
        host.observe(found=True)
    host.observe(ended=host.world.now)
    with trio.move_on_after(70):
        await trio.sleep(30)


async def look_up_with_asyncio(host):
    await asyncio.sleep(1)
    try:
        await asyncio.wait_for(asyncio.get_running_loop().getaddrinfo("store", 80), 0.5)
        host.observe(found=True)
    except TimeoutError:
        pass
    host.observe(ended=host.world.now)
    await asyncio.wait_for(asyncio.sleep(30), 70)


def look_up_in_a_thread(host):
    time.sleep(1)
    socket.getaddrinfo("store", 80)
    host.observe(found=True)
    time.sleep(70)


async def idle(host):
    while True:
        await host.receive()


LOOPS = [(look_up_with_trio, "trio"), (look_up_with_asyncio, "asyncio")]
PROGRAMS = [*LOOPS, (look_up_in_a_thread, "asyncio")]


def open_session(program, loop):
    scenario = type("Lookups", (Scenario,), {"hosts": {"app": program, "store": idle}, "loop": loop})
    return closing(Session(scenario, budget="unlimited"))


@pytest.mark.parametrize(("program", "loop"), PROGRAMS)
def test_a_kill_at_a_lookup_strikes_when_the_host_asks_the_resolver(program, loop):
    with open_session(program, loop) as session:
        session.apply(Inject(0.0, faults.Kill(target="app"), Boundary("app", LOOKUP)))
        session.advance_to(2)
        assert [strike.time for strike in session.strikes] == [pytest.approx(1)]
        assert not session.world.machines["app"].alive
        assert "found" not in session.world.machines["app"].observed


@pytest.mark.parametrize(("program", "loop"), LOOPS)
def test_a_slow_lookup_that_begins_at_its_point_does_not_block_the_loop(program, loop):
    with open_session(program, loop) as session:
        session.apply(Inject(0.0, faults.LookupFailure("app", timeout=5.0, duration=9), Boundary("app", LOOKUP)))
        session.advance_to(2)
        assert session.world.machines["app"].observed == {"ended": pytest.approx(1.5)}


@pytest.mark.parametrize(("program", "loop"), PROGRAMS)
def test_an_engine_lists_its_longest_timer(program, loop):
    with open_session(program, loop) as session:
        session.advance_to(2)
        assert max(session.world.machines["app"].engine.list_timers()) == pytest.approx(69, abs=0.01)


@pytest.mark.medium
def test_a_search_fails_the_only_lookup_of_a_start():
    async def gateway(host):
        await trio.sleep(0.01)
        await trio.socket.getaddrinfo("store", 80)
        while True:
            (await host.receive()).reply(None)

    class Gateway(Scenario):
        hosts = dict.fromkeys(["gateway"], gateway) | {"store": idle}
        faults = faults.lookup_failures()

        @operation()
        async def ask(self, client):
            await client.request("gateway", "ask", timeout=1)

    assert "gaierror" in search(Gateway, seed=1, examples=30, nemesis="single-faults").failure.reason
