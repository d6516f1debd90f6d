"""Swap trio's global and thread-local state while a world is driven.

The state is restored when each advance returns.  A simulation can therefore be driven from inside another event loop, even one of trio.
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
from .teardown import close_tasks
from .stacks import list_task_stacks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['driving']

class driving:  # noqa: N801  # a context manager, read as a verb
    """A context manager that replaces trio's global state with the simulation's, and restores it on exit.

    It nests, so a world can be driven from a host of another world.
    """

    __slots__ = ("_saved", "_trap")

    def __init__(self, trap: TaskTrap) -> None:
        self._trap = trap

    def __enter__(self) -> None:
        context = GLOBAL_RUN_CONTEXT.__dict__
        self._saved = (
            dict(context),
            sys.get_asyncgen_hooks(),
            sniffio.thread_local.name,
            _run._r,
            _run._ALLOW_DETERMINISTIC_SCHEDULING,
            _thread_cache.THREAD_CACHE,
            (host_threads.thread, host_threads.context),
        )
        context.clear()
        outer = _run._r
        self._trap.thread = host_threads.thread = get_ident()
        host_threads.context = context
        self._trap.usual = outer.usual if isinstance(outer, TaskTrap) else outer
        sys.set_asyncgen_hooks(generator_hooks.firstiter, generator_hooks.finalizer)
        sniffio.thread_local.name = "trio"
        _run._r = self._trap  # type: ignore[assignment]  # it has the one method that is called
        _thread_cache.THREAD_CACHE = host_threads  # type: ignore[assignment]  # it has the one method that is called
        _run._ALLOW_DETERMINISTIC_SCHEDULING = True  # type: ignore[misc]  # Final, and meant to be switched

    def __exit__(self, *_: object) -> None:
        context, hooks, library, random, deterministic, threads, (host_threads.thread, host_threads.context) = self._saved
        GLOBAL_RUN_CONTEXT.__dict__.clear()
        GLOBAL_RUN_CONTEXT.__dict__.update(context)
        sys.set_asyncgen_hooks(*hooks)
        sniffio.thread_local.name = library
        _run._r = random
        _thread_cache.THREAD_CACHE = threads
        _run._ALLOW_DETERMINISTIC_SCHEDULING = deterministic  # type: ignore[misc]
