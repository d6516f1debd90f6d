"""An observer keeps none of the program's objects alive, so the observed run equals the plain one."""

import asyncio
import sqlite3
import threading
import time
from pathlib import Path
from typing import ClassVar

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.debugging.diff import _Checksums, _StackAt
from killpoint.explore.explain.observer import CrashObserver
from killpoint.sim.engines.driving import stopped_by_debugger
from killpoint.sim.faults import Kill, PowerLoss
from killpoint.sim.rerun import Observer, rerun
from killpoint.sim.schedule import Inject, Schedule
from killpoint.sim.session import run


class Witness:
    """Reports the moment at which it is freed."""

    def __init__(self, host):
        self.host = host

    def __del__(self):
        self.host.observe(freed=True)


def write(host):
    witness = Witness(host)
    Path("state").write_text("ready")
    print("written")
    witness.host.observe(written=True)


def use_sqlite(host):
    db = sqlite3.connect("notes.db", isolation_level=None)
    db.execute("pragma journal_mode=wal")  # nobody fetches the row, so the commit fails unless the cursor is freed
    db.execute("begin exclusive")
    db.execute("create table if not exists notes (text)")
    db.commit()
    db.close()
    write(host)


async def on_trio(host):
    write(host)
    host.observe(returned=True)
    await trio.sleep_forever()


async def on_the_disk_of_the_host(host):
    async def save():
        witness = Witness(host)
        await witness.host.disk.write("state", b"ready")

    await save()
    host.observe(returned=True)
    await trio.sleep_forever()


async def in_a_trio_thread(host):
    await trio.to_thread.run_sync(write, host)
    host.observe(returned=True)
    await trio.sleep_forever()


def on_asyncio(host):
    async def main():
        use_sqlite(host)
        host.observe(returned=True)
        await asyncio.sleep(100)

    asyncio.run(main())


def in_a_thread(host):
    thread = threading.Thread(target=use_sqlite, args=(host,))
    thread.start()
    thread.join()
    host.observe(returned=True)
    time.sleep(100)


class Base(Scenario):
    hosts: ClassVar = {"a": on_trio}
    faults = faults.kills()
    tolerates = 1

    @operation()
    async def idle(self, client):
        pass


@pytest.mark.parametrize("program", [on_trio, on_the_disk_of_the_host, in_a_trio_thread, on_asyncio, in_a_thread])
def test_objects_are_freed_at_the_same_moment(program):
    scenario = type("Freed", (Base,), {"hosts": {"a": program}})
    crashes = Inject(0.5, Kill(target="a", duration=0.1)), Inject(1.0, PowerLoss(target="a", duration=0.1))
    schedule = Schedule("Freed", 0, actions=crashes)
    plain = run(schedule, scenario)
    observed = [name for event in plain.history for name in getattr(event, "values", ()) if name != "written"]
    assert observed == ["freed", "returned"] * 3
    first_write = next(event.index for event in run(schedule, scenario, trace=True).trace if event.kind == "disk")
    for observer in (CrashObserver(), CrashObserver({}), _Checksums(), _StackAt(first_write)):
        assert rerun(schedule, scenario, observer).digest == plain.digest, observer


def test_a_sample_of_the_timer_keeps_no_frame_of_an_observed_host():
    def write_under_alarm(host):
        witness = Witness(host)
        witness.host.observe(written=True)
        stopped_by_debugger()  # as the timer's signal handler does

    async def program(host):
        write_under_alarm(host)
        host.observe(returned=True)
        await trio.sleep_forever()

    scenario = type("Freed", (Base,), {"hosts": {"a": program}})
    record = rerun(Schedule("Freed", 0), scenario, Observer())
    assert [name for event in record.history for name in getattr(event, "values", ())] == ["written", "freed", "returned"]
