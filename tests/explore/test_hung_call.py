"""A failure of `Progress` begins with the stacks that the call waited for, and has no others."""

import asyncio
import threading
from functools import partial

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation, set_up
from killpoint.explore.explain.annotate import annotate_run
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Progress
from killpoint.report.failures.fitting import fit_stacks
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


def list_evidence(scenario):
    return annotate_run(run(Schedule("hang", 0, ()), scenario), scenario).failure.evidence.lines


@pytest.mark.parametrize("scenario", [Trio, Asyncio, Threads])
def test_a_call_that_contacts_no_host_has_only_its_own_stack(scenario):
    _call, wait, frame, _outages = list_evidence(scenario)
    assert "Semaphore `slot` to be released" in wait
    assert frame.endswith("slot.acquire()")


async def forward(host):
    while True:
        message = await host.receive()
        if message.body == "missing":
            await trio.sleep(0.004)
            message.reply(404)
        else:
            await host.request("db", message.body, timeout=100)


async def block(_host):
    await trio.Event().wait()


def make_chain(body):
    class Chain(Scenario):
        hosts = {"web": forward, "db": block, "bystander": block}  # noqa: RUF012
        properties = (Progress(),)

        @set_up
        def create(self, _client):
            pass

        @operation(final=True)
        async def read(self, client):
            raise Unknown(f"status {await client.request('web', body, timeout=1)}")

    return Chain


def test_an_unanswered_call_shows_the_hosts_that_it_has_reached():
    waits = [line.partition(":")[0] for line in list_evidence(make_chain("key")) if " waits for " in line]
    assert waits == ["c1", "web", "db"]


def test_an_answered_call_has_no_stack_and_a_finished_set_up_is_no_outage():
    assert list_evidence(make_chain("missing"))[1:] == ("no host was down meanwhile",)


@pytest.mark.parametrize(("pause", "has_stack"), [(0.1, False), (1000, True)])
def test_a_sleeping_call_has_a_stack_only_if_its_timeout_ends_it(pause, has_stack):
    class Retries(Trio):
        @operation(final=True)
        async def call(self, _client):
            await trio.sleep(pause)
            raise Unknown("timed out after the last attempt")

    assert any("trio.sleep(pause)" in line for line in list_evidence(Retries)) == has_stack


def test_a_trio_task_that_sleeps_in_the_background_has_one_line():
    async def tick():
        for _ in range(1000):
            await trio.sleep(0.7)

    async def server(host):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            await host.receive()
            await block(host)

    class Ticks(Trio):
        hosts = {"db": server}  # noqa: RUF012

        @operation(final=True)
        async def call(self, client):
            await client.request("db", None, timeout=1)

    [line] = [line for line in list_evidence(Ticks) if line.endswith(".tick") or ".tick " in line or ".tick:" in line]
    assert line.startswith("db: sleeps at ")


def test_other_threads_of_the_client_are_left_out():
    def unrelated():
        threading.Event().wait()

    def holder(lock):
        with lock:
            threading.Event().wait()

    class Locked(Trio):
        @operation(final=True)
        def call(self, _client):
            lock = threading.Lock()
            threading.Thread(target=unrelated).start()
            threading.Thread(target=holder, args=(lock,)).start()
            threading.Event().wait(0.1)
            lock.acquire()

    text = "\n".join(list_evidence(Locked))
    assert "holder: threading.Event().wait()" in text
    assert "unrelated" not in text


async def hold_for_ever(lock):
    async with lock:
        await trio.sleep_forever()


async def watch_config():
    await trio.Event().wait()


def make_server(wait):
    async def handle(message, lock, incarnation):
        if incarnation > 1:
            await wait(lock)
        message.reply(None)

    async def server(host):
        lock = trio.Lock()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(hold_for_ever, lock)
            nursery.start_soon(watch_config)
            while True:
                nursery.start_soon(handle, await host.receive(), lock, host.incarnation)

    return server


