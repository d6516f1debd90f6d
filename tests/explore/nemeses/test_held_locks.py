"""`overlaps` holds a thread before each shared lock and a directory during its sync, and a replay names a preemption that missed."""
# ruff: noqa: RUF012

import sys
import threading
from functools import partial
from types import ModuleType

import pytest
import trio

from killpoint import Inject, Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Durable, Linearizable, Register
from killpoint.report.text import strike_text
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

LIBRARY = """\
import queue, threading
class Cached:
    def __init__(self, checks_version):
        self.lock, self.checks_version = threading.Lock(), checks_version
        self.stored, self.cached = None, []
    def write(self, value):
        with self.lock:
            self.stored, self.cached = value, []
    def read(self):
        with self.lock:
            if self.cached:
                return self.cached[0]
            value = self.stored
        with self.lock:
            if not self.checks_version or value == self.stored:
                self.cached = [value]
        return value
class Tickets:
    def __init__(self):
        self.last, self.issued = 0, queue.Queue()
    def issue(self):
        self.last += 1
        self.issued.put(self.last)
"""
library = {}
exec(compile(LIBRARY, "/env/lib/site-packages/caches/plain.py", "exec"), library)


@pytest.fixture(autouse=True)
def _install_library(monkeypatch):
    monkeypatch.setitem(sys.modules, "caches", ModuleType("caches"))


def serve(host, checks_version):
    cached = library["Cached"](checks_version)

    def handle(message):
        message.reply(cached.read() if message.body is None else cached.write(message.body))

    while True:
        threading.Thread(target=handle, args=(host.receive(),)).start()


class StaleFill(Scenario):
    hosts = {"web": partial(serve, checks_version=False)}
    tolerates = 1
    faults = faults.pauses()
    message_noise = ()
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    def write(self, client, value):
        client.request("web", value, timeout=1)

    @operation(final=True, weight=1)
    def read(self, client):
        return client.request("web", None, timeout=1)


class CheckedFill(StaleFill):
    hosts = {"web": partial(serve, checks_version=True)}


def draw(scenario, count):
    return (generate_named(scenario, 1, number, nemesis="overlaps") for number in range(count))


def list_preemptions(record):
    return [action.fault for action in record.schedule.actions if isinstance(getattr(action, "fault", None), faults.Preemption)]


def test_a_write_between_two_locks_of_a_package_is_found_and_replays():
    record = next(each.record for each in draw(StaleFill, 5) if each.record.failure)
    assert (list_preemptions(record)[-1].file, list_preemptions(record)[-1].line) == ("site-packages/caches/plain.py", 14)
    assert run(record.schedule, StaleFill).digest == record.digest


def test_the_correction_passes_with_each_lock_held():
    drawn = list(draw(CheckedFill, 5))
    assert not any(each.record.failure for each in drawn)
    assert "lock 1 at site-packages/caches/plain.py:14 in read" in {name for each in drawn for name in each.held_steps.tried}


@pytest.mark.parametrize("setting", [{"extra_faults": False}, {"preempt_packages": ()}])
def test_a_scenario_can_forbid_it(setting):
    drawn = draw(type("Limited", (StaleFill,), setting), 3)
    assert not any(fault.place.is_in_package for each in drawn for fault in list_preemptions(each.record))


def test_a_line_of_a_package_that_relies_on_the_gil_is_not_held():
    def count(host):
        tickets = library["Tickets"]()
        while True:
            threading.Thread(target=lambda message: message.reply(tickets.issue()), args=(host.receive(),)).start()

    drawn = draw(type("Counting", (StaleFill,), {"hosts": {"web": count}, "properties": ()}), 3)
    assert not any(fault.place.is_in_package for each in drawn for fault in list_preemptions(each.record))


def test_a_preemption_that_no_thread_reaches_is_reported():
    record = next(each.record for each in draw(StaleFill, 5) if each.record.failure)
    reached = next(strike for strike in reversed(record.strikes) if strike.fault == "preemption")
    nowhere = Inject(0.1, faults.Preemption("web", "site-packages/caches/plain.py", 900))
    missed = run(Schedule("StaleFill", 1, (nowhere,)), StaleFill).strikes[0]
    assert (strike_text(reached), strike_text(missed)) == ("injected on web", "its place was not reached on web")


async def keep_names(host, joins_sync):
    """Store each item as an empty file.  With `joins_sync`, a writer trusts a sync that began before its file existed."""
    syncing = trio.Lock()

    async def add(message):
        await host.disk.write(f"item-{message.body}", b"")
        is_covered = joins_sync and syncing.locked()
        async with syncing:
            if not is_covered:
                await host.disk.fsync_directory()
        message.reply(None)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            if message.body is None:
                message.reply(tuple(int(name.removeprefix("item-")) for name in await host.disk.list()))
            else:
                nursery.start_soon(add, message)


class OwnSync(Scenario):
    hosts = {"store": partial(keep_names, joins_sync=False)}
    tolerates = 1
    faults = faults.power_losses() | faults.slow_disks()
    message_noise = ()
    properties = (Durable("add", "items"),)

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("store", item, timeout=3)

    @operation(final=True)
    async def items(self, client):
        return await client.request("store", None, timeout=3)


class JoinedSync(OwnSync):
    hosts = {"store": partial(keep_names, joins_sync=True)}


def test_a_sync_of_a_directory_does_not_cover_a_later_name():
    assert any(each.record.failure for each in draw(JoinedSync, 20))
    assert not any(each.record.failure for each in draw(OwnSync, 8))
