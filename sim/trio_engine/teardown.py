"""Free the tasks of a runner that will never run again.

trio ends a task only by running it to its end, and asserts that no nursery is dropped with children.  A killed host must not run, so its
tasks are closed and unlinked here, after the verdict.
"""

from __future__ import annotations

import contextvars
import sys
import weakref
from _thread import get_ident
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Iterator, Mapping
from math import inf
from operator import attrgetter
from random import Random
from types import FrameType
from typing import Any, Protocol

import outcome
import sniffio
import trio
from trio._core import _run, _thread_cache
from trio._core._entry_queue import EntryQueue
from trio._core._parking_lot import GLOBAL_PARKING_LOT_BREAKER
from trio._core._run import CONTEXT_RUN_TB_FRAMES, GLOBAL_RUN_CONTEXT, Task, unrolled_run
from trio._core._traps import CancelShieldedCheckpoint, PermanentlyDetachCoroutineObject, WaitTaskRescheduled
from trio.lowlevel import RunVar

from ..base.frames import await_chain, innermost_location
from ..cpython.objects import keep_forever
from ..runtime.engine import AppState, EngineHost, LivelockError
from ..runtime.finalizers import abandon
from ..runtime.host_threads import frames_awaited_by
from ..runtime.stacks import TaskStack, list_program_entries, list_running_frames
from .deadlocks import find_task_cycle, list_task_waits
from .delays import DelayedDeadlines
from .handlers import HandlerWatch
from .signals import interrupt_main_task
from ..runtime.wait_cycles import report_cycle
from ..runtime.waits import Wait
from ..runtime.watchdog import call_and_interrupt
from ..runtime.coroutines import close_coroutine
from .clock import HostClock, GeneratorHook
from .batches import Batch, TaskTrap, draw_unused_order, BY_AGE
from .runner import FewInstruments, HostGenerators, HostRunner, IdleTasks, NoIO, NoKI, ParkedWakeup
from .thread_cache import from_thread_run, from_thread_run_sync, host_threads
from .timers import DEADLINE_REASON, OrderedDeadlines, Timer, get_deadlines
from .waiters import PATCHES, ResumeValue, SleepTimer, TimeLimit, TrioWaiter
from .async_generators import generator_hooks
from .global_state import driving
from .stacks import list_task_stacks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['close_tasks']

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
