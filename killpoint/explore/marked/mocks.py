"""Let the calls of `AsyncMock` suspend their tasks, as the calls that they stand for would.

A suspension takes no virtual time, only turns of the event loop.  `engines/delays.py` makes the decisions.
"""

import asyncio
import inspect
import sys
import types
import unittest.mock  # noqa: F401  # a test may import it only when it runs
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import Any

import trio

from ...sim.base.frames import await_chain
from ...sim.engines import locate_caller
from ...sim.interpose import current as running
from ...sim.threaded import is_main_task

__all__ = ["suspending_mocks"]

__tracebackhide__ = True  # pytest shows the user's frames only

_MODULES = ("unittest.mock", "mock.mock")
_MOST_TURNS = 3


@contextmanager
def suspending_mocks() -> Iterator[None]:
    """Replace the method that runs an awaited mock inside the block."""
    mixins = [vars(sys.modules[name]).get("AsyncMockMixin") for name in _MODULES if name in sys.modules]
    originals = {mixin: mixin._execute_mock_call for mixin in mixins if mixin is not None}
    for mixin, execute in originals.items():
        mixin._execute_mock_call = _add_suspension(execute)
    try:
        yield
    finally:
        for mixin, execute in originals.items():
            mixin._execute_mock_call = execute


def _add_suspension(execute: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
    @wraps(execute)
    async def execute_and_suspend(mock: Any, /, *args: object, **kwargs: object) -> object:
        if inspect.iscoroutinefunction(mock.side_effect or mock._mock_wraps):
            # The real call may be safe to cancel, as `Queue.get` is.  A suspension after it could lose its result.
            await _suspend(trio.lowlevel.cancel_shielded_checkpoint)
            return await execute(mock, *args, **kwargs)
        try:
            result = await execute(mock, *args, **kwargs)
        except Exception:
            await _suspend(trio.lowlevel.checkpoint)
            raise
        await _suspend(trio.lowlevel.checkpoint)
        return result

    return execute_and_suspend


async def _suspend(checkpoint: Callable[[], Awaitable[None]]) -> None:
    """Wait for as many turns as the noise decides.  A trio task waits with `checkpoint`."""
    machine, loop = running.machine(), asyncio._get_running_loop()
    if machine is None or machine.delays is None:
        return
    if loop is not None and asyncio.current_task(loop) is not None:
        if _is_main_task_yielding(loop):
            return
        checkpoint = _skip_turn
    elif not trio.lowlevel.in_trio_task():
        return
    delays, where = machine.delays, locate_caller(sys._getframe())
    for _ in range(_MOST_TURNS):
        if not delays.suspends_mock(where):
            return
        await checkpoint()


@types.coroutine
def _skip_turn() -> Generator[None]:
    """Do what `asyncio.sleep(0)` does.  Tests often replace that function with a mock."""
    yield


def _is_main_task_yielding(loop: asyncio.AbstractEventLoop) -> bool:
    """Return True if the test waits in `asyncio.sleep(0)`.  It then counts on its other tasks to get past their mocks in one turn."""
    main = next(filter(is_main_task, asyncio.all_tasks(loop)), None)
    if main is None or main is asyncio.current_task(loop):
        return False
    return any(getattr(part, "__name__", "") == "__sleep0" for part in await_chain(main.get_coro()))
