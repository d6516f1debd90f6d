"""A check of the state that fails after a forced timeout is a finding, however much it looks like a report of that timeout."""

import asyncio
import logging
import shlex
import subprocess
import sys
from array import array
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio
from marked_search import find_failure, mark, search

from killpoint.explore.generate import generate
from killpoint.explore.marked.gaps import GapFinder, find_run_gaps


class LeakError(Exception):
    pass


class SlowError(Exception):
    pass


class Pool:
    busy = 0

    async def use(self, sleep=asyncio.sleep):
        self.busy += 1
        await sleep(0.01)
        self.busy -= 1

    async def use_briefly(self):
        await asyncio.wait_for(self.use(), 0.5)

    def check(self, cause):
        if self.busy:
            raise LeakError from cause

    def choose_error(self):
        return LeakError() if self.busy else SlowError()

    def raise_if_idle(self):
        if not self.busy:
            raise SlowError


@contextmanager
def limit(seconds=0.5):
    timer = asyncio.get_running_loop().call_later(seconds, asyncio.current_task().cancel)
    try:
        yield
    except asyncio.CancelledError:
        raise SlowError from None
    finally:
        timer.cancel()


async def check_with_a_cause(pool):
    try:
        await pool.use_briefly()
    except TimeoutError as error:
        if pool.busy:
            raise LeakError from error


async def check_without_a_cause(pool):
    try:
        await pool.use_briefly()
    except TimeoutError:
        if pool.busy:
            raise LeakError from None


async def check_in_a_helper(pool):
    try:
        await pool.use_briefly()
    except TimeoutError as error:
        pool.check(error)


async def check_after_the_handler(pool):
    cause = None
    try:
        await pool.use_briefly()
    except TimeoutError as error:
        cause = error
    if pool.busy:
        raise LeakError from cause


async def sound_state_raises_first(pool):
    with suppress(TimeoutError):
        try:
            await pool.use_briefly()
        except TimeoutError:
            if not pool.busy:
                raise
            raise LeakError from None


async def expression_chooses_the_error(pool):
    with suppress(SlowError):
        try:
            await pool.use_briefly()
        except TimeoutError:
            raise (LeakError if pool.busy else SlowError) from None


async def factory_chooses_the_error(pool):
    with suppress(SlowError):
        try:
            await pool.use_briefly()
        except TimeoutError:
            raise pool.choose_error() from None


async def block_swallows_the_sound_case(pool):
    try:
        await pool.use_briefly()
    except TimeoutError:
        with suppress(SlowError):
            pool.raise_if_idle()
            raise LeakError from None


async def check_beside_an_own_timer(pool):
    timer = asyncio.get_running_loop().call_later(0.5, asyncio.current_task().cancel)
    try:
        await pool.use()
    except asyncio.CancelledError:
        if pool.busy:
            raise LeakError from None
    timer.cancel()


class CheckingLimit:
    def __init__(self, pool):
        self.pool, self.expired = pool, False

    def __enter__(self):
        self.task = asyncio.current_task()
        self.timer = asyncio.get_running_loop().call_later(0.5, self.on_timeout)

    def on_timeout(self):
        self.expired = True
        self.task.cancel()

    def __exit__(self, *_):
        self.timer.cancel()
        if self.expired and self.pool.busy:
            raise LeakError
        return self.expired


async def check_in_the_exit_of_a_timer(pool):
    with CheckingLimit(pool):
        await pool.use()


async def cancellation_becomes_an_error(pool):
    with suppress(SlowError), limit():
        await use_without_cancellation(pool)


async def use_without_cancellation(pool):
    try:
        await pool.use()
    except asyncio.CancelledError:
        raise LeakError from None


async def future_fails_after_an_own_timer(pool):
    loop = asyncio.get_running_loop()
    timer = loop.call_later(0.5, asyncio.current_task().cancel)
    with suppress(asyncio.CancelledError):
        await pool.use()
    timer.cancel()
    if pool.busy:
        closed = loop.create_future()
        closed.set_exception(LeakError())
        await closed


