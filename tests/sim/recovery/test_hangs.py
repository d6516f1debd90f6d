"""A system that stops answering for good fails, and one that is slow or blocks by design does not."""

import asyncio
import socket
import threading
import time

import pytest
import trio

from killpoint import Cluster, PropertyFailedError, Scenario, ScenarioError, Schedule, Unknown, faults, operation, unique
from killpoint.explore.campaign.loop import search
from killpoint.explore.explain.annotate import annotate_run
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

    scenario = scenario_of(program, last=last, liveness=[Progress()])
    failure = annotate_run(run(Schedule("One", 0, calls("ask")), scenario), scenario).failure
    assert failure.name == "Progress"
    assert any("Event().wait()" in line for line in failure.evidence.lines)


def test_probes_leave_no_mark_on_the_run():
    checked = run(TWICE, scenario_of(hangs_on_trio), trace=True)
    unchecked = run(TWICE, scenario_of(hangs_on_trio, check_hangs=False), trace=True)
    assert unchecked.status == "valid"
    assert (checked.digest, checked.ended, checked.trace) == (unchecked.digest, unchecked.ended, unchecked.trace)
    assert list(checked.history) == list(unchecked.history)


@pytest.mark.medium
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


@pytest.mark.medium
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


@pytest.mark.parametrize("seconds", [0, 0.05])
def test_an_operation_that_asks_no_host_hides_no_hang(seconds):
    @operation()
    async def idle(self, client):
        await trio.sleep(seconds)

    schedule = Schedule("One", 0, calls("ask", "ask", "idle"))
    assert run(schedule, scenario_of(hangs_on_trio, idle=idle)).status == "invalid"


def test_a_system_that_only_replies_with_errors_gets_a_warning():
    async def sells_one(host):
        (await host.receive()).reply(True)
        while True:
            (await host.receive()).reply(False)

    @operation()
    async def buy(self, client):
        if not await client.request("n1", "buy", timeout=0.5):
            raise Unknown("status 503")

    record = run(TWICE, scenario_of(sells_one, ask=buy))
    assert (record.status, [doubt.code for doubt in record.doubts]) == ("valid", ["no-recovery"])


def echo_slowly(host):
    with socket.create_server(("", 7000)) as server:
        while True:
            with server.accept()[0] as connection:
                data = connection.recv(1)
                time.sleep(1)
                connection.send(data)


@pytest.mark.parametrize("check_hangs", [True, False])
@pytest.mark.parametrize(("own_timeout", "must_end", "fails"), [(None, True, True), (5, True, False), (None, False, False)])
def test_a_client_that_waits_on_a_dead_connection_fails_if_it_must_end(own_timeout, must_end, fails, check_hangs):
    @operation(timeout=30, must_end=must_end)
    def ask(self, client):
        try:
            with socket.create_connection(("n1", 7000), own_timeout) as connection:
                connection.send(b"x")
                return connection.recv(1)
        except OSError as error:
            raise Unknown(str(error)) from error

    actions = (Call(0.1, "c1", "ask"), Inject(0.5, faults.PowerLoss(target="n1", duration=0.1)))
    failure = run(Schedule("One", 0, actions), scenario_of(echo_slowly, ask=ask, check_hangs=check_hangs)).failure
    assert (failure is not None) is fails
    if fails:
        assert failure.signature == ("NoHang", "overdue")
        assert "connection.recv(1)" in str(failure)


def test_a_wrong_or_misplaced_declaration_is_refused():
    with pytest.raises(ScenarioError, match="`must_end` of operation"):
        operation(must_end=30)(lambda self, client: None)

    class Misplaced(scenario_of(hangs_on_trio)):
        may_block = ("ask",)

    with pytest.raises(ScenarioError, match=r"write @operation\(may_block=True\)"):
        run(TWICE, Misplaced)
