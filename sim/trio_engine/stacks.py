"""List the stacks of trio's tasks, under names that are the same in every run."""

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
from collections.abc import Iterable
from .clock import HostClock, GeneratorHook
from .batches import Batch, TaskTrap, draw_unused_order, BY_AGE
from .runner import FewInstruments, HostGenerators, HostRunner, IdleTasks, NoIO, NoKI, ParkedWakeup
from .thread_cache import from_thread_run, from_thread_run_sync, host_threads
from .timers import DEADLINE_REASON, OrderedDeadlines, Timer, get_deadlines
from .waiters import PATCHES, ResumeValue, SleepTimer, TimeLimit, TrioWaiter
from .async_generators import generator_hooks
from .global_state import driving
from .teardown import close_tasks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['list_task_stacks']

def list_task_stacks(tasks: Iterable[Task]) -> list[TaskStack]:
    """Return the stack of each task that runs the program's code."""
    stacks = []
    for task in tasks:
        entries = list_program_entries(_list_task_frames(task))
        if entries:
            stacks.append(TaskStack(_name_task(task.name, entries[0].frame), entries))
    return stacks


def _name_task(given: str, outermost: FrameType) -> str:
    """Return the name to show for a task that trio calls `given`."""
    # The simulator starts clients and some programs, and trio names those tasks after the simulator's functions.
    if given.startswith(("killpoint.sim.", "<")):
        return outermost.f_code.co_qualname
    # trio unwraps only one `partial`, and Python does not always flatten nested ones.  The repr contains an address.
    if given.startswith("functools.partial("):
        return f"{outermost.f_globals.get('__name__')}.{outermost.f_code.co_qualname}"
    return given


def _list_task_frames(task: Task) -> Iterator[FrameType]:
    if getattr(task.coro, "cr_running", False):
        yield from list_running_frames()
        return
    for frame, _line in task.iter_await_frames():
        yield frame
        yield from frames_awaited_by(frame)
