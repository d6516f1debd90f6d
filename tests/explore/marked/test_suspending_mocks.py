"""A call of an `AsyncMock` can suspend its task, without breaking what tests rely on."""

import asyncio
import unittest.mock
from contextlib import nullcontext, suppress
from unittest.mock import AsyncMock, MagicMock, create_autospec, patch

import pytest
import trio
import trio.testing
from marked_search import find_failure, mark, search

from killpoint.explore.explain.races import explain_races
from killpoint.explore.generate import generate
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.report.failures.races import race_report_lines
from killpoint.report.text import override_text
from killpoint.sim.schedule import Noise
from killpoint.sim.session import run


async def fetch_token():
    return "token"


MOCKS = {
    "value": lambda: AsyncMock(return_value="token"),
    "function": lambda: AsyncMock(side_effect=lambda: "token"),
    "coroutine": lambda: AsyncMock(side_effect=fetch_token),
    "error": lambda: AsyncMock(side_effect=ConnectionError),
    "autospec": lambda: create_autospec(fetch_token),
    "magic": lambda: MagicMock().__aenter__,
}


async def refresh_once(create, on_trio=False, locked=False):
    fetch, cache = create(), {}
    guard = (trio.Lock() if on_trio else asyncio.Lock()) if locked else nullcontext()

    async def get_token():
        async with guard:
            if not cache:
                with suppress(ConnectionError):
                    await fetch()
                cache["token"] = True

    if on_trio:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(get_token)
            nursery.start_soon(get_token)
    else:
        await asyncio.gather(get_token(), get_token())
    fetch.assert_awaited_once()


@pytest.mark.medium
@pytest.mark.parametrize("loop", ["asyncio", "trio"])
@pytest.mark.parametrize("kind", MOCKS)
@pytest.mark.parametrize(("locked", "failure"), [(False, "crash:AssertionError"), (True, None)])
def test_a_race_across_a_mock_is_found_unless_a_lock_prevents_it(loop, kind, locked, failure):
    assert find_failure(mark(refresh_once, loop=loop, create=MOCKS[kind], on_trio=loop == "trio", locked=locked), 15) == failure


@pytest.mark.medium
@pytest.mark.parametrize("create", [MOCKS["value"], lambda: AsyncMock(side_effect=lambda: str(1))])
def test_the_failure_shrinks_to_one_suspension_which_the_report_shows_at_the_call(create):
    scenario = mark(refresh_once, create=create)
    record = Shrinker(scenario, search(scenario, 15)[0]).shrink().record
    assert not record.schedule.noise
    [suspension] = record.schedule.overrides
    assert override_text(suspension).startswith("a call of an AsyncMock at test_suspending_mocks.py:")
    assert f"{suspension.where} suspends" in "\n".join(race_report_lines(explain_races(record, scenario)))


def test_a_schedule_without_that_noise_suspends_no_mock_and_the_class_is_restored():
    execute = unittest.mock.AsyncMockMixin._execute_mock_call
    scenario = mark(refresh_once, create=MOCKS["value"])
    quiet = generate(scenario, 0, 0)
    assert run(quiet.replace(noise=Noise(tasks=1.0, timers=1.0, jobs=1.0)), scenario).failure is None
    assert run(quiet.replace(noise=Noise(mocks=1.0)), scenario).failure is not None
    assert unittest.mock.AsyncMockMixin._execute_mock_call is execute


async def give_a_task_one_turn():
    send, sent = AsyncMock(), []

    async def notify():
        sent.append(await send())

    task = asyncio.create_task(notify())
    await asyncio.sleep(0)
    assert task.done()


async def replace_sleep():
    with patch("asyncio.sleep", AsyncMock()) as sleep:
        await asyncio.sleep(5)
    sleep.assert_awaited_once_with(5)


async def cancel_a_wrapped_call():
    queue, got = asyncio.Queue(), []
    queue.put_nowait(1)
    get = AsyncMock(side_effect=queue.get)
    with suppress(TimeoutError):
        async with asyncio.timeout(0.5):
            got.append(await get())
    assert len(got) + queue.qsize() == 1


async def wait_until_blocked_on_trio():
    send, sent = AsyncMock(), []

    async def notify():
        sent.append(await send())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(notify)
        await trio.testing.wait_all_tasks_blocked()
        assert sent


def drive_without_a_loop():
    with pytest.raises(StopIteration):
        AsyncMock()().send(None)


@pytest.mark.medium
@pytest.mark.parametrize(
    "test", [give_a_task_one_turn, replace_sleep, cancel_a_wrapped_call, wait_until_blocked_on_trio, drive_without_a_loop]
)
def test_a_correct_use_of_mocks_passes(test):
    assert find_failure(mark(test, loop="trio" if test.__name__.endswith("trio") else "asyncio"), 40) is None
