"""The order in asyncio's sets does not depend on addresses, and a connection by name fails like one by address."""

import asyncio
import random

import pytest
import trio
from sim_worlds import open_world

from killpoint.sim.engines.host_errors import NETWORK_ERRORS, is_among

COUNT = 30


def run_in_host(main):
    results = []
    with open_world(lambda _host: results.append(asyncio.run(main()))) as world:
        world.advance(10)
    return results.pop()


def create_shuffled(create):
    """Return objects whose order is not that of their addresses."""
    return random.Random(0).sample([create(number) for number in range(COUNT)], COUNT)


ORDER = create_shuffled(int)


def test_as_completed_starts_coroutines_in_the_given_order():
    started = []

    async def note(number):
        started.append(number)

    async def main():
        for each in asyncio.as_completed(create_shuffled(note)):
            await each

    run_in_host(main)
    assert started == ORDER


def test_wait_returns_plain_futures_in_the_given_order():
    async def main():
        futures = create_shuffled(lambda _: asyncio.Future())
        for future in futures[::2]:
            future.set_result(None)
        done, pending = await asyncio.wait(futures, timeout=1)
        return isinstance(done, set), list(done) == futures[::2], [pending.pop() for _ in range(len(pending))] == futures[::-2]

    assert run_in_host(main) == (True, True, True)


def test_a_loop_closes_its_generators_in_the_order_of_their_first_use():
    closed, kept = [], []

    async def generate(number):
        try:
            yield
        finally:
            closed.append(number)

    async def main():
        kept.extend(create_shuffled(generate))
        for generator in kept:
            await anext(generator)

    run_in_host(main)
    assert closed == ORDER


def test_a_run_cancels_directly_created_tasks_by_age():
    cancelled, kept = [], []

    async def sleep(number):
        try:
            await asyncio.sleep(5)
        finally:
            cancelled.append(number)

    async def main():
        kept.extend(map(asyncio.Task, create_shuffled(sleep)))
        await asyncio.sleep(1)

    run_in_host(main)
    assert cancelled == ORDER


async def refuse(connect):
    with pytest.raises(OSError, match=r"attempts|Multiple") as raised:
        await connect("n1", 7000)
    return raised.value


@pytest.mark.parametrize(
    "program",
    [lambda: asyncio.run(refuse(asyncio.open_connection)), lambda: trio.run(refuse, trio.open_tcp_stream)],
    ids=["asyncio", "trio"],
)
def test_the_refusals_at_both_addresses_of_a_name_are_a_connection_error(program):
    errors = []
    with open_world(lambda _host: errors.append(program())) as world:
        world.advance(10)
    assert is_among(errors[0], NETWORK_ERRORS)
    assert not is_among(errors[0], [TimeoutError])


def test_another_merged_error_is_not_a_connection_error():
    assert not is_among(OSError("Multiple exceptions: [Errno 111] refused, [Errno 24] Too many open files"), NETWORK_ERRORS)
