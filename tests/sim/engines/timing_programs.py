"""Small programs with one timing bug each, written once for asyncio and trio.  `fixed=True` removes the bug."""

import asyncio
from contextlib import suppress

import trio


class OnAsyncio:
    name = "asyncio"
    sleep, to_thread = staticmethod(asyncio.sleep), staticmethod(asyncio.to_thread)
    now = staticmethod(lambda: asyncio.get_running_loop().time())
    Event, Semaphore = asyncio.Event, asyncio.Semaphore

    @staticmethod
    async def together(*functions):
        await asyncio.gather(*(function() for function in functions))

    @staticmethod
    async def within(seconds, function):
        """Return False if the call timed out."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await function()
            return True
        return False


class OnAsyncioWaitFor(OnAsyncio):
    @staticmethod
    async def within(seconds, function):
        with suppress(TimeoutError):
            await asyncio.wait_for(function(), seconds)
            return True
        return False


class OnTrio:
    name = "trio"
    sleep, to_thread, now = staticmethod(trio.sleep), staticmethod(trio.to_thread.run_sync), staticmethod(trio.current_time)
    Event, Semaphore = trio.Event, trio.Semaphore

    @staticmethod
    async def together(*functions):
        async with trio.open_nursery() as nursery:
            for function in functions:
                nursery.start_soon(function)

    @staticmethod
    async def within(seconds, function):
        with trio.move_on_after(seconds):
            await function()
            return True
        return False


async def timeout_leaks_connection(on, fixed):
    """A connection is taken three awaits before the `try`."""
    free = ["connection"]

    async def query():
        await on.sleep(0.001)
        await on.sleep(0)
        connection = free.pop()
        if not fixed:
            await on.sleep(0)
        try:
            await on.to_thread(str, "query")
        finally:
            free.append(connection)

    await on.within(0.5, query)
    assert free


async def late_timer(on, fixed):
    """Two steps of 10 ms are assumed to end within 23 ms."""
    done = on.Event()

    async def refresh():
        await on.sleep(0.01)
        await on.sleep(0.01)
        done.set()

    async def read():
        await (done.wait() if fixed else on.sleep(0.023))
        assert done.is_set()

    await on.together(refresh, read)


async def jobs_in_order(on, fixed):
    """A job is assumed to end before one that starts 2 ms later."""
    done, first_done = [], on.Event()

    async def first():
        done.append(await on.to_thread(str, "a"))
        first_done.set()

    async def second():
        await (first_done.wait() if fixed else on.sleep(0.002))
        done.append(await on.to_thread(str, "b"))

    await on.together(first, second)
    assert done == ["a", "b"]


async def lost_wake_up(on, fixed):
    """A waiter is given the only item and times out in the same turn, so the next waiter gets nothing."""
    waiters, served = [], []

    def wake_next():
        if waiters:
            waiters.pop(0).set()

    async def take():
        woken = on.Event()
        waiters.append(woken)
        try:
            await woken.wait()
            await on.sleep(0)
        except BaseException:
            if not woken.is_set():
                waiters.remove(woken)
            elif fixed:
                wake_next()
            raise
        served.append(True)

    async def patient():
        await on.sleep(0.001)
        await on.within(30, take)

    async def give():
        await on.sleep(0.002)
        await on.sleep(0.01)
        wake_next()

    await on.together(lambda: on.within(0.2, take), patient, give)
    assert served


BUGS = [timeout_leaks_connection, late_timer, jobs_in_order, lost_wake_up]
