"""Dying threads, reused descriptors and busy loops behave in a host as on CPython and Linux."""

import asyncio
import contextlib
import inspect
import os
import select
import socket
import sys
import threading
import time
from functools import partial

import pytest
import trio

if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

from both_kernels import attempt

from killpoint import Scenario, Session, app
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.world import World

pytestmark = pytest.mark.medium


def simulate(program, seconds=100):
    """Return the results of a program, and the names of its crashes."""
    results = []

    async def on_trio(_host):
        results.append(await program())

    world = World({"n1": on_trio if inspect.iscoroutinefunction(program) else lambda _host: results.append(program())}, trace=True)
    try:
        world.boot()
        world.advance(seconds)
        return results, [event.detail["error"] for event in world.event_log.trace if event.kind == "crash"]
    finally:
        world.tear_down()


def fail(error):
    raise error


def thread_dies_alone(error=ConnectionResetError):
    seen, before = [], threading.excepthook
    threading.excepthook = lambda raised: seen.append((raised.exc_type, raised.thread.name, raised.thread.is_alive()))
    try:
        worker = threading.Thread(target=fail, args=[error], name="worker", daemon=True)
        worker.start()
        worker.join()
    finally:
        threading.excepthook = before
    return seen, worker.is_alive()


async def thread_dies_beside_trio():
    return await trio.to_thread.run_sync(thread_dies_alone)


def lowest_number_is_reused():
    with socket.socket() as first, socket.socket() as second, socket.socket() as third:
        numbers, inode = [each.fileno() for each in (first, second, third)], os.fstat(first.fileno()).st_ino
        first.close()
        third.close()
        with socket.socket() as new, select.epoll() as poller:
            first.close()
            reused = numbers.index(new.fileno()), numbers.index(poller.fileno())
            return reused, attempt(first.recv, 1), os.fstat(new.fileno()).st_ino == inode


def dup2_fills_a_gap():
    with socket.socket() as kept:
        gap = os.dup(kept.fileno())
        os.close(gap)
        with socket.socket(fileno=os.dup2(kept.fileno(), gap)), socket.socket() as new:
            return new.fileno() == gap


def epoll_forgets_a_closed_number_and_poll_does_not():
    with select.epoll() as epoll:
        poll = select.poll()
        with socket.socket() as old:
            epoll.register(old)
            poll.register(old)
        with open_ended_stream() as new:
            found = [epoll.poll(0), len(poll.poll(0)), attempt(epoll.modify, new, select.EPOLLIN)]
            epoll.register(new)
            return found, len(epoll.poll(0))


def open_ended_stream():
    link, peer = socket.socketpair()
    peer.close()
    return link


def repeat_until_deadline(call, seconds=0.03, clock="monotonic"):
    with open_ended_stream() as link:
        deadline = getattr(time, clock)() + seconds
        while True:
            result = attempt(call, link)
            if getattr(time, clock)() >= deadline:
                return result


def calls_repeat_until_a_deadline():
    calls = [
        lambda link: link.recv(1),
        lambda link: link.recv(1, socket.MSG_WAITALL),
        lambda link: os.read(link.fileno(), 1),
        lambda link: link.send(b"x"),
        lambda link: len(select.select([link], [], [], 1)[0]),
        lambda _link: None,
    ]
    return [repeat_until_deadline(call) for call in calls]


def timer_ends_a_loop():
    stop = threading.Event()
    threading.Timer(0.2, stop.set).start()
    with open_ended_stream() as link:
        while not stop.is_set():
            link.recv(1)


def data_ends_a_loop():
    link, peer = socket.socketpair()
    with link, peer:
        timer = threading.Timer(0.02, peer.send, [b"x"])
        timer.start()
        while (data := attempt(link.recv, 1, socket.MSG_DONTWAIT)) == "EAGAIN":
            pass
        timer.join()
        return data


def asyncio_reads_until_a_deadline():
    async def main(link):
        loop = asyncio.get_running_loop()
        loop.add_reader(link, link.recv, 1)
        await asyncio.sleep(0.03)
        deadline = loop.time() + 0.03
        while loop.time() < deadline:
            pass

    with open_ended_stream() as link:
        asyncio.run(main(link))


