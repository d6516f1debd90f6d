"""An error that only reports a forced timeout is excused whatever its class.  An error that a timeout exposes is a finding."""

import asyncio
from contextlib import contextmanager, suppress

import pytest
import trio
from marked_search import find_failure, mark, search


class SlowError(Exception):
    pass


@contextmanager
def limit(seconds=0.5):
    timer = asyncio.get_running_loop().call_later(seconds, asyncio.current_task().cancel)
    try:
        yield
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


class Limit:
    async def __aenter__(self):
        self.task, self.expired = asyncio.current_task(), False
        self.timer = asyncio.get_running_loop().call_later(0.5, self.on_timeout)

    def on_timeout(self):
        self.expired = True
        self.task.cancel()

    async def __aexit__(self, *_):
        self.timer.cancel()
        if self.expired:
            raise SlowError


async def own_guard(seconds):
    with limit():
        await asyncio.sleep(seconds)


async def own_guard_in_a_class(seconds):
    async with Limit():
        await asyncio.sleep(seconds)


async def own_guard_expires_twice(seconds):
    with suppress(SlowError):
        await own_guard(seconds)
    await own_guard(seconds)


async def own_guard_around_others(seconds):
    with limit():
        for _ in range(3):
            with limit(30):
                await asyncio.sleep(seconds)


async def own_guard_around_guarded_cleanup(seconds):
    with limit():
        try:
            await asyncio.sleep(seconds)
        finally:
            with limit(30):
                await asyncio.sleep(0)


async def own_guard_before_guarded_cleanup(seconds):
    try:
        await own_guard(seconds)
    finally:
        with limit(30):
            await asyncio.sleep(seconds)


async def own_timer_is_set_again_for_the_cleanup(seconds):
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    timer = loop.call_later(0.5, task.cancel)
    try:
        try:
            await asyncio.sleep(seconds)
        finally:
            timer.cancel()
            timer = loop.call_later(30, task.cancel)
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


async def own_timer_after_a_lock(seconds):
    async with asyncio.Lock():
        await asyncio.sleep(0)
    timer = asyncio.get_running_loop().call_later(0.5, asyncio.current_task().cancel)
    try:
        await asyncio.sleep(seconds)
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


async def own_timer_of_a_child(seconds):
    child = asyncio.create_task(asyncio.sleep(seconds))
    timer = asyncio.get_running_loop().call_later(0.5, child.cancel)
    try:
        await asyncio.sleep(2 * seconds)
        async with asyncio.timeout(30):
            await child
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


async def own_guard_around_a_child_with_slow_cleanup(seconds):
    async def work():
        try:
            await asyncio.sleep(seconds)
        except asyncio.CancelledError:
            await asyncio.sleep(2)
            raise

    child = asyncio.create_task(work())
    with limit(), limit(30):
        await child


async def own_guard_around_a_task_group(seconds):
    with limit():
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(seconds))


async def own_guard_around_gather(seconds):
    with limit():
        await asyncio.gather(asyncio.sleep(seconds), asyncio.wait_for(asyncio.sleep(seconds), 30))


async def own_guard_around_nested_gathers(seconds):
    async def work():
        await asyncio.gather(asyncio.sleep(seconds), asyncio.sleep(0), return_exceptions=True)

    with limit():
        await asyncio.gather(work(), work())


async def own_timer_is_restarted_by_children(seconds):
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    timer = loop.call_later(0.5, task.cancel)

    async def work():
        nonlocal timer
        try:
            await asyncio.sleep(seconds)
        finally:
            timer.cancel()
            timer = loop.call_later(0.5, task.cancel)

    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(work())
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


async def bare_cancellation(seconds):
    timer = asyncio.get_running_loop().call_later(0.5, asyncio.current_task().cancel)
    await asyncio.sleep(seconds)
    timer.cancel()


async def delivered_by_a_future(seconds):
    def on_timeout():
        if not reply.done():
            reply.set_exception(SlowError())

    loop = asyncio.get_running_loop()
    reply = loop.create_future()
    loop.call_later(0.5, on_timeout)
    sleep = asyncio.ensure_future(asyncio.sleep(seconds))
    sleep.add_done_callback(lambda _: reply.done() or reply.set_result(None))
    await reply


async def translated(seconds):
    try:
        await asyncio.wait_for(asyncio.sleep(seconds), 0.5)
    except TimeoutError:
        raise SlowError  # noqa: B904


