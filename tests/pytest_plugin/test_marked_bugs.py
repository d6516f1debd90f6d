"""Marked tests find races and the bugs that a forced timeout exposes, and pass once these are fixed."""

import re
import subprocess
import sys

import pytest

TESTS = """
import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress

import pytest

pytestmark = pytest.mark.parametrize(
    "is_broken",
    [
        pytest.param(False, id="fixed", marks=pytest.mark.killpoint(examples=25)),
        pytest.param(True, id="broken", marks=pytest.mark.killpoint(examples=200)),
    ],
)


def run_together(*functions):
    threads = [threading.Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


class Pool:
    def __init__(self, is_broken):
        self.is_broken, self.busy = is_broken, 0

    async def use(self):
        self.busy += 1
        try:
            await asyncio.sleep(0.01)
        except asyncio.CancelledError:
            self.busy -= not self.is_broken
            raise
        self.busy -= 1


@pytest.fixture
def pool(is_broken):
    return Pool(is_broken)


@pytest.fixture
def checked_pool(pool):
    yield pool
    assert not pool.busy


def test_lost_update(is_broken, tmp_path):
    path, lock = tmp_path / "count", nullcontext() if is_broken else threading.Lock()
    path.write_text("0")

    def add(_):
        with lock:
            path.write_text(str(int(path.read_text()) + 1))

    with ThreadPoolExecutor(2) as workers:
        list(workers.map(add, range(2)))
    assert path.read_text() == "2"


def test_error_in_a_thread(is_broken):
    jobs, lock = [1], nullcontext() if is_broken else threading.Lock()

    def work():
        with lock:
            if jobs:
                jobs.pop()

    run_together(work, work)


def test_reply_is_late(is_broken):
    async def main():
        replies = {}

        async def fetch():
            replies["a"] = await asyncio.sleep(0.01, 1)

        task = asyncio.create_task(fetch())
        await asyncio.wait([task], timeout=0.5 if is_broken else None)
        assert replies

    asyncio.run(main())


async def test_leak_that_a_handler_checks(pool):
    try:
        await asyncio.wait_for(pool.use(), 0.5)
    except TimeoutError as error:
        if pool.busy:
            raise RuntimeError("a connection has leaked") from error


async def test_leak_that_a_fixture_checks(checked_pool):
    await asyncio.wait_for(checked_pool.use(), 0.5)


async def test_shared_task_is_cancelled(is_broken):
    shared = asyncio.create_task(asyncio.sleep(0.01))
    with suppress(TimeoutError):
        await asyncio.wait_for(shared if is_broken else asyncio.shield(shared), 0.5)
    await asyncio.wait_for(shared, 30)


@contextmanager
def limit(seconds):
    timer = asyncio.get_running_loop().call_later(seconds, asyncio.current_task().cancel)
    try:
        yield
    except asyncio.CancelledError:
        raise RuntimeError("too slow") from None
    finally:
        timer.cancel()


async def test_shared_task_is_cancelled_by_an_own_guard(is_broken):
    shared = asyncio.create_task(asyncio.sleep(0.01))
    with suppress(RuntimeError), limit(0.5):
        await (shared if is_broken else asyncio.shield(shared))
    with limit(30):
        await asyncio.gather(shared)
"""
NAMES = re.findall(r"def (test_\w+)", TESTS)


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    folder = tmp_path_factory.mktemp("marked")
    (folder / "test_races.py").write_text(TESTS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KILLPOINT_SHRINKING", "0")
        command = [sys.executable, "-m", "pytest", "-v", "--killpoint-seed=1"]
        return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False).stdout


@pytest.mark.smoke
@pytest.mark.parametrize("name", NAMES)
def test_only_the_broken_variant_fails(report, name):
    assert f"{name}[fixed] PASSED" in report
    assert f"{name}[broken] FAILED" in report
