"""Cancel the trio tasks that serve requests.

A **handler** is a task that `trio.serve_listeners` has started for a connection, or one that was started while a fault waited, with a
request or an accepted connection as an argument.  A task that a handler starts is never a handler itself.  In the handler's own nurseries
it is cancelled with the handler, and elsewhere it is background work.

trio cancels scopes, not tasks.  So a scope is inserted between the handler and its nursery, as `Nursery.start` moves a task.
"""

import sys
from dataclasses import dataclass
from typing import Any

import trio
from trio._core._run import GLOBAL_RUN_CONTEXT, CancelStatus, Task
from trio._highlevel_serve_listeners import _run_handler

from ..base.frames import list_frames
from ..engines.cancellations import Countdown, HandlerCancellations, find_connection, is_accept_loop, locate_await, waits_for_connection
from ..engines.engine import EngineHost
from .runner import HostRunner
from .timers import OrderedDeadlines, Timer

__all__ = ["HandlerWatch"]


@dataclass(frozen=True)
class _Handler:
    task: Task
    connection: Any


class HandlerWatch(trio.abc.Instrument):
    """The instrument that counts the awaits of one incarnation's handlers."""

    def __init__(self, machine: EngineHost, faults: HandlerCancellations, runner: HostRunner, deadlines: OrderedDeadlines) -> None:
        self._machine, self._faults = machine, faults
        self._runner, self._deadlines = runner, deadlines
        self._handlers: dict[Task, _Handler] = {}

    def task_spawned(self, task: Task) -> None:
        """Note a new handler."""
        parent = getattr(GLOBAL_RUN_CONTEXT, "task", None)
        if not self._faults.waiting or parent is None or task.parent_nursery is self._runner.system_nursery:
            return
        connection = find_connection(task.coro) if is_accept_loop(sys._getframe(1)) else None
        is_served = connection is not None or self._faults.has_request(task.coro)
        if is_served and not self._is_serving(parent):
            self._handlers[task] = _Handler(task, connection)

    def task_exited(self, task: Task) -> None:
        """Forget a handler."""
        self._handlers.pop(task, None)

    def after_task_step(self, task: Task) -> None:
        """Count the await at which a task has stopped, if a caller could cancel it there."""
        if not self._faults.waiting or not self._machine.alive or self._find_target(task) is None:
            return
        fault = self._faults.count_await()
        if fault is None:
            return
        if fault.after:
            self._deadlines.set(_Delay(self, fault, task), self._runner.clock.current_time() + fault.after)
        else:
            self.deliver(fault, task)

    def deliver(self, fault: Countdown, task: Task) -> None:
        """Cancel the handler that `task` belongs to."""
        if fault not in self._faults.waiting:  # the recovery phase has begun
            return
        handler, place = self._find_target(task), locate_await(task.name, task.coro)
        if handler is None or place is None:
            self._faults.retry(fault)
            return
        if handler.connection is not None:
            self._faults.abandon_operations()
        self._faults.inject(fault, self._machine.name, place)
        self._enclose(handler.task).cancel()

    def _is_serving(self, task: Task) -> bool:
        """Return True if a task works for a request, which may be older than the fault."""
        return self._find_handler(task) is not None or any(self._faults.has_request(each.coro) for each in _list_ancestry(task))

    def _find_handler(self, task: Task) -> _Handler | None:
        for each in _list_ancestry(task):
            if each in self._handlers:
                return self._handlers[each]
            if getattr(each.coro, "cr_code", None) is _run_handler.__code__:
                return _Handler(each, find_connection(each.coro))
        return None

    def _find_target(self, task: Task) -> _Handler | None:
        """Return the handler whose cancellation would reach the await of `task`, or None."""
        handler = self._find_handler(task) if task in self._runner.tasks else None
        if handler is None or handler.task.eventual_parent_nursery is not None or handler.task in self._runner.enclosed:
            return None
        if task._cancel_status.effectively_cancelled or any(status._scope.shield for status in _list_scopes(task, handler.task)):
            return None
        if waits_for_connection(task.coro, handler.connection) or locate_await(task.name, task.coro) is None:
            return None
        return handler if _is_cancellable(task) else None

    def _enclose(self, task: Task) -> trio.CancelScope:
        """Put a new scope around a running task.  The runner closes it when the task exits."""
        assert task.parent_nursery is not None
        inner = _list_scopes(task, task)
        scope = self._runner.enclosed[task] = trio.CancelScope()
        status = CancelStatus(scope=scope, parent=task.parent_nursery._cancel_status)
        scope._has_been_entered, scope._cancel_status = True, status
        if inner:
            inner[-1].parent = status
        else:
            task._activate_cancel_status(status)
        return scope


class _Delay(Timer):
    """The timer of a fault that is delivered some time into an await."""

    __slots__ = ("_fault", "_task", "_watch")

    def __init__(self, watch: HandlerWatch, fault: Countdown, task: Task) -> None:
        super().__init__()
        self._watch, self._fault, self._task = watch, fault, task

    def ring(self) -> None:
        """Deliver the fault."""
        self._watch.deliver(self._fault, self._task)


def _is_cancellable(task: Task) -> bool:
    """Return False at an await that has succeeded and only lets other tasks run, such as taking a free lock.  It never raises `Cancelled`."""
    return task._abort_func is not None or any(frame.f_code is trio.lowlevel.checkpoint.__code__ for frame in list_frames(task.coro))


def _list_ancestry(task: Task) -> list[Task]:
    """Return a task, the owner of its nursery, and so on."""
    tasks = [task]
    while (nursery := tasks[-1].parent_nursery) is not None:
        tasks.append(nursery.parent_task)
    return tasks


def _list_scopes(task: Task, handler: Task) -> list[CancelStatus]:
    """Return the statuses of the scopes between `task` and the nursery of its handler, the innermost first."""
    assert handler.parent_nursery is not None
    statuses = []
    status: CancelStatus | None = task._cancel_status
    while status is not None and status is not handler.parent_nursery._cancel_status:
        statuses.append(status)
        status = status.parent
    return statuses
