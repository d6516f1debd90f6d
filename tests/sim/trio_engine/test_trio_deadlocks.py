"""Cycles of trio tasks that wait for locks and nurseries are reported, and waits that can end are not."""

from math import inf

import pytest
import trio

from killpoint import Scenario, operation
from killpoint.report.text import failing_lines
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


def report(program):
    class Waits(Scenario):
        hosts = {"srv": program}  # noqa: RUF012

        @operation()
        async def idle(self, client):
            return None

    return "\n".join(failing_lines(run(Schedule("waits", 0), Waits)))


async def take(first, second, timeout=inf):
    with trio.move_on_after(timeout):
        async with first:
            await trio.sleep(0.01)
            async with second:
                await trio.sleep_forever()


def two_tasks(kind=trio.Lock, *, opposite=True, timeout=inf):
    async def main(host):
        a, b = kind(), kind()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(take, a, b, name="one")
            nursery.start_soon(take, *((b, a) if opposite else (a, b)), timeout, name="two")

    return main


@pytest.mark.parametrize("kind", [trio.Lock, trio.StrictFIFOLock])
def test_locks_taken_in_opposite_orders_are_reported_with_names_and_stacks(kind):
    text = report(two_tasks(kind))
    assert "the program of srv is deadlocked" in text
    assert f"task one waits for trio.{kind.__name__} `second`, held by task two" in text
    assert f"task two waits for trio.{kind.__name__} `second`, held by task one" in text
    assert text.count(f"at {__file__}:{take.__code__.co_firstlineno + 4} in take") == 2


def test_a_child_that_needs_the_lock_of_its_waiting_parent_is_reported():
    async def main(host):
        lock = trio.Lock()
        async with lock, trio.open_nursery() as nursery:
            nursery.start_soon(take, lock, trio.Lock(), name="child")

    text = report(main)
    assert "main waits for task child to end" in text
    assert "task child waits for trio.Lock `first`, held by task test_trio_deadlocks.test_a_child" in text


@pytest.mark.parametrize("program", [two_tasks(opposite=False), two_tasks(timeout=3600), two_tasks(lambda: trio.Semaphore(1))])
def test_a_long_wait_a_deadline_and_a_semaphore_are_no_deadlock(program):
    assert report(program) == ""
