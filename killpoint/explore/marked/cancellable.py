"""Let a marked test say which block may be cancelled.  `engines/delays.py` makes the decisions."""

import asyncio
import sys
from functools import partial
from types import TracebackType
from typing import Any, Self

import trio
lazy import anyio

from ...sim.base.frames import list_stack
from ...sim.engines import DelaySource, locate_caller, locate_innermost
from ...sim.interpose import current as running
from ...sim.scenario import ScenarioError

__all__ = ["CANCELLABLE", "CancellableBlock", "cancellable"]

__tracebackhide__ = True  # pytest shows the user's frames only

CANCELLABLE = "a run can cancel the block at "
"""The start of the name of a condition in a run's statistics.  The block's line follows."""


def cancellable() -> CancellableBlock:
    """Return a context manager whose block a marked test cancels at each `await`, in separate runs.  The test then continues.

    The test's library cancels the block: `Task.cancel` for asyncio, and a cancel scope for trio or with `@pytest.mark.anyio`.
    Outside the simulation, the block is never cancelled.

    Example:
        ```py
        with killpoint.cancellable():
            await pool.run(job)
        assert pool.free == 1
        ```
    """
    return CancellableBlock()


class CancellableBlock:
    """The result of `cancellable`.

    Attributes:
        cancelled: Whether a cancellation has ended the block.
    """

    def __init__(self) -> None:
        self.cancelled = False
        self._delays: DelaySource | None = None
        self._scope: Any = None

    def __enter__(self) -> Self:
        machine = running.machine()
        if machine is None or machine.handle is None:
            return self
        uses_anyio = getattr(machine.world.scenario, "_uses_anyio", None)
        if uses_anyio is None:
            raise ScenarioError("killpoint.cancellable() works only in a marked test: in a scenario, use faults.cancellations()")
        loop: object = asyncio._get_running_loop()
        if loop is not None and (task := asyncio.current_task()) is not None:
            self._scope, self._coroutine = anyio.CancelScope() if uses_anyio else _TaskScope(task), task.get_coro()
        elif trio.lowlevel.in_trio_task():
            own = trio.lowlevel.current_task()
            self._scope, self._coroutine, loop = trio.CancelScope(), own.coro, own._runner
        else:
            raise ScenarioError(
                "killpoint.cancellable() is not in a task, so nothing could be cancelled: use it in an `async def` function"
            )
        self._scope.__enter__()
        self._report = partial(machine.handle.sometimes, CANCELLABLE + locate_caller(sys._getframe(1)))
        self._report(condition=False)
        if (delays := machine.delays) is not None:
            self._delays = delays
            delays.open_block(self, loop)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> bool:
        if self._scope is None:
            return False
        if self._delays is not None:
            self._delays.close_block(self)
        scope, self._scope, self._coroutine = self._scope, None, None
        self.cancelled = bool(scope.__exit__(kind, error, traceback)) and error is not None
        return self.cancelled

    def _kp_cancel(self) -> None:
        self._scope.cancel()

    def _kp_locate(self) -> str:
        """Return the innermost `await` in the user's own code, or else in a package.  The simulator asks at each chance to cancel."""
        self._report(condition=True)
        return locate_innermost(reversed(list_stack(self._coroutine)))


class _TaskScope:
    """Cancels an asyncio task as `asyncio.timeout` does, but raises no error afterwards."""

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._task, self._earlier, self._was_cancelled = task, task.cancelling(), False

    def __enter__(self) -> None:
        pass

    def cancel(self) -> None:
        self._was_cancelled = self._task.cancel()

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        return self._was_cancelled and self._task.uncancel() <= self._earlier and isinstance(error, asyncio.CancelledError)