async def trio_reads_until_a_deadline(seconds=0.03):
    with socket.create_server(("127.0.0.1", 0)) as listener, trio.socket.socket() as link:
        await link.connect(listener.getsockname())
        link.shutdown(socket.SHUT_RD)
        with trio.move_on_after(seconds) as scope:
            while True:
                await link.recv(1)
        return scope.cancelled_caught


@pytest.mark.parametrize(
    "program",
    [
        thread_dies_alone,
        thread_dies_beside_trio,
        lowest_number_is_reused,
        dup2_fills_a_gap,
        epoll_forgets_a_closed_number_and_poll_does_not,
        calls_repeat_until_a_deadline,
        timer_ends_a_loop,
        data_ends_a_loop,
        asyncio_reads_until_a_deadline,
        trio_reads_until_a_deadline,
    ],
)
def test_a_threaded_program_behaves_as_on_linux(program):
    expected = trio.run(program) if inspect.iscoroutinefunction(program) else program()
    assert simulate(program) == ([expected], [])


def test_other_exceptions_and_those_of_the_main_thread_are_crashes():
    assert simulate(partial(thread_dies_alone, KeyError)) == ([], ["KeyError"])
    assert simulate(partial(fail, ConnectionError)) == ([], ["ConnectionError"])


@pytest.mark.parametrize("process", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_an_app_outlives_its_thread(process, tmp_path, request):
    if process:
        request.getfixturevalue("preloaded_library")
    script = tmp_path / "lease.py"
    lines = ["import threading, time", "def work(): raise TimeoutError", "threading.Thread(target=work).start()"]
    script.write_text("\n".join([*lines, "while True: time.sleep(1); print('renewed', flush=True)"]))
    session = Session(type("Lease", (Scenario,), {"hosts": {"a": app(script, process=process)}}))
    session.advance_to(3)
    record = session.finish()
    assert record.status == "valid"
    assert "renewed" in [line.text for line in record.logs]
    assert [error.handling for error in record.errors] == ["tolerated"]


def test_the_numbers_of_a_killed_process_reach_nothing():
    links, results = [], []

    def main(_host):
        links.append(socket.socket())
        for old in links[:-1]:
            results.extend([attempt(os.close, old.fileno()), old.close(), attempt(links[-1].listen)])
        time.sleep(100)

    world = World({"n1": main})
    with contextlib.ExitStack() as stack:
        stack.callback(world.tear_down)
        world.boot()
        world.advance(1)
        world.kill(world.machines["n1"])
        world.start(world.machines["n1"])
        world.advance(1)
    assert results == ["EBADF", None, None]


def test_a_distant_deadline_is_reached():
    for clock in ("time", "monotonic"):
        assert simulate(partial(repeat_until_deadline, lambda link: link.recv(1), 30, clock)) == ([b""], [])
    assert simulate(partial(trio_reads_until_a_deadline, 30)) == ([True], [])


@pytest.mark.parametrize("program", [partial(repeat_until_deadline, lambda link: link.recv(1)), trio_reads_until_a_deadline])
def test_an_endless_loop_is_reported_in_a_short_run(program, monkeypatch):
    monkeypatch.setattr(watchdog, "limit", 0.3)
    assert simulate(partial(program, float("inf")), seconds=1.5) == ([], ["NeverYields"])


@pytest.mark.parametrize("on_trio", [False, True])
def test_a_message_after_a_busy_loop_does_not_arrive_early(on_trio):
    waits = []

    def receive(_host):
        began = time.monotonic()
        with socket.socket(type=socket.SOCK_DGRAM) as link:
            link.bind(("", 7000))
            link.recv(1)
        waits.append(time.monotonic() - began)

    def send(_host):
        repeat_until_deadline(lambda link: link.recv(1), 3)
        with socket.socket(type=socket.SOCK_DGRAM) as link:
            link.sendto(b"x", ("n1", 7000))

    async def send_on_trio(_host):
        await trio_reads_until_a_deadline(3)
        with trio.socket.socket(type=socket.SOCK_DGRAM) as link:
            await link.sendto(b"x", ("n1", 7000))

    world = World({"n1": receive, "n2": send_on_trio if on_trio else send})
    try:
        world.boot()
        world.advance(5)
    finally:
        world.tear_down()
    assert waits == [pytest.approx(3.1, abs=0.1)]
