"""A worker that a fault ends for good is a warning.  Handlers, jobs and restarted workers are none."""

# ruff: noqa: RUF012  # scenarios declare their hosts in class attributes

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

from killpoint import Scenario, faults, operation
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def answer(host):
    while True:
        (await host.receive()).reply(None)


def start(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def with_threads(style, host):
    def poll(peer="store", times=10**6):
        for _ in range(times):
            time.sleep(1)
            host.request(peer, None, timeout=0.5)

    def supervise():
        while True:
            start(poll).join()
            time.sleep(15)

    def take_over():
        start(poll).join()
        time.sleep(4)
        poll()

    if style == "one of two":
        start(poll, "other")
    if style != "lazy":
        worker = start({"supervised": supervise, "taken over": take_over, "job": partial(poll, times=12)}.get(style, poll))
    while True:
        host.receive().reply(None)
        if style == "lazy":
            style, worker = "plain", start(poll)
        if style == "on demand" and not worker.is_alive():
            worker = start(poll)


async def with_tasks(style, host):
    async def poll(peer="store", times=10**6):
        for _ in range(times):
            await asyncio.sleep(1)
            await host.request(peer, None, timeout=0.5)

    async def supervise():
        while True:
            with suppress(TimeoutError):
                await asyncio.create_task(poll())
            await asyncio.sleep(15)

    tasks = [asyncio.create_task({"supervised": supervise, "job": partial(poll, times=12)}.get(style, poll)())]
    if style == "one of two":
        tasks.append(asyncio.create_task(poll("other")))
    if style == "logged":
        tasks[0].add_done_callback(lambda task: task.exception())
    if style in ("logged", "dropped"):
        tasks[0].add_done_callback(tasks.remove)
    while True:
        (await host.receive()).reply(None)
        if style == "on demand" and tasks[0].done():
            tasks[0] = asyncio.create_task(poll())


def with_jobs(style, host):
    def poll(times=10**6):
        for _ in range(times):
            time.sleep(1)
            host.request("store", None, timeout=0.5)

    pool = ThreadPoolExecutor(1)
    job = pool.submit(poll, 12) if style == "job" else pool.submit(poll)
    if style == "supervised":
        job.add_done_callback(lambda _job: pool.submit(time.sleep, 5) and pool.submit(poll))
    while True:
        host.receive().reply(None)
        if style == "on demand" and job.done():
            job = pool.submit(poll)


def kill_store(program, store=answer, *, owes_recovery=True):
    class Polling(Scenario):
        loop = "asyncio"
        hosts = {"front": program, "store": store, "other": answer}
        tolerates = 1
        recovery_time = 30
        check_hangs = owes_recovery

        @operation()
        async def ping(self, client):
            await client.request("front", None, timeout=1)

    actions = Call(0.1, "c1", "ping", {}), Inject(0.5, faults.Kill(target="store", duration=1.0))
    record = run(Schedule("", 1, actions), Polling)
    assert record.failure is None
    return record


@pytest.mark.parametrize(
    ("program", "style"),
    [(with_threads, style) for style in ("plain", "one of two", "lazy")]
    + [(with_tasks, style) for style in ("plain", "one of two", "logged", "dropped")]
    + [(with_jobs, "plain")],
)
def test_a_lost_worker_is_unknown_with_its_traceback(program, style):
    [doubt] = kill_store(partial(program, style)).doubts
    assert (doubt.code, doubt.severity) == ("thread-died", "unknown")
    assert "`poll` of front died" in doubt.message
    assert "in poll > RequestTimeoutError" in doubt.message


@pytest.mark.parametrize("style", ["supervised", "on demand", "job"])
@pytest.mark.parametrize("program", [with_threads, with_tasks, with_jobs])
def test_a_job_or_a_replaced_worker_is_no_warning(program, style):
    assert not kill_store(partial(program, style)).doubts


def test_a_successor_may_have_another_function():
    assert not kill_store(partial(with_threads, "taken over")).doubts


@pytest.mark.parametrize("delay", [0, 0.01])
def test_the_handler_of_a_lasting_connection_is_no_warning(delay):
    def front(host):
        def handle(connection):
            if not connection.recv(1):
                raise ConnectionError("the peer has left")

        def accept():
            listener = socket.create_server(("", 7000))
            while True:
                connection, _ = listener.accept()
                if delay:
                    time.sleep(delay)
                start(handle, connection)

        start(accept)
        while True:
            host.receive().reply(None)

    def store(host):
        if host.incarnation > 1:
            host.receive()
        with socket.create_connection(("front", 7000)):
            host.receive()

    record = kill_store(front, store)
    assert record.errors
    assert not record.doubts


def test_a_system_that_owes_no_recovery_gets_neither_a_warning_nor_a_rerun():
    starts = []

    def front(host):
        starts.append(host.name)
        with_threads("plain", host)

    assert not kill_store(front, owes_recovery=False).doubts
    assert starts == ["front"]


def test_the_watched_methods_of_a_task_still_behave_as_methods():
    async def front(host):
        task = asyncio.create_task(asyncio.sleep(0, "done"))
        await task
        assert type(task).result(task) == "done"
        task.exception = "replaced"
        assert task.exception == "replaced"
        await answer(host)

    assert not kill_store(front).doubts
