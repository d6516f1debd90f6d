"""List what trio's tasks wait for, and find those that still wait for each other at the end of a run.

A task needs the owner of the lock that it waits for, or the children of the nursery that it is leaving.  Only its owner can release a trio
lock, so only a cancellation can end such a cycle.  Tasks with a deadline are therefore not part of one.
"""

from collections.abc import Iterable, Sequence
from math import inf
from types import FrameType

import trio
from trio.lowlevel import ParkingLot, Task

from ..base.frames import is_program, list_stack
from ..engines.host_threads import frames_awaited_by
from ..engines.wait_cycles import find_deadlocked
from ..engines.waits import JOIN, RUNNABLE, Goal, Wait, find_call, identify_frame
from .channels import resolve_channel

__all__ = ["find_task_cycle", "list_task_waits"]

_ACQUIRE = trio.Lock.acquire.__code__
_LEAVE_NURSERY = trio.Nursery._nested_child_finished.__code__
_START = Goal("", "waits for {blockers} to call `task_status.started()`")


def find_task_cycle(tasks: Sequence[Task]) -> list[Wait]:
    """Return the waits of the tasks of a host that a cycle blocks, or an empty list."""
    if not any(isinstance(task.custom_sleep_data, ParkingLot) for task in tasks):
        return []
    return find_deadlocked(list_task_waits(tasks))


def list_task_waits(tasks: Sequence[Task]) -> list[Wait]:
    """Return the wait of each suspended task, and of each blocked call of `trio.to_thread`."""
    return [_describe_task(task) for task in tasks if not getattr(task.coro, "cr_running", False)]


def _describe_task(task: Task) -> Wait:
    frames = list_stack(task.coro)
    in_thread = [inner for frame in frames for inner in frames_awaited_by(frame)]
    wait = Wait(task, _name_task(task, in_thread or frames, in_thread=bool(in_thread)), in_thread or frames, resolve=resolve_channel)
    wait.is_timed = task._cancel_status.effective_deadline() < inf
    if task._next_send_fn is not None:
        wait.goal = RUNNABLE
        return wait
    for frame in frames:
        if frame.f_code is _ACQUIRE and isinstance(task.custom_sleep_data, ParkingLot):
            lock = wait.resource = frame.f_locals["self"]
            kind = "trio.StrictFIFOLock" if isinstance(lock, trio.StrictFIFOLock) else "trio.Lock"
            wait.wait_for_all(Goal(kind, "waits for {}, held by {blockers}"), [lock.statistics().owner])
            return wait
        if frame.f_code is _LEAVE_NURSERY:
            is_starting = any(identify_frame(each) == ("trio", "Nursery.start") for each in frames)
            wait.wait_for_all(_START if is_starting else JOIN, _sort_by_age(frame.f_locals["self"].child_tasks))
            return wait
    call = find_call(wait.frames)
    if call is not None:
        call.apply_to(wait)
    if isinstance(wait.resource, trio.CapacityLimiter):
        wait.blockers = _sort_by_age(borrower for borrower in wait.resource.statistics().borrowers if isinstance(borrower, Task))
        wait.note = ", held by {blockers}" if wait.blockers else ""
    return wait


def _sort_by_age(tasks: Iterable[Task]) -> list[Task]:
    return sorted(tasks, key=lambda task: task._counter)


def _name_task(task: Task, frames: Sequence[FrameType], *, in_thread: bool) -> str:
    own = (frame.f_code.co_qualname for frame in frames if is_program(frame.f_code.co_filename))
    if in_thread:
        return f"thread {next(own, 'of trio.to_thread')}"
    # trio names a task that the simulator starts after the simulator's function.  The repr of a nested `partial` has an address.
    if task.name.startswith(("killpoint.sim.", "<", "functools.partial(")):
        return f"task {next(own, task.name.partition('(')[0])}"
    return f"task {task.name}"
