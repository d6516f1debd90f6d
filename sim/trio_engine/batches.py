"""Decide the order of a host's runnable tasks.

trio has no hook for that order, but it asks its random generator to shuffle each batch.  `TaskTrap` takes the generator's place, and so
gets the very list from which trio pops tasks.  Emptying that list stops a host in the middle of its slice.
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
from .runner import FewInstruments, HostGenerators, HostRunner, IdleTasks, NoIO, NoKI, ParkedWakeup
from .thread_cache import from_thread_run, from_thread_run_sync, host_threads
from .timers import DEADLINE_REASON, OrderedDeadlines, Timer, get_deadlines
from .waiters import PATCHES, ResumeValue, SleepTimer, TimeLimit, TrioWaiter
from .async_generators import generator_hooks
from .global_state import driving
from .teardown import close_tasks
from .stacks import list_task_stacks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['Batch', 'TaskTrap', 'draw_unused_order', 'BY_AGE']

Batch = list[Task]

BY_AGE = attrgetter("_counter")
"""The sort key that puts the oldest task first."""

class TaskTrap:
    """A replacement for trio's random generator, which intercepts each batch of runnable tasks.

    `batch` is the live list from whose end trio pops tasks.  `order` arranges batches with more than one task.  The generator is
    process-wide, so calls from threads other than `thread` are passed to the original one, `usual`.
    """

    __slots__ = ("batch", "order", "thread", "usual")

    def __init__(self, order: Callable[[Batch], None]) -> None:
        self.batch: Batch = []
        self.order = order
        self.thread = 0
        self.usual: Random = _run._r

    def random(self) -> float:
        """Delegate to the original generator, for trio running in another thread."""
        return self.usual.random()

    def uniform(self, low: float, high: float) -> float:
        """Delegate to the original generator, for the clock of a trio run in another thread."""
        return self.usual.uniform(low, high)

    def shuffle(self, batch: Batch) -> None:
        """Order a batch of runnable tasks, which trio passes sorted by age."""
        if get_ident() != self.thread:
            self.usual.shuffle(batch)
            return
        self.batch = batch
        if len(batch) > 1:
            batch.reverse()
            self.order(batch)


def draw_unused_order(tasks: int) -> None:
    """Draw the task order that trio would have drawn without a postponed task, so that noise and digests stay the same."""
    trap = _run._r
    if isinstance(trap, TaskTrap):
        trap.order([None] * tasks)  # only the length matters
