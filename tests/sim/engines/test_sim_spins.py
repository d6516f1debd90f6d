"""A spin is reported as a spin, whatever the watchdog's interrupt does to the program, and a fresh process confirms it."""

import asyncio
import contextlib
import threading
from typing import ClassVar

import pytest

from killpoint import Scenario, operation
from killpoint.explore.determinism.confirm import confirm_meanwhile
from killpoint.run import Run
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(watchdog, "limit", 0.1)
    monkeypatch.setenv("KILLPOINT_WATCHDOG", "0.2")


def spin():
    while True:
        pass


async def leaks_a_lock(host):
    """Keep the lock after the interrupt, as a `with` statement does if the interrupt arrives just before its block."""
    guard = threading.Lock()
    with guard:
        with contextlib.suppress(BaseException):
            spin()
        with guard:
            pass


async def spins_in_tasks(host):
    guard, flag = threading.Lock(), asyncio.Event()
    flag.set()

    async def drain():
        while True:
            with guard:
                pass
            await flag.wait()

    async with asyncio.TaskGroup() as group:
        for _ in range(4):
            group.create_task(drain())


async def spins_in_a_callback(host):
    asyncio.get_running_loop().call_soon(spin)
    await asyncio.sleep(10)


def spins_in_a_thread(host):
    thread = threading.Thread(target=spin)
    thread.start()
    thread.join()


def fails_in_its_cleanup(host):
    def work():
        try:
            spin()
        finally:
            threading.Lock().release()

    thread = threading.Thread(target=work)
    thread.start()
    thread.join()


async def reports_while_it_spins(host):
    while True:
        host.observe(sum=sum(range(20_000)))


class Spin(Scenario):
    loop = "asyncio"
    hosts: ClassVar = {"a": reports_while_it_spins}

    @operation()
    async def idle(self, client):
        pass


@pytest.mark.medium
@pytest.mark.parametrize("program", [leaks_a_lock, spins_in_tasks, spins_in_a_callback, spins_in_a_thread, fails_in_its_cleanup])
def test_the_effects_of_the_interrupt_are_not_reported(program):
    record = run(Schedule("Spin", 0), type("Spin", (Spin,), {"hosts": {"a": program}}))
    assert record.failure.signature == ("NoCrash", "crash:NeverYields")


@pytest.mark.smoke
@pytest.mark.slow
def test_a_spin_is_confirmed_although_it_gets_further_in_the_fresh_process(tmp_path):
    record = run(Schedule(f"{__file__}:Spin", 0), Spin, trace=True)
    Run(record, Spin).save(tmp_path / "spin.json")
    with confirm_meanwhile(tmp_path / "spin.json", record) as wait:
        assert wait().words == "confirmed in a fresh process"
