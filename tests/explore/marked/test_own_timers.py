"""The test's own timer excuses only the cancellation that it has caused.  Watching cancellations does not change the program."""

import asyncio
from contextlib import suppress

import pytest
from marked_search import find_failure, mark, search
from test_timeout_errors import Limit, SlowError, limit, use

from killpoint.sim.engines import Deadline, ExpiryLog
from killpoint.sim.engines.deliveries import Delivery


async def retry_after_a_leak():
    slots = asyncio.Semaphore(1)
    try:
        await use(slots)
    except asyncio.CancelledError:
        if not slots.locked():
            raise
        await use(slots)


async def child_hangs():
    async with asyncio.timeout(30):
        with limit():
            await asyncio.create_task(retry_after_a_leak())


async def gathered_child_hangs():
    async with asyncio.timeout(30):
        with limit():
            await asyncio.gather(retry_after_a_leak(), asyncio.sleep(0), return_exceptions=True)


async def child_hangs_under_a_flag():
    async with asyncio.timeout(30), Limit():
        await asyncio.create_task(retry_after_a_leak())


async def task_hangs_under_a_flag():
    async with asyncio.timeout(30), Limit():
        await retry_after_a_leak()


async def child_awaits_a_cancelled_task():
    async def work():
        shared = asyncio.create_task(asyncio.sleep(0.01))
        for tolerated in (asyncio.CancelledError, ()):
            with suppress(tolerated):
                await shared

    with limit():
        await asyncio.create_task(work())


async def gathered_child_awaits_a_cancelled_sibling():
    async def work():
        first, second = asyncio.create_task(asyncio.sleep(0.01)), asyncio.create_task(asyncio.sleep(0.01))
        with suppress(asyncio.CancelledError):
            await asyncio.gather(first, second)
        await second

    with limit():
        await asyncio.gather(work())


async def cancelled_sibling_is_awaited_in_the_same_line():
    first, second = asyncio.create_task(asyncio.sleep(0.01)), asyncio.create_task(asyncio.sleep(0.01))
    with limit():
        for future, tolerated in ((asyncio.gather(first, second), asyncio.CancelledError), (second, ())):
            with suppress(tolerated):
                await future


UNCLEAR = [child_hangs, gathered_child_hangs, child_hangs_under_a_flag, task_hangs_under_a_flag, child_awaits_a_cancelled_task]
UNCLEAR += [gathered_child_awaits_a_cancelled_sibling, cancelled_sibling_is_awaited_in_the_same_line]


@pytest.mark.medium
@pytest.mark.parametrize("test", UNCLEAR)
def test_another_cancellation_is_reported_as_not_judged(test):
    failed, gaps = search(mark(test), 40)
    assert failed is None
    assert gaps.list_unjudged()


class LooseLimit:
    def __init__(self, finish):
        self.finish = finish

    async def __aenter__(self):
        self.task, self.expired = asyncio.current_task(), False
        self.timer = asyncio.get_running_loop().call_later(0.5, self.on_timeout)

    def on_timeout(self):
        self.expired = True
        self.task.cancel()

    async def __aexit__(self, *_):
        self.finish(self)
        if self.expired:
            raise SlowError


def uncancel_first(guard):
    guard.task.uncancel()
    guard.timer.cancel()


def leave_the_timer(_guard):
    pass


@pytest.mark.medium
@pytest.mark.parametrize("finish", [uncancel_first, leave_the_timer])
def test_a_guard_that_tests_its_flag_does_not_hide_a_hang(finish):
    async def test():
        async with asyncio.timeout(30), LooseLimit(finish):
            await retry_after_a_leak()

    failed, gaps = search(mark(test), 40)
    assert failed is not None or gaps.list_unjudged()


def test_a_timer_that_was_due_but_never_fired_excuses_nothing():
    async def test():
        loop = asyncio.get_running_loop()
        start = loop.time()
        with limit():
            await asyncio.sleep(0)
        child = asyncio.create_task(asyncio.sleep(0.01))
        if loop.time() - start >= 0.5:
            child.cancel()
        with limit(30):
            await child

    assert find_failure(mark(test), 40) == "crash:SlowError"


def test_a_timer_does_not_belong_to_a_later_task_whose_frame_has_the_same_address():
    async def test():
        log, address = ExpiryLog(), 1
        timeout = Deadline("timeout", 0.0, 0.5, "", in_main=False, raises=False, iteration=0, cancelled=address)
        earlier, later = asyncio.create_task(asyncio.sleep(0)), asyncio.create_task(asyncio.sleep(0))
        delivery = Delivery(timeout, earlier)
        log.add_own_timer(delivery)
        log.begin_iteration(asyncio.get_running_loop(), [delivery])
        log.add_own_timer(Delivery(timeout._replace(end=30.0), earlier))
        assert log.has_fired_for(timeout, {address})
        log.add_own_timer(Delivery(timeout._replace(end=30.0), later))
        assert not log.has_fired_for(timeout, {address})

    asyncio.run(test())


def test_a_delivery_is_not_followed_after_its_task_has_run(monkeypatch):
    looks = []
    begin_iteration = Delivery.begin_iteration
    monkeypatch.setattr(Delivery, "begin_iteration", lambda *args: looks.append(begin_iteration(*args)))

    async def test():
        for _ in range(100):
            with suppress(SlowError), limit(0.01):
                await asyncio.sleep(60)

    assert find_failure(mark(test), 2) is None
    assert 100 <= len(looks) <= 1000


class CodedError(Exception):
    def __init__(self, *, code):
        self.code = code


class InheritingError(asyncio.CancelledError, CodedError):
    pass


class AbortedError(asyncio.CancelledError, CodedError):
    def __init__(self, message):
        asyncio.CancelledError.__init__(self, message)
        CodedError.__init__(self, code=1)


def test_subclasses_of_a_cancellation_are_initialized_as_usual():
    def test():
        assert (AbortedError("stop").args, AbortedError("stop").code) == (("stop",), 1)
        assert InheritingError(code=2).code == 2

    test()
    assert find_failure(mark(test), 1) is None
    assert "__init__" not in vars(asyncio.CancelledError)
