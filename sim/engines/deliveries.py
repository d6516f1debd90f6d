"""Follow the cancellation that a program's own asyncio timer causes, in order to distinguish it from later cancellations.

asyncio does not link a `CancelledError` to its cause.  But it passes a request to cancel at once to the tasks that the task awaits.
It creates the error outside any coroutine, and raises it at each `await` where those tasks were waiting.  It does so in the next iteration,
unless a task has to keep the request for its next step, or `gather` creates the error when its last child has ended.
An `await` of an already cancelled task gives another error or another place.

All references are weak, because strong ones would change when the program's objects are finalized.
"""

from asyncio import CancelledError, current_task, tasks
from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Iterator
from itertools import takewhile
from traceback import walk_tb
from types import CodeType
from typing import Any
from weakref import ref

from .deadlines import Deadline

__all__ = ["Delivery"]

_GATHERING = vars(tasks)["_GatheringFuture"]


class Delivery:
    """The effect of one timer on the task that it may cancel.

    Attributes:
        task: A weak reference to the task.  The deliveries of one task share this object, so it identifies the task even after its end.
        is_followed: Whether the timer is due or has fired, and the task has not run since.
        is_averted: Whether the timer was due, but the program cancelled it before its callback ran.
        is_overtaken: Whether other code has cancelled the task again before the timer's guard ended, as an outer guard around a hang does.
    """

    def __init__(self, timeout: Deadline, task: Any) -> None:
        self.timeout, self.task = timeout, ref(task)
        self.is_followed = self.is_averted = self.is_overtaken = False
        self._earlier_requests = 0
        self._requests: int | None = None  # the task's `cancelling()` after the timer has fired
        self._is_creating = self._is_resuming = self._is_withdrawn = False
        self._deferring: dict[int, ref[Any]] = {}  # the tasks that keep the request for their next step, by address
        self._gathers: list[ref[Any]] = []  # that have not ended yet
        self._lines: dict[tuple[int, CodeType], int] = {}  # at which the tasks wait, by the address and the code of each frame
        self._created: list[ref[BaseException]] = []
        self._ending: ref[CancelledError] | None = None  # the cancellation with which the timer's guard has ended

    def note_due(self) -> None:
        """Record that the timer is due in the iteration that begins."""
        task = self.task()
        if task is not None:
            self.is_followed = True
            self._earlier_requests = _count_requests(task)

    def begin_iteration(self, loop: object) -> None:
        """Look at the task before a later iteration of a loop."""
        task = self.task()
        if task is not None and task.get_loop() is not loop:
            return
        self._is_creating = False
        if task is None or self._is_resuming or self.is_averted:
            self.is_followed = False
            return
        if self._requests is None:
            self._note_fired(task)
        elif task.cancelling() > self._requests:
            self.is_overtaken = True
        self._look_at_gathers()
        waiter = task._fut_waiter
        self._is_resuming = waiter is None or waiter.done()
        if (chosen := _find_cancellation(waiter)) is not None:  # the errors of the other children do not interrupt the task
            self._created = [each for each in self._created if each() is chosen]
            self._is_creating = False

    def _note_fired(self, task: Any) -> None:
        self._requests = task.cancelling()
        if _count_requests(task) <= self._earlier_requests:  # the callback has not cancelled it
            self.is_followed = False
            return
        self._is_creating = True
        for future in _list_awaited(task):
            if isinstance(future, _GATHERING):
                self._gathers.append(ref(future))
            elif hasattr(future, "_fut_waiter"):
                self._lines.update(_list_awaits(future.get_coro()))
                if future._must_cancel:
                    self._deferring[id(future)] = ref(future)

    def _look_at_gathers(self) -> None:
        """Record the cancellations that `gather` has created itself.  Those of its children have a traceback."""
        pending = []
        for reference in self._gathers:
            future = reference()
            if future is not None and not future.done():
                pending.append(reference)
            elif (error := _find_cancellation(future)) is not None and error.__traceback__ is None:
                self._created.append(ref(error))
        self._gathers = pending

    def note_created(self, cancellation: BaseException, loop: Any) -> None:
        """Record a new cancellation, if asyncio creates it for the timer's request."""
        task = self.task()
        if task is None or task.get_loop() is not loop:
            return
        running = current_task(loop)
        if running is not None and getattr(running.get_coro(), "cr_running", True):
            return
        deferring = self._deferring.pop(id(running), None)
        if self._is_creating or (deferring is not None and deferring() is running):
            self._created.append(ref(cancellation))

    def note_withdrawn(self, handle: Any, error: BaseException | None) -> None:
        """Record that the program cancels the timer while it handles `error`.  If the task itself does so, its guard ends."""
        task = self.task()
        if task is None or self._is_withdrawn:
            return
        if self._requests is None:
            if self.is_followed and any(each is handle for each in handle._loop._ready):
                self.is_averted = True
            return
        is_own_task = current_task(task.get_loop()) is task
        if not is_own_task:
            return
        self._is_withdrawn = True
        if task.cancelling() > self._requests:
            self.is_overtaken = True
        self._ending = next((ref(each) for each in _list_contexts(error) if isinstance(each, CancelledError)), None)

    def has_caused(self, cancellation: BaseException) -> bool:
        """Return True if a cancellation is the one with which the timer has interrupted the task."""
        if not any(each() is cancellation for each in self._created):
            return False
        places = {((id(frame), frame.f_code), line) for frame, line in walk_tb(cancellation.__traceback__)}
        waiting = [frame for frame, _ in places if frame in self._lines]
        return bool(waiting) and all((frame, self._lines[frame]) in places for frame in waiting)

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


def _find_cancellation(future: object) -> CancelledError | None:
    """Return the cancellation that a future has as its exception.  `gather` ends in this way."""
    error = getattr(future, "_exception", None)
    return error if isinstance(error, CancelledError) else None


def _list_awaited(task: Any) -> Iterator[Any]:
    """Yield a task and the unfinished futures that it awaits, also through other tasks and through `gather`."""
    pending, seen = [task], set()
    while pending:
        future = pending.pop()
        if future is None or id(future) in seen or future.done():
            continue
        seen.add(id(future))
        yield future
        pending.append(getattr(future, "_fut_waiter", None))
        if isinstance(future, _GATHERING):
            pending += future._children


def _list_awaits(coroutine: object) -> Iterator[tuple[tuple[int, CodeType], int]]:
    """Yield the address and the code of each frame of a suspended coroutine, and its line."""
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield (id(frame), frame.f_code), frame.f_lineno
        coroutine = getattr(coroutine, "cr_await", None)


def _list_contexts(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an error, the error during whose handling it was raised, and so on."""
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__context__
