"""Run a signal handler in a trio host.

The handler runs in the event loop.  An exception that it raises, such as `SystemExit`, is thrown into the main task at its current wait,
which is how trio delivers `KeyboardInterrupt`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

import outcome
import trio
from trio.lowlevel import Task

from ..engines.engine import Engine
from .runner import HostRunner

__all__ = ["interrupt_main_task"]


def interrupt_main_task(engine: Engine, runner: HostRunner, handler: Callable[[], None]) -> None:
    """Call `handler` in the host's next slice."""

    def call_handler() -> None:
        try:
            handler()
        except BaseException as error:  # noqa: BLE001  # it belongs to the program
            if runner.main_task is not None and not engine.poisoned:
                _Interruption(runner.main_task, error).deliver()

    with suppress(trio.RunFinishedError):
        runner.entry_queue.run_sync_soon(call_handler)


class _Interruption(trio.abc.Instrument):
    """An exception on its way into a task."""

    def __init__(self, task: Task, error: BaseException) -> None:
        self._task = task
        self._error = error
        self._raised = False

    def deliver(self) -> None:
        """Abort the task's wait with the exception.  If that wait cannot be aborted, raise the exception when it ends."""
        if self._task._abort_func is not None:
            self._task._attempt_abort(self._raise)
        if not self._raised:
            trio.lowlevel.add_instrument(self)

    def before_task_step(self, task: Task) -> None:
        """Replace the result of the task's wait."""
        if task is self._task:
            trio.lowlevel.remove_instrument(self)
            task._next_send = outcome.Error(self._error)

    def _raise(self) -> NoReturn:
        self._raised = True
        raise self._error
