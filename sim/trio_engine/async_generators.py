"""Route the interpreter's hooks for async generators to the runner of the host that owns each generator."""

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
from .global_state import driving
from .teardown import close_tasks
from .stacks import list_task_stacks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['generator_hooks']

class _SharedHooks:
    """Async generator hooks that serve all hosts at once.

    trio installs a pair of hooks per runner; switching them for every slice would cost more than the rest of the switch.  These
    look up the runner instead, when a generator is first iterated and when one is finalised, both of which are rare.
    """

    def __init__(self) -> None:
        self._owners: dict[int, weakref.ref[HostClock]] = {}

    def firstiter(self, generator: AsyncGenerator[object, object]) -> None:
        """Assign a generator to the host that first iterates it."""
        runner = GLOBAL_RUN_CONTEXT.runner
        clock = runner.clock
        assert isinstance(clock, HostClock)
        if clock.hooks is None:
            clock.hooks = self._hooks_of(runner)
        begin, _ = clock.hooks
        if begin is not None:
            self._owners[id(generator)] = weakref.ref(clock)
            begin(generator)

    def finalizer(self, generator: AsyncGenerator[object, object]) -> None:
        """Let the owning host close a dropped generator, unless the host is dead."""
        owner = self._owners.pop(id(generator), None)
        clock = owner() if owner is not None else None
        end = clock.hooks[1] if clock is not None and clock.hooks is not None else None
        if end is not None:
            end(generator)

    @staticmethod
    def _hooks_of(runner: _run.Runner) -> tuple[GeneratorHook | None, GeneratorHook | None]:
        """Return the hooks that trio would install for `runner`."""
        ours = sys.get_asyncgen_hooks()
        runner.asyncgens.install_hooks(runner)
        # Use a plain tuple.  This is part of a cycle, and the collector does not track the object that `sys` returns.
        hooks = (*sys.get_asyncgen_hooks(),)
        sys.set_asyncgen_hooks(*ours)
        return hooks


generator_hooks = _SharedHooks()
