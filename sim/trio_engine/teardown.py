"""Free the tasks of a runner that will never run again.

trio ends a task only by running it to its end, and asserts that no nursery is dropped with children.  A killed host must not run, so its
tasks are closed and unlinked here, after the verdict.
"""

from typing import Any

from trio._core import _run
from trio._core._parking_lot import GLOBAL_PARKING_LOT_BREAKER
from trio._core._run import GLOBAL_RUN_CONTEXT, Task

from ..base.frames import await_chain
from ..engines.coroutines import close_coroutine
from ..engines.finalizers import abandon
from .batches import BY_AGE
from .runner import HostRunner

__all__ = ["close_abandoned_tasks", "close_tasks"]


def close_abandoned_tasks(runner: HostRunner) -> None:
    """Close the program's tasks outside of any run, as Python does after an exception has left `trio.run`."""
    GLOBAL_RUN_CONTEXT.__dict__.clear()
    for task in sorted(runner.tasks, key=BY_AGE, reverse=True):
        _disown(task)
        if task is not runner.init_task:
            close_coroutine(task.coro)


def close_tasks(runner: HostRunner) -> None:
    """Close all tasks, the newest first.  The caller must restore trio's run context afterwards."""
    # Cleanup code may call trio, but its awaits never complete.
    GLOBAL_RUN_CONTEXT.runner = runner
    closed: list[Task] = []
    while runner.tasks:
        tasks = sorted(runner.tasks, key=BY_AGE, reverse=True)
        runner.tasks.clear()
        closed += tasks
        for task in tasks:
            _disown(task)
            if task is runner.init_task:  # trio's own code, which would close its nurseries one by one
                for part in await_chain(task.coro):
                    abandon(part)
                continue
            GLOBAL_RUN_CONTEXT.task = task
            close_coroutine(task.coro)
    for task in closed:
        _disown(task)
        GLOBAL_PARKING_LOT_BREAKER.pop(task, None)  # trio keeps a task here while it holds a lock
        _unlink(task)
    runner.runq.clear()
    runner.enclosed.clear()
    runner.instruments.clear()
    runner.asyncgens.alive.clear()
    runner.init_task = runner.main_task = runner.system_nursery = None
    wakeup: Any = runner.entry_queue.wakeup
    wakeup.begin = None


def _disown(task: Task) -> None:
    """Empty a task's nurseries, which assert that when they are freed.  Mark them as cancelled, so that they do not cancel again."""
    for nursery in task.child_nurseries:
        nursery._children.clear()
        nursery.cancel_scope._cancel_called = True


def _unlink(task: Task) -> None:
    """Break the cycles between a task, its nurseries and its cancel scopes, so that they are freed without a collection."""
    status: _run.CancelStatus | None = task._cancel_status
    while status is not None:
        status._tasks.clear()
        status._children.clear()
        status._scope._cancel_status = None
        status = status._parent
    for nursery in task._child_nurseries:
        nursery._parent_task = None  # type: ignore[assignment]  # never read again
    task._child_nurseries.clear()
    task._parent_nursery = task._abort_func = None
