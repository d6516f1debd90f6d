"""Find cycles of threads or asyncio tasks that wait for each other, and report them as a crash of the kind `Deadlock`.

A waiter points to the holder of its lock, or to the thread or task that it joins.  Waits with a timeout are left out.

A cycle is certain if only the holders can release its locks.  That is so for an `RLock`, and for a `Lock` that a `with` statement holds.
Such a cycle of threads is reported when it closes.  A `Lock` taken with `acquire()` may be a signal that a third thread releases, as inside
`Condition`, and a task may be cancelled.  Those cycles are reported only if they still exist at the end of the run, and only if the holder
uses the lock as a mutex: a function on its stack calls `release`.

Cost: the length of the chain of holders for each blocking wait, and a look at all threads and tasks at the end of a run.
"""

from __future__ import annotations

import asyncio
import sys
import weakref
from collections.abc import Callable, Iterator, Sequence
from math import inf
from types import FrameType
from typing import TYPE_CHECKING, Any

from ..base.frames import await_chain
from ..runtime.wait_cycles import Wait, calls_release, find_cycle, is_plain_lock, report_cycle
from ..runtime.watchdog import watchdog
from .context import here

if TYPE_CHECKING:
    from .engine import ThreadEngine
    from .thread import SimThread

__all__ = ["ASYNCIO_LOCK_METHODS", "check_at_end", "check_new_wait"]

_acquire = asyncio.Lock.acquire


def check_new_wait(thread: SimThread) -> None:
    """Report a deadlock if the calling thread, which is about to wait without a timeout, closes a certain cycle."""
    cycle, blocker = [thread], _certain_blocker(thread)
    while blocker is not None and blocker not in cycle and blocker.parked and blocker.deadline == inf:
        cycle.append(blocker)
        blocker = _certain_blocker(blocker)
    if blocker is thread and not thread.engine.poisoned:
        own: list[FrameType] = [sys._getframe(1)]  # not this frame, which would then refer to itself
        while own[-1].f_back is not None:
            own.append(own[-1].f_back)
        waits = [_thread_wait(each, own[::-1] if each is thread else each.frames()) for each in cycle]
        _report(thread.engine, [wait for wait in waits if wait is not None])


def check_at_end(engine: ThreadEngine) -> None:
    """Report a cycle of threads or tasks that has outlasted the run."""
    threads = {thread: list(_lasting_thread_waits(thread)) for thread in engine.threads if thread.parked and thread.deadline == inf}
    tasks = {task: list(_task_waits(task)) for task in list(engine.asyncio_tasks.values()) if not task.done()}
    if find_cycle(tasks):
        for task in _tasks_with_timeouts(list(tasks)):
            tasks.pop(task, None)
    cycle = find_cycle(threads) or find_cycle(tasks)
    if cycle:
        _report(engine, cycle)


# -- threads ----------------------------------------------------------------------------------------


def _blocker(thread: SimThread) -> SimThread | None:
    """Return the thread that `thread` joins, or the holder of the lock that it waits for."""
    resource = thread.waiting_for
    if isinstance(resource, type(thread)):
        return resource
    hold = thread.engine.held.get(resource)
    return hold.owner if hold is not None and thread in (hold.waiters or ()) else None


def _certain_blocker(thread: SimThread) -> SimThread | None:
    blocker = _blocker(thread)
    if blocker is not None and is_plain_lock(thread.waiting_for):
        # In `with lock: lock.acquire()` a thread can wait for another one's release.  A second `with` cannot be meant that way.
        scoped = thread.engine.held[thread.waiting_for].scoped
        return blocker if scoped and (blocker is not thread or thread.entering) else None
    return blocker


def _thread_wait(thread: SimThread, frames: Sequence[FrameType]) -> Wait | None:
    blocker = _blocker(thread)
    return None if blocker is None else Wait(thread, blocker, None if blocker is thread.waiting_for else thread.waiting_for, frames)


