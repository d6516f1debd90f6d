"""A marked test may end with the error of a timeout that was forced, but not with that of any other timeout."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress

import pytest
import trio
import trio.lowlevel
from marked_search import find_failure, mark, search


async def use(slots, sleep, leaks):
    await slots.acquire()
    try:
        await sleep(0.01)
    except BaseException:
        if not leaks:
            slots.release()
        raise
    slots.release()


async def leak_a_slot(leaks, seconds=0.5):
    slots = asyncio.Semaphore(1)
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await use(slots, asyncio.sleep, leaks)
    return slots


async def use_twice(leaks):
    await use(await leak_a_slot(leaks), asyncio.sleep, leaks=False)


async def long_guard(leaks):
    await asyncio.wait_for(use_twice(leaks), 60)


async def short_guard(leaks):
    async with asyncio.timeout(1):
        await use_twice(leaks)


async def same_line_again(leaks):
    slots = asyncio.Semaphore(1)
    for is_last in (False, True):
        try:
            async with asyncio.timeout(0.5):
                await use(slots, asyncio.sleep, leaks and not is_last)
        except TimeoutError:
            if is_last:
                raise


async def guard_around_polling(leaks):
    async with asyncio.timeout(5):
        slots = await leak_a_slot(leaks, 1)
        while slots.locked():  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def guard_by_the_clock(leaks):
    slots, end = await leak_a_slot(leaks), time.monotonic() + 3
    while slots.locked():
        if time.monotonic() > end:
            raise TimeoutError
        await asyncio.sleep(0.1)


async def guard_in_the_handler(leaks):
    slots = asyncio.Semaphore(1)
    try:
        await asyncio.wait_for(use(slots, asyncio.sleep, leaks), 0.5)
    except TimeoutError:
        await asyncio.wait_for(slots.acquire(), 30)


async def guard_on_trio(leaks):
    slots = trio.Semaphore(1)
    with trio.fail_after(60):
        with trio.move_on_after(0.5):
            await use(slots, trio.sleep, leaks)
        await use(slots, trio.sleep, leaks=False)


def guard_of_a_future(leaks):
    done = threading.Event()
    pool = ThreadPoolExecutor(2)
    try:
        pool.submit(time.sleep, 0.01).result(timeout=0.5)
        done.set()
    except TimeoutError:
        if not leaks:
            done.set()
    pool.submit(done.wait).result(timeout=60)


GUARDED = [long_guard, short_guard, same_line_again, guard_around_polling, guard_by_the_clock, guard_in_the_handler]
GUARDED += [guard_on_trio, guard_of_a_future]


def mark_on_its_loop(test, **arguments):
    return mark(test, loop="trio" if test.__name__.endswith("trio") else "asyncio", **arguments)


@pytest.mark.parametrize("test", GUARDED)
def test_a_guard_does_not_hide_a_hang(test):
    assert find_failure(mark_on_its_loop(test, leaks=True), 100) in ("crash:TimeoutError", "crash:TooSlowError")


@pytest.mark.medium
@pytest.mark.parametrize("test", GUARDED)
def test_a_guard_without_a_hang_passes(test):
    assert find_failure(mark_on_its_loop(test, leaks=False), 50) is None


async def work(seconds=0.01, limit=0.5):
    async with asyncio.timeout(limit):
        await asyncio.sleep(seconds)


async def slow_cleanup():
    try:
        await work()
    finally:
        await asyncio.sleep(5)


async def error_is_retrieved_late():
    task = asyncio.create_task(asyncio.wait_for(asyncio.sleep(0.01), 0.2))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.Event().wait(), 30)
    await task


async def another_call_is_meant_to_time_out():
    quick, slow = asyncio.create_task(work(limit=0.2)), asyncio.create_task(work(100, limit=3))
    with pytest.raises(TimeoutError):
        await slow
    await quick


async def several_expire_in_a_group():
    async with asyncio.TaskGroup() as group:
        for _ in range(3):
            group.create_task(work())


async def error_is_translated():
    try:
        await work()
    except TimeoutError:
        await asyncio.sleep(1)
        raise TimeoutError("the server is slow") from None


async def silent_timeout_is_checked():
    _, pending = await asyncio.wait([asyncio.create_task(asyncio.sleep(0.01))], timeout=0.5)
    await asyncio.wait_for(asyncio.sleep(0.01), 0.5)
    if pending:
        raise TimeoutError


async def guard_loses_most_of_its_time():
    async with asyncio.timeout(2):
        with suppress(TimeoutError):
            await work(limit=1)
        await asyncio.sleep(1.2)


@asynccontextmanager
async def limited():
    with trio.fail_after(0.5):
        yield


async def tasks_on_trio():
    async def sleep():
        async with limited():
            await trio.sleep(0.01)

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sleep)
            nursery.start_soon(sleep)
    finally:
        await trio.sleep(5)


async def job_on_trio():
    with trio.fail_after(0.5):
        await trio.to_thread.run_sync(time.sleep, 0.01)
        await trio.lowlevel.checkpoint()


async def job_on_asyncio():
    await asyncio.wait_for(asyncio.to_thread(time.sleep, 0.01), 0.5)


def futures_in_a_pool():
    with ThreadPoolExecutor(3) as pool:
        pool.submit(time.sleep, 5)
        for future in [pool.submit(time.sleep, 0.01) for _ in "ab"]:
            future.result(timeout=0.5)


FORCED = [slow_cleanup, error_is_retrieved_late, another_call_is_meant_to_time_out, several_expire_in_a_group, error_is_translated]
FORCED += [silent_timeout_is_checked, guard_loses_most_of_its_time, tasks_on_trio, job_on_trio, job_on_asyncio, futures_in_a_pool]


@pytest.mark.medium
@pytest.mark.parametrize("test", FORCED)
def test_the_error_of_a_forced_timeout_is_excused_and_counted(test):
    failed, gaps = search(mark_on_its_loop(test), 100)
    assert failed is None, failed.failure
    assert gaps.timed_out
