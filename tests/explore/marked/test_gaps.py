"""A passing marked test says what it has not checked, and says nothing if it has no gap."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import trio
import trio.lowlevel
from marked_search import mark, run_together, search

from killpoint.explore.generate import generate
from killpoint.sim.schedule import PreemptNoise, TaskNoise
from killpoint.sim.session import run


def list_warnings(test):
    failed, gaps = search(mark(test, loop="trio" if test.__name__.endswith("trio") else "asyncio"), 25)
    assert failed is None
    return [doubt.text for doubt in gaps.list_doubts()]


def work():
    return [abs(number) for number in range(2)] and None


async def never_suspend():
    work()


async def suspend():
    await asyncio.sleep(0)


def call_the_target():
    run_together(work(), work())


def join_each_thread_at_once():
    for _ in "ab":
        thread = threading.Thread(target=work)
        thread.start()
        thread.join()


def wait_for_each_job():
    pool = ThreadPoolExecutor(2)
    for _ in "ab":
        pool.submit(work).result()


async def gather_tasks_that_never_suspend():
    await asyncio.wait_for(asyncio.gather(never_suspend(), never_suspend()), 0.5)


async def group_tasks_that_never_suspend():
    async with asyncio.TaskGroup() as group:
        group.create_task(never_suspend())
        group.create_task(never_suspend())


async def await_each_task_at_once():
    for _ in "ab":
        await asyncio.create_task(suspend())


async def await_each_job_at_once():
    for _ in "ab":
        await asyncio.to_thread(work)


async def never_suspend_on_trio():
    async with trio.open_nursery() as nursery:
        nursery.start_soon(never_suspend)
        nursery.start_soon(never_suspend)


SEQUENTIAL = [call_the_target, join_each_thread_at_once, wait_for_each_job, gather_tasks_that_never_suspend, group_tasks_that_never_suspend]
SEQUENTIAL += [await_each_task_at_once, await_each_job_at_once, never_suspend_on_trio, suspend]


@pytest.mark.medium
@pytest.mark.parametrize("test", SEQUENTIAL)
def test_a_pass_says_that_nothing_overlapped(test):
    [warning] = list_warnings(test)
    assert warning.startswith("No two threads or tasks ever overlapped")
    assert ("target=work" in warning) == (test is call_the_target)


def two_threads():
    run_together(work, work)


def a_thread_beside_the_main_thread():
    thread = threading.Thread(target=[].clear)
    thread.start()
    work()
    thread.join()


def jobs_in_a_pool_that_stays_open():
    list(ThreadPoolExecutor(2).map(lambda _: work(), "ab"))


def a_cancelled_timer():
    timer = threading.Timer(5, work)
    timer.start()
    two_threads()
    timer.cancel()


async def one_task_suspends():
    await asyncio.gather(suspend(), never_suspend())


async def tasks_wait_for_jobs():
    async def call():
        await asyncio.to_thread(int)

    await asyncio.gather(call(), call())


async def a_cancelled_task_beside_the_main_task():
    task = asyncio.create_task(sleep_long())
    await suspend()
    task.cancel()


async def one_task_with_a_timeout():
    with suppress(TimeoutError):
        await asyncio.wait_for(suspend(), 0.5)


async def suspend_on_trio():
    async def pause():
        await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pause)
        nursery.start_soon(pause)


CONCURRENT = [two_threads, jobs_in_a_pool_that_stays_open, a_cancelled_timer, one_task_suspends]
CONCURRENT += [tasks_wait_for_jobs, a_cancelled_task_beside_the_main_task, one_task_with_a_timeout, suspend_on_trio]


@pytest.mark.medium
@pytest.mark.parametrize("test", CONCURRENT)
def test_a_pass_without_a_gap_has_no_warning(test):
    assert list_warnings(test) == []


@pytest.mark.medium
def test_a_preempted_main_thread_overlaps_with_a_thread_without_python_code():
    main_first = TaskNoise("test", incarnation=1, batch=1, order=(1, 0))
    line = work.__code__.co_firstlineno + 1
    preemption = PreemptNoise("test", incarnation=1, time=0.0, file="test_gaps.py", line=line, ordinal=0, seconds=0.0, thread=1)
    scenario = mark(a_thread_beside_the_main_thread)
    _, gaps = search(scenario, 1)
    assert [doubt.code for doubt in gaps.list_doubts()] == ["no-overlap"]
    record = gaps.run(generate(scenario, 0, 0).replace(overrides=(main_first, preemption)))
    assert record.failure is None
    assert gaps.list_doubts() == []
    # No plan has these two decisions.  Noise has such a pair in one run of about 17, and its draws depend on this file's line numbers.
    failed, gaps = search(scenario, 200)
    assert (failed, gaps.list_doubts()) == (None, [])


def sleep():
    time.sleep(1)


async def sleep_long():
    await asyncio.sleep(100)


def leave_a_thread():
    threading.Thread(target=sleep, daemon=True).start()


def leave_a_timer():
    timer = threading.Timer(1, work)
    timer.name = "alarm"
    timer.start()


def leave_a_job():
    ThreadPoolExecutor(1).submit(sleep)


async def leave_a_task():
    asyncio.create_task(sleep_long())  # noqa: RUF006


def leave_a_task_in_its_own_loop():
    asyncio.run(leave_a_task())


@pytest.mark.medium
@pytest.mark.parametrize(
    ("test", "phrase"),
    [
        (leave_a_thread, "a thread in sleep (test_gaps.py:"),
        (leave_a_timer, "the thread alarm"),
        (leave_a_job, "a thread in sleep"),
        (leave_a_task, "a task in sleep_long"),
        (leave_a_task_in_its_own_loop, "a task in sleep_long"),
    ],
)
def test_a_pass_names_what_was_unfinished(test, phrase):
    assert phrase in list_warnings(test)[-1]


def run_a_job(job):
    def test():
        with ThreadPoolExecutor(1) as pool:
            pool.submit(job)

    scenario = mark(test)
    return run(generate(scenario, 0, 0), scenario)


def expect_an_error():
    with pytest.raises(ValueError, match="never"):
        work()


def fail_in_a_group():
    raise ExceptionGroup("checks", [KeyError(), AssertionError()])


@pytest.mark.parametrize("job", [expect_an_error, lambda: pytest.fail("no"), fail_in_a_group])
def test_a_failed_check_in_a_job_fails_the_run(job):
    assert run_a_job(job).failure is not None


def test_another_error_of_a_job_fails_the_run_too():
    assert run_a_job(lambda: {}["key"]).failure.signature == ("NoCrash", "crash:KeyError")


def test_a_tolerated_error_of_a_job_is_counted_once():
    def disconnect():
        raise ConnectionResetError

    record = run_a_job(disconnect)
    assert record.failure is None
    assert [(error.error, error.times) for error in record.errors] == [("ConnectionResetError", 1)]
