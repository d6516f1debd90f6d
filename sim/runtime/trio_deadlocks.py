"""Find trio tasks that still wait for each other at the end of a run.

A task points to the owner of the lock that it waits for, or to the children of the nursery that it is leaving.  Only its owner can release
a trio lock, so only a cancellation can end such a cycle.  Tasks with a deadline are therefore left out.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

import trio
from trio.lowlevel import ParkingLot, Task

from .wait_cycles import Wait, find_cycle

__all__ = ["find_task_cycle"]

_ACQUIRE = trio.Lock.acquire.__code__
_LEAVE_NURSERY = trio.Nursery._nested_child_finished.__code__


def find_task_cycle(tasks: Sequence[Task]) -> list[Wait]:
    """Return a cycle of waits among the tasks of a host, or an empty list."""
    if not any(isinstance(task.custom_sleep_data, ParkingLot) for task in tasks):
        return []
    return find_cycle({task: list(_waits(task)) for task in tasks if task._cancel_status.effective_deadline() == inf})


def _waits(task: Task) -> Iterator[Wait]:
    frames = [frame for frame, _line in task.iter_await_frames()]
    for frame in frames:
        if frame.f_code is _ACQUIRE and isinstance(task.custom_sleep_data, ParkingLot):
            lock = frame.f_locals["self"]
            yield Wait(task, lock.statistics().owner, lock, frames)
        elif frame.f_code is _LEAVE_NURSERY:
            children = sorted(frame.f_locals["self"].child_tasks, key=lambda child: child._counter)
            yield from (Wait(task, child, None, frames) for child in children)
