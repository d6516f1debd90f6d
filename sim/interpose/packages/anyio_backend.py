"""Adapt to anyio on asyncio, which has its own worker threads and cancel scopes."""

import sys
from collections.abc import Callable, Container
from functools import partialmethod
from queue import Queue
from typing import Any

from ...engines.cancellations import find_anyio_handle
from ...engines.patches import Toggle
from ...engines.process_state import state_of
from ...threaded.context import here
from .. import current as running
from ..threaded.jobs import slow_job
from .private_names import PrivateNames

__all__ = [
    "ANYIO_BACKEND",
    "PATCHES",
    "PRIVATE_NAMES",
    "find_anyio_idle_waits",
    "is_protected_by_anyio",
    "separate_anyio_pools",
    "slow_anyio_worker",
]

ANYIO_BACKEND = "anyio._backends._asyncio"

PRIVATE_NAMES = (
    PrivateNames("anyio", "4.17.0", ANYIO_BACKEND, ("WorkerThread.queue", "WorkerThreadPool.submit", "WorkerThreadPool.max_idle_time")),
    PrivateNames(
        "anyio",
        "4.17.0",
        ANYIO_BACKEND,
        ("_task_states", "CancelScope._host_task", "CancelScope._parent_scope", "TaskHandle._run_coro", "TaskHandle._finished_event"),
        are_for_cancellations=True,
    ),
)


def _submit_to_own_pool(shared: Any, real: Callable[..., Any], *arguments: Any, **keywords: Any) -> Any:
    machine = running.machine()
    if machine is None:
        return real(shared, *arguments, **keywords)
    pools = state_of(machine).thread_pools
    if shared not in pools:
        pools[shared] = type(shared)(shared.max_idle_time)
    return real(pools[shared], *arguments, **keywords)


def _find_pool_class() -> Any:
    kind = getattr(sys.modules.get(ANYIO_BACKEND), "WorkerThreadPool", None)
    return kind if hasattr(kind, "submit") else None


def separate_anyio_pools() -> None:
    """Give each start of a host its own workers.  Since 4.17, anyio has one pool for the whole process.  Call this after its import."""
    kind = _find_pool_class()
    if kind is not None and not isinstance(vars(kind)["submit"], partialmethod):
        kind.submit = partialmethod(_submit_to_own_pool, kind.submit)


def _restore_anyio_pool() -> None:
    kind = _find_pool_class()
    if kind is not None and isinstance(adapted := vars(kind)["submit"], partialmethod):
        kind.submit = adapted.args[0]


PATCHES = (Toggle(separate_anyio_pools, _restore_anyio_pool),)


class _AnyioQueue(Queue[Any]):
    """The queue of one of anyio's workers.  An item is None, or a tuple of a context, a function and more."""

    def _put(self, item: Any) -> None:
        if here.thread is not None and isinstance(item, tuple) and callable(item[1]):
            item = (item[0], slow_job(here.thread, item[1]), *item[2:])
        super()._put(item)


def slow_anyio_worker(public: object) -> None:
    """Delay the jobs of a new thread, if it is one of the workers that anyio has on asyncio in place of an executor."""
    queue = _find_job_queue(public)
    if queue is not None:
        queue.__class__ = _AnyioQueue


def find_anyio_idle_waits(public: object) -> Container[object] | None:
    """Return the live collection of the locks on which a new worker of anyio waits for jobs, or None for any other thread."""
    queue = _find_job_queue(public)
    return None if queue is None else queue.not_empty._waiters


def _find_job_queue(public: object) -> Any:
    queue = vars(public).get("queue")
    return queue if type(public).__module__ == ANYIO_BACKEND and type(queue) is Queue else None


def is_protected_by_anyio(task: Any) -> bool:
    """Return True in a scope that is shielded or already cancelled, and for a task of a group that cannot be cancelled alone."""
    handle = find_anyio_handle(task.get_coro())
    if handle is None:
        callbacks = [getattr(callback, "__qualname__", "") for callback, _context in task._callbacks or ()]
        if "TaskGroup._spawn.<locals>.task_done" in callbacks:  # older versions have no handles
            return True
    elif handle._finished_event.statistics().tasks_waiting:
        return True
    states = getattr(sys.modules.get(ANYIO_BACKEND), "_task_states", {})
    scope = getattr(states.get(task), "cancel_scope", None)
    while scope is not None and scope._host_task is task:
        if scope.shield or scope.cancel_called:
            return True
        scope = scope._parent_scope
    return False
