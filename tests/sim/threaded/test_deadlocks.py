"""Cycles of waiting threads and tasks are reported, and waits that can end are not."""

import asyncio
import queue
import signal
import threading
import time

import pytest

from killpoint import Scenario, operation
from killpoint.report.text import failing_lines
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


def report(program, event_loop="asyncio"):
    class Waits(Scenario):
        hosts = {"srv": lambda host: program()}
        loop = event_loop

        @operation()
        async def idle(self, client):
            return None

    return "\n".join(failing_lines(run(Schedule("waits", 0), Waits)))


def start(name, function, *arguments):
    thread = threading.Thread(target=function, args=arguments, name=name)
    thread.start()
    return thread


def tick():
    while True:
        time.sleep(0.5)


def take_with(first, second):
    with first:
        time.sleep(0.01)
        with second:
            pass


def take_by_hand(first, second, timeout=-1):
    first.acquire()
    time.sleep(0.01)
    if second.acquire(timeout=timeout):
        second.release()
    first.release()


def in_both_orders(take, kind=threading.Lock):
    a, b = kind(), kind()
    start("one", take, a, b)
    start("two", take, b, a)
    tick()


@pytest.mark.parametrize("carrier", ["", "real"])
@pytest.mark.parametrize("kind", ["Lock", "RLock"])
@pytest.mark.parametrize("take", [take_with, take_by_hand])
def test_locks_taken_in_both_orders(take, kind, carrier, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", carrier)
    text = report(lambda: in_both_orders(take, getattr(threading, kind)))
    assert "srv is deadlocked" in text
    assert f"thread one waits for {kind} `second`, held by thread two" in text
    assert f"thread two waits for {kind} `second`, held by thread one" in text
    assert text.count(f"in {take.__name__}") == 2


def test_a_thread_that_takes_its_own_lock_is_reported_at_once():
    class Account:
        def __init__(self):
            self.lock = threading.Lock()

        def pay(self):
            start("clock", tick)
            with self.lock, self.lock:
                pass

    text = report(lambda: Account().pay(), "trio")
    assert "thread MainThread waits for Lock `self.lock`, held by itself" in text
    assert "srv at 0.000 s" in text


def test_a_second_acquire_that_no_thread_can_release():
    def main():
        lock = threading.Lock()
        lock.acquire()
        lock.acquire()

    assert "held by itself" in report(main)


def test_joining_a_thread_that_needs_the_held_lock():
    def main():
        lock = threading.Lock()
        with lock:
            start("worker", lock.acquire).join()

    assert "thread MainThread waits for thread worker to end" in report(main)


def released_by_a_third_thread():
    gate = threading.Lock()
    gate.acquire()
    threading.Timer(1000, gate.release).start()
    start("worker", gate.acquire).join()


def waits_for_a_signal_on_its_own_lock():
    gate = threading.Lock()
    threading.Timer(0.5, gate.release).start()
    with gate:
        gate.acquire()
    signal.signal(signal.SIGTERM, lambda *_: gate.release())
    gate.acquire()
    gate.acquire()


def idle_workers():
    condition = threading.Condition(threading.Lock())
    start("queue", queue.Queue().get)
    start("event", threading.Event().wait)
    with condition:
        condition.wait()


def one_wait_has_a_timeout():
    a, b = threading.Lock(), threading.Lock()
    start("one", take_with, a, b)
    take_by_hand(b, a, timeout=1000)


@pytest.mark.parametrize("program", [released_by_a_third_thread, waits_for_a_signal_on_its_own_lock, idle_workers, one_wait_has_a_timeout])
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_waits_that_can_end_are_not_reported(program, loop):
    assert report(program, loop) == ""


async def take_async(first, second):
    async with first:
        await asyncio.sleep(0.01)
        async with second:
            pass


async def tasks_in_both_orders(wrap=lambda coroutine: coroutine):
    a, b = asyncio.Lock(), asyncio.Lock()
    await asyncio.gather(asyncio.create_task(wrap(take_async(a, b)), name="one"), asyncio.create_task(take_async(b, a), name="two"))


async def within_timeout(awaitable):
    async with asyncio.timeout(1000):
        await awaitable


def test_asyncio_locks_taken_in_both_orders():
    text = report(tasks_in_both_orders)
    assert "task one waits for asyncio.Lock `second`, held by task two" in text
    assert text.count("in take_async") == 2


def test_a_task_that_awaits_a_child_that_needs_its_lock():
    async def main():
        lock = asyncio.Lock()
        async with lock, asyncio.TaskGroup() as group:
            group.create_task(lock.acquire(), name="child")

    assert "waits for task child to end" in report(main)


@pytest.mark.parametrize("limit", [within_timeout, lambda coroutine: asyncio.wait_for(coroutine, 1000)])
def test_tasks_that_a_timeout_will_cancel_are_not_reported(limit):
    assert report(lambda: tasks_in_both_orders(limit)) == ""
    assert report(lambda: limit(tasks_in_both_orders())) == ""
