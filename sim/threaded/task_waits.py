"""Describe what the asyncio tasks of a host wait for.  A task can always be cancelled, so none of these waits is certain."""

import asyncio
import weakref
from collections.abc import Iterable, Mapping, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from ..base.frames import list_stack
from ..engines.patches import Patch
from ..engines.wait_cycles import calls_release
from ..engines.waits import FUTURE, FUTURES, JOIN, RUNNABLE, Goal, Wait, find_call, identify_frame
from .context import here
from .future_owners import FutureOwners, Owners, find_running_loop, is_in_callback

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["PATCHES", "describe_tasks", "is_main_task"]

_acquire = asyncio.Lock.acquire
_ASYNCIO_FUTURE = FUTURE._replace(kind="asyncio.Future")
_BLOCKS_LOOP = Goal("", "blocks its event loop in {blockers}")


async def _acquire_and_record(lock: Any) -> bool:
    await _acquire(lock)
    if here.thread is not None and (task := asyncio.current_task()) is not None:
        lock._killpoint_holder, lock._killpoint_scoped = weakref.ref(task), False
    return True


async def _enter_and_record(lock: Any) -> None:
    await lock.acquire()
    lock._killpoint_scoped = True


PATCHES = (Patch(asyncio.Lock, "acquire", _acquire_and_record), Patch(asyncio.Lock, "__aenter__", _enter_and_record))
"""`asyncio.Lock` does not know its holder."""


def describe_tasks(tasks: Iterable[Any], stacks: Mapping[SimThread, Sequence[FrameType]], owners: FutureOwners) -> list[Wait]:
    """Return the wait of each unfinished task.  `stacks` has the frames of all threads of the host."""
    waits = {task: _describe_task(task, owners) for task in tasks if not task.done()}
    for task in _list_timed(waits):
        waits[task].is_timed = True
    blocked = {find_running_loop(frames): thread for thread, frames in stacks.items() if is_in_callback(frames)}
    for task, wait in waits.items():
        thread = blocked.get(task.get_loop())
        if thread is None:
            continue
        # Not even a timeout can wake a task while its loop is blocked.
        wait.needs = [[thread]] if wait.is_timed else [[thread], *wait.needs]
        wait.is_timed = False
        if getattr(task.get_coro(), "cr_running", False):
            wait.goal, wait.blockers = _BLOCKS_LOOP, [thread]
    return list(waits.values())


def _list_frames(task: Any) -> list[FrameType]:
    if getattr(task.get_coro(), "cr_running", False):  # its frames are on the stack of its thread
        return []
    return list_stack(task.get_coro())


def _describe_task(task: Any, owners: FutureOwners) -> Wait:
    frames = _list_frames(task)
    wait = Wait(task, f"task {task.get_name()}", frames)
    future = task._fut_waiter
    if future is None or future.done():
        wait.goal = RUNNABLE
    elif frames and frames[-1].f_code is _acquire.__code__:
        _describe_lock(wait, frames[-1].f_locals["self"])
    elif (call := find_call(frames)) is not None:
        call.apply_to(wait)
    else:
        _describe_future(wait, future, owners)
    return wait


def _describe_lock(wait: Wait, lock: Any) -> None:
    wait.resource = lock
    if not lock.locked() or not hasattr(lock, "_killpoint_holder"):
        wait.goal = Goal("asyncio.Lock", "waits for {}")
        return
    holder = lock._killpoint_holder()
    if holder is None or holder.done():
        wait.goal = Goal("asyncio.Lock", "waits for {}, which a task did not release before it ended")
        return
    wait.goal, wait.blockers = Goal("asyncio.Lock", "waits for {}, held by {blockers}"), [holder]
    if lock._killpoint_scoped or (holder is not wait.waiter and calls_release(_list_frames(holder))):
        wait.needs = [[holder]]


def _describe_future(wait: Wait, future: Any, owners: FutureOwners) -> None:
    """Describe a wait for a future, or for the tasks of `gather`, `wait`, `wait_for` or a `TaskGroup`."""
    module, function = identify_frame(wait.frames[-1]) if wait.frames else ("", "")
    found: Owners
    if module == "asyncio.taskgroups":
        found = owners.find_all(wait.frames[-1].f_locals["self"]._tasks)
    elif (module, function) == ("asyncio.tasks", "_wait"):
        variables = wait.frames[-1].f_locals
        find = owners.find_all if variables["return_when"] == asyncio.ALL_COMPLETED else owners.find_any
        found = find(variables["fs"])
    else:
        found = owners.find(future)
    found.apply_to(wait)
    wait.is_certain = False
    if wait.blockers and all(hasattr(blocker, "get_coro") for blocker in wait.blockers):
        wait.goal, wait.note = JOIN, ""
    elif function == "_wait" or hasattr(future, "_children"):
        wait.goal = FUTURES
    else:
        wait.goal, wait.resource = _ASYNCIO_FUTURE, future


def _list_timed(waits: Mapping[Any, Wait]) -> list[Any]:
    """Return the tasks that a pending timer will cancel or wake, and the tasks that their cancellation reaches."""
    by_future = {id(task._fut_waiter): task for task in waits if task._fut_waiter is not None}
    cancelled: list[Any] = []
    woken: list[Any] = []
    for loop in dict.fromkeys(task.get_loop() for task in waits):
        for timer in getattr(loop, "_scheduled", ()):
            owner = getattr(timer._callback, "__self__", None)  # a task, a future, an `asyncio.Timeout`, or a cancel scope of anyio
            cancelled += [owner, getattr(owner, "_task", None), getattr(owner, "_host_task", None)]
            woken += [by_future[id(each)] for each in (owner, *(timer._args or ())) if id(each) in by_future]
    found = {task: None for task in cancelled if hasattr(task, "get_coro") and task in waits}
    reached = list(found)
    for task in reached:  # the list grows
        children = waits[task].blockers if waits[task].goal in (JOIN, FUTURES) else ()
        for child in children:
            if child in waits and child not in found:
                found[child] = None
                reached.append(child)
    return reached + woken


def is_main_task(task: Any) -> bool:
    """Return True for a task that `run_until_complete` waits for."""
    return any(getattr(callback, "__name__", "") == "_run_until_complete_cb" for callback, _context in task._callbacks or ())
