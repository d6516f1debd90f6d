"""Follow the cancellation that a program's own asyncio timer causes, in order to distinguish it from later cancellations.

asyncio does not link a `CancelledError` to its cause.  But it creates that error after the timer has fired and before the task runs again,
and raises it at the `await` where the task was waiting.  An `await` of an already cancelled task gives another error or another place.

All references are weak, because strong ones would change when the program's objects are finalized.
"""

from __future__ import annotations

from asyncio import CancelledError
from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Iterator
from itertools import takewhile
from traceback import walk_tb
from typing import Any
from weakref import ref

from .deadlines import Deadline

__all__ = ["Delivery"]


class Delivery:
    """The effect of one expired timer on a task.  Create it just before the iteration in which the timer fires."""

    def __init__(self, timeout: Deadline, task: Any) -> None:
        self.timeout = timeout
        self._task = ref(task)
        self._earlier_requests = _count_requests(task)
        self._has_fired = self._is_resuming = self._is_over = self._is_withdrawn = False
        self._waiter: ref[Any] | None = None
        self._lines: dict[int, int] = {}  # at which the task waits, by the address of each frame
        self._created: list[ref[BaseException]] = []
        self._ending: ref[CancelledError] | None = None  # the cancellation with which the timer's guard has ended

    def begin_iteration(self, loop: object) -> None:
        """Look at the task before an iteration of a loop."""
        task = self._task()
        if self._is_over or task is None or task.get_loop() is not loop:
            return
        waiter = task._fut_waiter
        if not self._has_fired:
            self._has_fired = True
            self._is_over = _count_requests(task) <= self._earlier_requests
            self._waiter = None if waiter is None else ref(waiter)
            self._lines = dict(_list_awaits(task.get_coro()))
        if self._is_resuming:
            self._is_over = True
        self._is_resuming = waiter is None or waiter.done()

    def note_created(self, cancellation: BaseException) -> None:
        """Record a new cancellation, if the task has not run since the timer fired."""
        task = self._task()
        if not self._has_fired or self._is_over or task is None or task.done() or task.get_coro().cr_running:
            return
        if task._fut_waiter is None or (self._waiter is not None and task._fut_waiter is self._waiter()):
            self._created.append(ref(cancellation))

    def note_withdrawn(self, error: BaseException | None) -> None:
        """Record that the program cancels the timer while it handles `error`, as a guard does when it ends."""
        if self._is_withdrawn:
            return
        self._is_withdrawn = True
        self._ending = next((ref(each) for each in _list_contexts(error) if isinstance(each, CancelledError)), None)

    def has_caused(self, cancellation: BaseException) -> bool:
        """Return True if a cancellation is the one with which the timer has interrupted the task."""
        if not any(each() is cancellation for each in self._created):
            return False
        places = {(id(frame), line) for frame, line in walk_tb(cancellation.__traceback__) if id(frame) in self._lines}
        return bool(places) and all((frame, self._lines[frame]) in places for frame, _ in places)

    def has_ended_before(self, cancellation: BaseException) -> bool:
        """Return True if the timer's guard has ended with another cancellation, and this one did not come from the cleanup after that."""
        if self._ending is None:
            return False
        unanswered = takewhile(lambda each: isinstance(each, CancelledError), _list_contexts(cancellation))
        return not any(each is self._ending() for each in unanswered)


def _count_requests(task: Any) -> int:
    """Count the requests to cancel a task or the future that it awaits.  A timer's callback may cancel either."""
    waiter = task._fut_waiter
    count: int = task.cancelling()
    if waiter is None:
        return count
    return count + int(waiter.cancelled()) + int(getattr(waiter, "cancelling", lambda: 0)())


def _list_awaits(coroutine: object) -> Iterator[tuple[int, int]]:
    """Yield the address and the line of each frame of a suspended coroutine."""
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield id(frame), frame.f_lineno
        coroutine = getattr(coroutine, "cr_await", None)


def _list_contexts(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an error, the error during whose handling it was raised, and so on."""
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__context__