async def cancelled_task_is_awaited_again(pool):
    shared = asyncio.create_task(pool.use())
    timer = asyncio.get_running_loop().call_later(0.5, asyncio.current_task().cancel)
    with suppress(asyncio.CancelledError):
        await shared
    timer.cancel()
    await shared


async def cancelled_task_is_awaited_under_a_guard(pool):
    shared = asyncio.create_task(pool.use())
    with suppress(SlowError), limit():
        await shared
    with limit(30):
        await shared


async def cancelled_task_is_gathered_under_a_guard(pool):
    shared = asyncio.create_task(pool.use())
    with suppress(SlowError), limit():
        await shared
    with limit(30):
        await asyncio.gather(shared)


async def cancelled_task_is_retried_in_the_handler(pool):
    async def wait(seconds):
        with limit(seconds):
            await asyncio.wait_for(shared, 60)

    shared = asyncio.create_task(pool.use())
    try:
        await wait(0.5)
    except SlowError:
        await wait(30)


async def cancelled_task_is_gathered_under_an_outer_guard(pool):
    shared = asyncio.create_task(pool.use())
    with limit(30):
        with suppress(SlowError), limit():
            await shared
        await asyncio.gather(shared)


class Limit:
    def __init__(self, seconds):
        self.seconds = seconds

    def __enter__(self):
        self.timer = asyncio.get_running_loop().call_later(self.seconds, asyncio.current_task().cancel)

    def __exit__(self, _kind, error, _traceback):
        self.timer.cancel()
        try:
            if error:
                raise error
        except asyncio.CancelledError:
            raise SlowError from None


async def cancelled_task_is_gathered_under_a_class(pool):
    shared = asyncio.create_task(pool.use())
    with suppress(SlowError), Limit(0.5):
        await shared
    with Limit(30):
        await asyncio.gather(shared)


async def check_of_a_second_item_on_trio(pool):
    with trio.move_on_after(0.5), nullcontext(pool) as lease:
        await lease.use(trio.sleep)
    if lease.busy:
        raise LeakError


async def check_of_a_result(pool):
    _, lease = await asyncio.wait([asyncio.create_task(pool.use())], timeout=0.5), pool
    if lease.busy:
        raise LeakError


BUGS = [check_with_a_cause, check_without_a_cause, check_after_the_handler, sound_state_raises_first]
BUGS += [expression_chooses_the_error, factory_chooses_the_error, block_swallows_the_sound_case, check_beside_an_own_timer]
BUGS += [check_in_the_exit_of_a_timer, cancellation_becomes_an_error, future_fails_after_an_own_timer, cancelled_task_is_awaited_again]
BUGS += [cancelled_task_is_awaited_under_a_guard, cancelled_task_is_gathered_under_a_guard, cancelled_task_is_retried_in_the_handler]
BUGS += [cancelled_task_is_gathered_under_an_outer_guard, cancelled_task_is_gathered_under_a_class]
BUGS += [check_of_a_second_item_on_trio, check_of_a_result]


def mark_with_a_pool(test):
    async def run():
        await test(Pool())

    return mark(run, loop="trio" if test.__name__.endswith("trio") else "asyncio")


@pytest.mark.parametrize("test", BUGS)
@pytest.mark.medium
def test_the_check_is_a_finding(test):
    assert find_failure(mark_with_a_pool(test), 100) is not None


async def helper_raises_in_the_sound_case(pool):
    with suppress(SlowError):
        try:
            await pool.use_briefly()
        except TimeoutError:
            pool.raise_if_idle()
            raise LeakError from None


async def helper_raises_in_the_broken_case(pool):
    """A correct test that takes the same steps as the previous function."""
    try:
        await pool.use_briefly()
    except TimeoutError:
        Pool().check(None)
        raise SlowError from None


async def cancelled_task_is_gathered_in_the_function_of_the_timer(pool):
    shared = asyncio.create_task(pool.use())
    timer = asyncio.get_running_loop().call_later(0.5, asyncio.current_task().cancel)
    with suppress(asyncio.CancelledError):
        await shared
    timer.cancel()
    try:
        await asyncio.gather(shared)
    except asyncio.CancelledError:
        raise LeakError from None


