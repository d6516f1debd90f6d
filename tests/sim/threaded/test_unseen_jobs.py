"""An executor's job that raises fails the run if the program can no longer be expected to retrieve its result."""

import asyncio
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

import pytest

from killpoint import Scenario, Schedule
from killpoint.sim.session import run


def fail(_number=0):
    raise TypeError("broken")


def drop(pool):
    pool.submit(fail)


def keep(pool):
    return pool.submit(fail)


def never_read_a_map(pool):
    return pool.map(fail, range(2))


def retrieve_later(pool):
    future = pool.submit(fail)
    time.sleep(0.1)
    future.exception()


def read_a_map_until_its_error(pool):
    results = pool.map(fail, range(3))
    time.sleep(0.1)
    with suppress(TypeError):
        list(results)


def cancel_while_it_runs(pool):
    future = pool.submit(lambda: fail(time.sleep(0.2)))
    time.sleep(0.1)
    future.cancel()


def await_in_asyncio(_pool):
    with suppress(TypeError):
        asyncio.run(asyncio.to_thread(fail))


def time_out_in_asyncio(_pool):
    with suppress(TimeoutError):
        asyncio.run(asyncio.wait_for(asyncio.to_thread(lambda: fail(time.sleep(0.2))), 0.1))


def signal_through_a_future(_pool):
    try:
        fail()
    except TypeError as error:
        Future().set_exception(error)


def play(use, **settings):
    def main(_host):
        _kept = use(ThreadPoolExecutor(2))
        time.sleep(10**6)

    return run(Schedule("Jobs", 0), type("Jobs", (Scenario,), {"hosts": {"a": main}, "run_for": 1.0, **settings})).failure


@pytest.mark.parametrize("use", [drop, keep, never_read_a_map])
def test_an_exception_that_nobody_retrieves_fails_unless_it_is_tolerated(use):
    assert "in an executor job whose result was never retrieved" in str(play(use))
    assert play(use, tolerated_errors=(TypeError,)) is None


@pytest.mark.parametrize(
    "use",
    [retrieve_later, read_a_map_until_its_error, cancel_while_it_runs, await_in_asyncio, time_out_in_asyncio, signal_through_a_future],
)
def test_a_result_that_is_retrieved_or_given_up_fails_nothing(use):
    assert play(use) is None
