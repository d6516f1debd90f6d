"""Find cycles of threads or asyncio tasks that wait for each other, and report them as a crash of the kind `Deadlock`.

A waiter needs the holder of its lock, the thread or task that it joins, or the worker that would complete its future.  Waits with a timeout
are left out.  So are waits for conditions, events, semaphores and queues, which any code may end: an idle worker waits like that.

A cycle of threads through joins and through locks that only their holders can release is reported when it closes.  Other cycles are
reported if they still exist at the end of the run.

Cost: the length of the chain of holders for each blocking wait, and a look at all threads and tasks at the end of a run.
"""

import sys
from collections.abc import Sequence
from math import inf
from types import FrameType
from typing import TYPE_CHECKING

from ..base.frames import walk_frames
from ..engines.wait_cycles import find_deadlocked, is_plain_lock, report_cycle
from ..engines.waits import Wait, has_signal_handlers
from ..engines.watchdog import watchdog
from .context import here
from .future_owners import FutureOwners
from .task_waits import describe_tasks
from .thread_waits import describe_thread

if TYPE_CHECKING:
    from .engine import ThreadEngine
    from .thread import SimThread

__all__ = ["check_at_end", "check_new_wait", "list_waits"]


def check_new_wait(thread: SimThread) -> None:
    """Report a deadlock if the calling thread, which is about to wait without a timeout, closes a certain cycle."""
    cycle, blocker = [thread], _find_certain_blocker(thread)
    while blocker is not None and blocker not in cycle and blocker.parked and blocker.deadline == inf:
        cycle.append(blocker)
        blocker = _find_certain_blocker(blocker)
    if blocker is thread and not thread.engine.poisoned:
        thread.deadline = inf  # the previous wait has left its deadline here
        waits = {wait.waiter: wait for wait in list_waits(thread.engine)}
        _report(thread.engine, [waits[each] for each in cycle])


def check_at_end(engine: ThreadEngine) -> None:
    """Report a cycle of threads or tasks that has outlasted the run."""
    is_lone_loop = len(engine.threads) == 1 and engine.main.waiting_for is None
    if is_lone_loop and len(engine.asyncio_tasks) == 0:
        return
    deadlocked = find_deadlocked(list_waits(engine))
    if deadlocked:
        _report(engine, deadlocked)


def list_waits(engine: ThreadEngine) -> list[Wait]:
    """Return the waits of the threads, and then those of the asyncio tasks."""
    stacks = {thread: _list_frames(thread) for thread in engine.threads}
    owners = FutureOwners(stacks)
    waits = [describe_thread(thread, stacks, owners) for thread in stacks]
    if has_signal_handlers(engine.machine):
        for wait in waits:
            wait.is_certain = wait.is_certain and wait.waiter is not engine.main
    return waits + describe_tasks(list(engine.asyncio_tasks.values()), stacks, owners)


def _list_frames(thread: SimThread) -> list[FrameType]:
    if thread is not here.thread:
        return thread.frames()
    # Begin above the frames that keep the result, which would otherwise refer to themselves.
    frames = list(walk_frames(sys._getframe(1)))[::-1]
    waiting = [place for place, frame in enumerate(frames) if frame.f_code is check_new_wait.__code__]
    return frames[: waiting[0]] if waiting else frames


def _find_certain_blocker(thread: SimThread) -> SimThread | None:
    """Return the thread that `thread` joins, or the holder of the lock that it waits for if no other thread can release it."""
    resource = thread.waiting_for
    if isinstance(resource, type(thread)):
        return resource
    hold = thread.engine.held.get(resource)
    if hold is None or thread not in (hold.waiters or ()):
        return None
    if not is_plain_lock(resource):
        return hold.owner
    # In `with lock: lock.acquire()` a thread can wait for another one's release.  A second `with` cannot be meant that way.
    if hold.scoped and (hold.owner is not thread or thread.entering):
        return hold.owner
    return None


def _report(engine: ThreadEngine, deadlocked: Sequence[Wait]) -> None:
    # The watchdog's exception can arrive between taking a lock and entering its `with` block.  That lock is never released.
    if not engine.deadlocked and not watchdog.has_interrupted(engine.world):
        engine.deadlocked = True
        report_cycle(engine.machine, deadlocked)
