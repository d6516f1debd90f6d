"""The clock that a host's runner reads in place of the system's."""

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
from .batches import Batch, TaskTrap, draw_unused_order, BY_AGE
from .runner import FewInstruments, HostGenerators, HostRunner, IdleTasks, NoIO, NoKI, ParkedWakeup
from .thread_cache import from_thread_run, from_thread_run_sync, host_threads
from .timers import DEADLINE_REASON, OrderedDeadlines, Timer, get_deadlines
from .waiters import PATCHES, ResumeValue, SleepTimer, TimeLimit, TrioWaiter
from .async_generators import generator_hooks
from .global_state import driving
from .teardown import close_tasks
from .stacks import list_task_stacks
from .engine import TrioAppEngine, TrioEngine

__all__ = ['HostClock', 'GeneratorHook']

GeneratorHook = Callable[[AsyncGenerator[object, object]], None]


class HasNow(Protocol):
    """An object with a virtual time in seconds."""

    now: float


class HasClock(Protocol):
    """A machine's clock, which is `ahead` seconds ahead of the world's time."""

    ahead: float


class HostClock(trio.abc.Clock):
    """A host's trio clock.  It reads virtual time and remembers the last deadline that trio asked about.

    It also stores the runner's async generator hooks until teardown, because it is the simulator's only object that a runner exposes.
    """

    __slots__ = ("__weakref__", "clock", "deadline", "hooks", "world")

    def __init__(self, world: HasNow, clock: HasClock) -> None:
        self.world = world
        self.clock = clock
        self.deadline = inf
        self.hooks: tuple[GeneratorHook | None, GeneratorHook | None] | None = None

    def start_clock(self) -> None:
        """Do nothing, because the world advances virtual time."""

    def current_time(self) -> float:
        """Return the time in seconds.  Its origin differs in each process."""
        return self.world.now + self.clock.ahead

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until `deadline`, and store the deadline itself for the engine."""
        self.deadline = deadline
        return deadline - (self.world.now + self.clock.ahead)  # this order of operations gives 0 only when the deadline is reached
