"""Run a signal handler in a trio host.

The handler runs in the event loop.  An exception that it raises, such as `SystemExit`, is thrown into the main task at its current wait,
which is how trio delivers `KeyboardInterrupt`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

import trio
from trio.lowlevel import Task

from .trio_driver import Engine

__all__ = ["interrupt_main_task"]

_RETRY_SECONDS = 0.001
"""The time between two attempts to interrupt a main task whose wait cannot be aborted."""


def interrupt_main_task(engine: Engine, handler: Callable[[], None]) -> None:
    """Call `handler` in the host's next slice."""
    runner = engine._runner

    def call_handler() -> None:
        try:
            handler()
        except BaseException as error:  # noqa: BLE001  # it belongs to the program
            if runner.main_task is not None and not engine.poisoned:
                trio.lowlevel.spawn_system_task(_throw, runner.main_task, error)

    with suppress(trio.RunFinishedError):
        runner.entry_queue.run_sync_soon(call_handler)


async def _throw(task: Task, error: BaseException) -> None:
    """Raise `error` in `task` as soon as its wait allows that."""
    pending = [error]

    def raise_error() -> NoReturn:
        pending.clear()
        raise error

    while pending:
        if task._abort_func is not None:
            task._attempt_abort(raise_error)
        await trio.sleep(_RETRY_SECONDS)