def _lasting_thread_waits(thread: SimThread) -> Iterator[Wait]:
    wait = _thread_wait(thread, thread.frames())
    if wait is None:
        return
    if not is_plain_lock(wait.lock) or thread.engine.held[wait.lock].scoped:
        yield wait
    elif wait.blocker is not thread:
        if calls_release(wait.blocker.frames()) or _nothing_can_run(thread.engine):
            yield wait
    elif not any(frame.f_code.co_qualname == "Condition.wait" for frame in wait.frames) and _nothing_can_run(thread.engine):
        yield wait


def _nothing_can_run(engine: ThreadEngine) -> bool:
    """Return True if all threads wait for ever for locks, queues or each other, and no signal handler can release a lock."""
    signals = engine.machine.signals
    handled = signals is not None and any(hasattr(each, "__code__") for each in signals.handlers.values())
    return not handled and all(each.parked and each.deadline == inf and each.waiting_for is not None for each in engine.threads)


# -- asyncio ----------------------------------------------------------------------------------------


async def _acquire_and_record(lock: Any) -> bool:
    await _acquire(lock)
    if here.thread is not None and (task := asyncio.current_task()) is not None:
        lock._killpoint_holder, lock._killpoint_scoped = weakref.ref(task), False
    return True


async def _enter_and_record(lock: Any) -> None:
    await lock.acquire()
    lock._killpoint_scoped = True


ASYNCIO_LOCK_METHODS: dict[str, Callable[..., Any]] = {"acquire": _acquire_and_record, "__aenter__": _enter_and_record}
"""Replacements for methods of `asyncio.Lock`, which does not know its holder."""


def _task_frames(task: asyncio.Task[Any]) -> list[FrameType]:
    return [frame for each in await_chain(task.get_coro()) if (frame := getattr(each, "cr_frame", None)) is not None]


def _awaited_tasks(task: Any) -> list[Any]:
    """Return the unfinished tasks that a task awaits directly, through `gather`, or at the end of a `TaskGroup`."""
    future = task._fut_waiter
    awaited = list(getattr(future, "_children", [future]))
    frames = _task_frames(task)
    if frames and frames[-1].f_code.co_qualname.startswith("TaskGroup."):
        awaited += frames[-1].f_locals["self"]._tasks
    return [each for each in awaited if hasattr(each, "get_coro") and not each.done()]


def _task_waits(task: Any) -> Iterator[Wait]:
    if task._fut_waiter is None or task._fut_waiter.done():
        return
    frames = _task_frames(task)
    if not frames or frames[-1].f_code is not _acquire.__code__:
        yield from (Wait(task, other, None, frames) for other in _awaited_tasks(task))
        return
    lock = frames[-1].f_locals["self"]
    holder = lock._killpoint_holder() if lock.locked() and hasattr(lock, "_killpoint_holder") else None
    if holder is not None and (lock._killpoint_scoped or (holder is not task and calls_release(_task_frames(holder)))):
        yield Wait(task, holder, lock, frames)


def _tasks_with_timeouts(tasks: Sequence[Any]) -> list[Any]:
    """Return the tasks that a pending timer will cancel or wake, and the tasks that those await."""
    found: list[Any] = []
    for loop in dict.fromkeys(task.get_loop() for task in tasks):
        for timer in getattr(loop, "_scheduled", ()):
            owner = getattr(timer._callback, "__self__", None)  # a task, an `asyncio.Timeout`, or a cancel scope of anyio
            found += [owner, getattr(owner, "_task", None), getattr(owner, "_host_task", None)]
            for task in tasks:  # on Python 3.11, `wait_for` runs its argument in a task of its own
                if timer._args and timer._args[0] is task._fut_waiter:
                    found += [frame.f_locals["fut"] for frame in _task_frames(task) if frame.f_code is asyncio.wait_for.__code__]
    found = [each for each in found if hasattr(each, "get_coro")]
    for task in found:
        found += [each for each in _awaited_tasks(task) if each not in found]
    return found


def _report(engine: ThreadEngine, cycle: Sequence[Wait]) -> None:
    # The watchdog's exception can arrive between taking a lock and entering its `with` block.  That lock is never released.
    if not engine.deadlocked and not watchdog.has_interrupted(engine.world):
        engine.deadlocked = True
        report_cycle(engine.machine, cycle)
