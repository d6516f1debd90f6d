"""Tasks that wait for sockets.  As in trio, a socket has at most one reader and one writer.  Any number of pollers can watch it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

import trio
from outcome import Error
from trio.lowlevel import Abort, Task, current_task, wait_task_rescheduled

from ..runtime.trio_parts import Parking, ResumeValue

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["SocketWaiters", "wait_until_ready"]

_WOKEN = ResumeValue(None)


class _Watch:
    """A task that waits for an event on any of several sockets.  `task` becomes None when it is woken."""

    __slots__ = ("task",)

    def __init__(self) -> None:
        self.task: Task | None = current_task()

    def abort(self, _: object) -> Abort:
        """Stop waiting because the task was cancelled."""
        self.task = None
        return Abort.SUCCEEDED


async def wait_until_ready(ready: Callable[[], bool], several: Iterable[SocketWaiters], seconds: float | None) -> None:
    """Wait until `ready()` is true, for at most `seconds`.  It is rechecked after each event on one of `several`."""
    waitings = list(several)
    with trio.move_on_after(inf if seconds is None else seconds):
        while not ready():
            watch = _Watch()
            for waiting in waitings:
                waiting.watches.append(watch)
            try:
                await wait_task_rescheduled(watch.abort)
            finally:
                for waiting in waitings:
                    waiting.watches.remove(watch)


class SocketWaiters:
    """The tasks that wait for one socket."""

    __slots__ = ("_machine", "_parked", "_tasks", "watches")

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._tasks: dict[str, Task] = {}
        self._parked = {direction: Parking(partial(self._leave, direction)) for direction in ("read", "write")}
        self.watches: list[Any] = []

    def _leave(self, direction: str, _: object) -> Abort:
        """Remove a cancelled waiter."""
        del self._tasks[direction]
        return Abort.SUCCEEDED

    def wait(self, direction: str) -> Awaitable[object]:
        """Wait to be woken for `direction`, which is "read" or "write".

        Raises:
            trio.BusyResourceError: Another task already waits for that direction.
            trio.ClosedResourceError: The socket was closed during the wait.
        """
        tasks = self._tasks
        if direction in tasks:
            raise trio.BusyResourceError(f"another task is already waiting to {direction} this socket")
        tasks[direction] = current_task()
        return self._parked[direction]

    def wake(self, *, readers: bool, writers: bool, run: bool = True) -> None:
        """Wake the pollers and the selected waiters.  With `run`, run their host unless it is already running."""
        tasks, machine = self._tasks, self._machine
        engine = machine.engine
        if engine is None or not (tasks or self.watches):
            return
        woken = False
        if self.watches:
            for watch in self.watches:
                if watch.task is not None:
                    engine.reschedule(watch.task, _WOKEN)
                    watch.task, woken = None, True
        if readers and "read" in tasks:
            engine.reschedule(tasks.pop("read"), _WOKEN)
            woken = True
        if writers and "write" in tasks:
            engine.reschedule(tasks.pop("write"), _WOKEN)
            woken = True
        if woken and run and machine.world.running is not machine:
            machine.world.run(machine)

    def interrupt(self) -> None:
        """Raise ClosedResourceError in the waiting reader and writer."""
        engine = self._machine.engine
        tasks = list(self._tasks.values())
        self._tasks.clear()
        for task in tasks:
            assert engine is not None
            engine.reschedule(task, Error(trio.ClosedResourceError("another task closed this socket")))
