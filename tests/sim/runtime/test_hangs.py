"""A system that stops answering for good fails, and one that is slow or blocks by design does not."""

import asyncio
import threading
import time

import pytest
import trio

from killpoint import Cluster, PropertyFailedError, Scenario, Schedule, faults, operation, unique
from killpoint.explore.campaign.loop import search
from killpoint.properties import Progress
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run


async def hangs_on_trio(host):
    (await host.receive()).reply("first")
    await trio.Event().wait()


async def hangs_on_asyncio(host):
    (await host.receive()).reply("first")
    await asyncio.Event().wait()


def hangs_in_thread(host):
    host.receive().reply("first")
    threading.Event().wait()


def scenario_of(program, **declared):
    @operation(timeout=1.0)
    async def ask(self, client):
        return await client.request("n1", "ask", timeout=0.5)

    loop = "asyncio" if program is hangs_on_asyncio else "trio"
    return type("One", (Scenario,), {"hosts": {"n1": program}, "tolerates": 1, "loop": loop, "ask": ask, **declared})


def calls(*names):
    return tuple(Call(float(time), "c1", name) for time, name in enumerate(names))


TWICE = Schedule("One", 0, calls("ask", "ask"))
HANGING = [hangs_on_trio, hangs_on_asyncio, hangs_in_thread]


@pytest.mark.parametrize("program", HANGING)
def test_a_hang_fails_and_shows_the_waiting_line(program):
    failure = run(TWICE, scenario_of(program)).failure
    assert failure.signature == ("NoHang", "hang")
    assert any(program.__name__ in line and "Event().wait()" in line for line in failure.evidence.lines)


@pytest.mark.parametrize("program", HANGING)
def test_a_failure_of_progress_shows_the_waiting_line(program):
    @operation(final=True)
    async def last(self, client):
        return await client.request("n1", "ask", timeout=0.5)

    failure = run(Schedule("One", 0, calls("ask")), scenario_of(program, last=last, liveness=[Progress()])).failure
    assert failure.name == "Progress"
    assert any("Event().wait()" in line for line in failure.evidence.lines)


def test_probes_leave_no_mark_on_the_run():
    checked = run(TWICE, scenario_of(hangs_on_trio), trace=True)
    unchecked = run(TWICE, scenario_of(hangs_on_trio, check_hangs=False), trace=True)
    assert unchecked.status == "valid"
    assert (checked.digest, checked.ended, checked.trace) == (unchecked.digest, unchecked.ended, unchecked.trace)
    assert list(checked.history) == list(unchecked.history)


def test_a_script_fails_on_a_hang():
    with pytest.raises(PropertyFailedError, match="NoHang fails"), Cluster(scenario_of(hangs_on_trio)) as cluster:  # noqa: PT012
        cluster.call("ask")
        cluster.start("ask")


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_silence_after_a_fault_is_no_hang():
    paused = TWICE.replace(actions=(*TWICE.actions, Inject(1.5, faults.Pause(target="n1", duration=0.1))))
    assert run(paused, scenario_of(hangs_on_trio)).status == "valid"


def test_a_search_finds_a_hang_although_its_schedules_have_faults():
    scenario = scenario_of(hangs_on_trio, faults=faults.kills() | faults.packets())
    assert search(scenario, seed=1, examples=10).failure.name == "NoHang"


def test_a_system_that_answers_again_after_minutes_does_not_hang():
    def naps(host):
        host.receive().reply("first")
        time.sleep(300)
        while True:
            host.receive().reply("later")

    assert run(TWICE, scenario_of(naps)).status == "valid"


def test_a_call_that_waits_for_another_operation_does_not_hang():
    async def lock(host):
        held = False
        while True:
            message = await host.receive()
            if message.body == "release" or not held:
                held = message.body != "release"
                message.reply("done")

    @operation(token=unique, name=["a", "b"])
    async def release(self, client, token, name):
        return await client.request("n1", "release", timeout=0.5)

    assert run(TWICE, scenario_of(lock, release=release)).status == "valid"
    assert run(TWICE, scenario_of(lock)).status == "invalid"


def test_a_barrier_that_needs_all_clients_does_not_hang():
    async def barrier(host):
        while True:
            for message in [await host.receive() for _ in range(3)]:
                message.reply("go")

    together = tuple(Call(0.0, client, "ask") for client in ("c1", "c2", "c3"))
    assert run(Schedule("One", 0, (*together, Call(1.0, "c1", "ask"))), scenario_of(barrier)).status == "valid"


def test_an_operation_that_asks_no_host_hides_no_hang():
    @operation()
    async def idle(self, client):
        pass

    schedule = Schedule("One", 0, calls("ask", "ask", "idle"))
    assert run(schedule, scenario_of(hangs_on_trio, idle=idle)).status == "invalid"