async def failed_in_the_handler(seconds):
    try:
        await asyncio.wait_for(asyncio.sleep(seconds), 0.5)
    except TimeoutError:
        pytest.fail("too slow")


async def result_is_tested(seconds):
    _, pending = await asyncio.wait([asyncio.create_task(asyncio.sleep(seconds))], timeout=0.5)
    if pending:
        raise SlowError


async def scope_is_tested_on_trio(seconds):
    with trio.move_on_after(0.5) as scope:
        await trio.sleep(seconds)
    if scope.cancelled_caught:
        raise SlowError


async def block_has_not_returned_on_trio(seconds):
    with trio.move_on_after(0.5):
        return await trio.sleep(seconds)
    raise SlowError


GUARDS = [own_guard, own_guard_in_a_class, bare_cancellation, delivered_by_a_future, translated, failed_in_the_handler]
GUARDS += [result_is_tested, scope_is_tested_on_trio, block_has_not_returned_on_trio]
GUARDS += [own_guard_expires_twice, own_guard_around_others, own_guard_around_guarded_cleanup, own_guard_before_guarded_cleanup]
GUARDS += [own_timer_is_set_again_for_the_cleanup, own_timer_after_a_lock, own_timer_of_a_child]
GUARDS += [own_guard_around_a_child_with_slow_cleanup, own_guard_around_a_task_group, own_guard_around_gather]
GUARDS += [own_guard_around_nested_gathers, own_timer_is_restarted_by_children]


def mark_on_its_loop(test, **arguments):
    return mark(test, loop="trio" if test.__name__.endswith("trio") else "asyncio", **arguments)


@pytest.mark.medium
@pytest.mark.parametrize("test", GUARDS)
def test_a_forced_timeout_is_excused_whatever_its_error(test):
    failed, gaps = search(mark_on_its_loop(test, seconds=0.01), 40)
    assert failed is None, failed.failure
    assert gaps.timed_out
    assert bool(gaps.list_unjudged()) == (test is bare_cancellation)


async def use(slots):
    await slots.acquire()
    await asyncio.sleep(0.01)
    slots.release()


async def hang_under_an_own_guard():
    slots = asyncio.Semaphore(1)
    with suppress(TimeoutError):
        await asyncio.wait_for(use(slots), 0.5)
    with limit(30):
        await use(slots)


async def assertion_in_the_handler():
    slots = asyncio.Semaphore(1)
    try:
        await asyncio.wait_for(use(slots), 0.5)
    except TimeoutError:
        assert not slots.locked()


async def check_in_the_handler():
    slots = asyncio.Semaphore(1)
    try:
        await asyncio.wait_for(use(slots), 0.5)
    except TimeoutError:
        if slots.locked():
            raise SlowError  # noqa: B904


async def check_after_the_scope_on_trio():
    slots = trio.Semaphore(1)
    with trio.move_on_after(0.5):
        await slots.acquire()
        await trio.sleep(0.01)
        slots.release()
    if not slots.value:
        raise SlowError


async def bug_in_the_cleanup():
    replies = {}
    try:
        async with asyncio.timeout(0.5):
            replies["a"] = await asyncio.sleep(0.01)
    finally:
        del replies["a"]


async def shared_task_is_cancelled():
    async def wait():
        try:
            await shared
        except asyncio.CancelledError:
            raise SlowError from None

    shared = asyncio.ensure_future(asyncio.sleep(0.01))
    other = asyncio.create_task(wait())
    with suppress(TimeoutError):
        await asyncio.wait_for(shared, 0.5)
    await other


async def connection_stays_broken():
    errors = []

    async def call(seconds):
        if errors:
            raise SlowError from errors[0]
        try:
            await asyncio.wait_for(asyncio.sleep(0.01), seconds)
        except TimeoutError as error:
            errors.append(error)

    await call(0.5)
    await call(60)


class Lease:
    is_ready = False

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        if not self.is_ready:
            raise RuntimeError("released twice")


async def exit_fails_under_an_own_guard():
    with limit():
        async with Lease() as lease:
            lease.is_ready = await asyncio.sleep(0.01, True)


BUGS = [hang_under_an_own_guard, assertion_in_the_handler, check_in_the_handler, check_after_the_scope_on_trio, bug_in_the_cleanup]
BUGS += [shared_task_is_cancelled, connection_stays_broken, exit_fails_under_an_own_guard]


@pytest.mark.parametrize("test", BUGS)
def test_a_bug_that_a_forced_timeout_exposes_is_found(test):
    assert find_failure(mark_on_its_loop(test), 100) is not None