def list_stack_lines(wait, name):
    class Stalls(Scenario):
        hosts = {"db": make_server(wait), "bystander": block}  # noqa: RUF012
        properties = (Progress(),) if name == "Progress" else ()
        tolerates = 1

        @operation(final=True)
        async def read(self, client):
            await client.request("db", None, timeout=1)

    failure = annotate_run(run(Schedule("hang", 0, (Inject(1.0, faults.Kill(target="db", duration=0.1)),)), Stalls), Stalls).failure
    assert failure.name == name
    frames = [line for line in failure.evidence.lines if line.startswith("    at ")]
    return "\n".join(frames), "\n".join(line for line in failure.evidence.lines if line not in frames)


@pytest.mark.parametrize("name", ["Progress", "NoHang"])
def test_only_the_handler_and_the_holder_of_its_lock_have_stacks(name):
    stacks, others = list_stack_lines(lambda lock: lock.acquire(), name)
    assert "handle: await wait(lock)" in stacks
    assert "hold_for_ever" in stacks
    assert "watch_config" not in stacks
    assert "in block" not in stacks
    assert "in watch_config" in others


@pytest.mark.parametrize("name", ["Progress", "NoHang"])
def test_all_tasks_of_a_host_have_stacks_if_any_could_end_the_wait(name):
    stacks, _ = list_stack_lines(lambda _lock: trio.Event().wait(), name)
    assert "watch_config" in stacks
    assert "in block" not in stacks


@pytest.mark.medium
def test_the_short_report_of_a_server_without_free_workers_shows_their_lock_and_its_holder():
    async def work(host, lock):
        while True:
            message = await host.receive()
            async with lock:
                if host.incarnation > 1:
                    await host.request("db", None, timeout=10_000)
            message.reply(None)

    async def server(host):
        lock = trio.Lock()
        async with trio.open_nursery() as nursery:
            for task in (watch_config, *[partial(work, host, lock)] * 3):
                nursery.start_soon(task)

    class Exhausted(Scenario):
        hosts = {"web": server, "db": block}  # noqa: RUF012
        tolerates = 1

        @operation()
        async def read(self, client):
            await client.request("web", None, timeout=1)

    calls = [Call(at, "c1", "read", {}) for at in (0.1, 2, 4, 6, 8)]
    record = run(Schedule("hang", 0, (calls[0], Inject(1.0, faults.Kill(target="web", duration=0.1)), *calls[1:])), Exhausted)
    text = " ".join(" ".join(explain_failure(record, Exhausted).lines("Schedule")).split())
    assert "waits for trio.Lock `lock`, held by" in text
    assert 'work: await host.request("db"' in text
    assert "watch_config: await" not in text


@pytest.mark.parametrize("room", [6, 8])
def test_each_stack_keeps_its_first_frame_before_any_other_line(room):
    lines = ["call", "advice", "a waits", " a1", " a2", " a3", "b holds", " b1", " b2", "idle", "idle too"]
    rows = fit_stacks(lines, room, [line.strip().removeprefix("at ").partition(":")[0] if line[0] == " " else None for line in lines])
    assert len(rows) == room
    assert [row for row in rows[:-1] if not row.endswith("2")] == ["call", "a waits", " a1", "b holds", " b1"]


@pytest.mark.parametrize("is_cycle", [False, True])
def test_run_for_is_not_advised_for_a_deadlock(is_cycle):
    async def main(_host):
        lock, ready = asyncio.Lock(), asyncio.Event()
        async with lock:
            await asyncio.create_task(lock.acquire() if is_cycle else ready.wait())

    class Stuck(Scenario):
        hosts = {"a": main}  # noqa: RUF012
        loop = "asyncio"

    failure = run(Schedule("stuck", 0, until_return=True), Stuck).failure
    assert failure.evidence.kind == ("crash:Deadlock" if is_cycle else "crash:Hang")
    assert ("`run_for`" in str(failure)) != is_cycle