async def cancellation_is_suppressed_inside_the_guard(pool):
    shared = asyncio.create_task(pool.use())
    with limit():
        for _ in range(2):
            with suppress(asyncio.CancelledError):
                await shared
        await asyncio.gather(shared)


async def cancelled_task_is_retried_in_the_same_line(pool):
    shared = asyncio.create_task(pool.use())
    with limit():
        for tolerated in (asyncio.CancelledError, ()):
            with suppress(tolerated):
                await asyncio.gather(shared)


async def cancelled_sibling_is_awaited(pool):
    first, second = asyncio.create_task(pool.use()), asyncio.create_task(pool.use())
    with limit():
        with suppress(asyncio.CancelledError):
            await asyncio.gather(first, second)
        await second


async def cancelled_task_is_gathered_in_guarded_cleanup(pool):
    shared = asyncio.create_task(pool.use())
    with limit():
        try:
            await shared
        finally:
            with limit(30):
                await asyncio.gather(shared)


async def cleanup_cancels_and_awaits_a_child(pool):
    """A correct test, whose guard also reports a second cancellation."""
    child = asyncio.create_task(asyncio.sleep(60))
    with limit():
        try:
            await pool.use()
        except asyncio.CancelledError:
            child.cancel()
            await child
    child.cancel()


UNCLEAR = [helper_raises_in_the_sound_case, helper_raises_in_the_broken_case, cancelled_task_is_gathered_in_the_function_of_the_timer]
UNCLEAR += [cancellation_is_suppressed_inside_the_guard, cancelled_task_is_retried_in_the_same_line, cancelled_sibling_is_awaited]
UNCLEAR += [cancelled_task_is_gathered_in_guarded_cleanup, cleanup_cancels_and_awaits_a_child, check_in_a_helper]


@pytest.mark.medium
@pytest.mark.parametrize("test", UNCLEAR)
def test_an_unclear_error_is_reported_as_not_judged(test):
    failed, gaps = search(mark_with_a_pool(test), 40)
    assert failed is None
    assert "not-judged" in [doubt.code for doubt in gaps.list_doubts()]


@pytest.mark.medium
def test_an_unclear_error_fails_a_test_only_if_no_other_run_was_judged():
    async def count_and_translate(pool):
        try:
            await pool.use_briefly()
        except TimeoutError as error:
            Mock().count("timeouts")
            raise SlowError from error

    scenario = mark_with_a_pool(count_and_translate)
    gaps = GapFinder(scenario, 0)
    records = [gaps.run(generate(scenario, 0, number)) for number in range(40)]
    assert [doubt.severity for doubt in gaps.list_unjudged()] == ["warning"]
    assert {doubt.severity for record in records for doubt in find_run_gaps(record, scenario)} == {"unknown"}


@pytest.mark.medium
@pytest.mark.parametrize(("log", "is_unclear"), [(logging.getLogger("pool"), False), (logging, False), (Mock(), True)])
def test_logging_before_the_translation_of_a_timeout_hides_no_check(log, is_unclear):
    timeouts = array("b", [0])  # runs do not undo the changes of an array

    async def translate(pool):
        try:
            await pool.use_briefly()
        except TimeoutError as error:
            timeouts[0] = 1
            log.warning("%s users are slow", pool.busy)
            raise SlowError from error

    failed, gaps = search(mark_with_a_pool(translate), 40)
    assert timeouts[0]
    assert failed is None
    assert bool(gaps.list_unjudged()) is is_unclear


STRICT = """
import pytest
from test_checks_after_timeouts import UNCLEAR, Pool

@pytest.mark.killpoint(examples=40)
@pytest.mark.parametrize("test", UNCLEAR)
async def test_unclear(test):
    await test(Pool())
"""


@pytest.mark.slow
@pytest.mark.smoke
def test_a_strict_session_fails_each_unclear_error(tmp_path):
    (tmp_path / "test_unclear.py").write_text(STRICT)
    options = ["--killpoint-strict", "--killpoint-seed=0", "-o", f"pythonpath={shlex.quote(str(Path(__file__).parent))}"]
    report = subprocess.run([sys.executable, "-m", "pytest", *options], cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert f" {len(UNCLEAR)} failed" in report, report
    assert report.count("[not-judged]") >= len(UNCLEAR)
