"""The deadlines of a runner: trio's cancel scopes and the simulator's own timers.

Both kinds share one heap.  A timer that replaces a cancel scope therefore fires at the same place in the order as the scope would have.
"""

from collections.abc import Callable
from functools import partial
from heapq import heapify, heappop, heappush, heapreplace
from itertools import count
from math import inf
from typing import Any, NoReturn

import outcome
import trio
from trio._core import _run
from trio._core._run import DEADLINE_HEAP_MIN_PRUNE_THRESHOLD, Deadlines, Runner, Task
from trio.lowlevel import Abort

from ..engines.deadlines import Deadline

__all__ = ["DEADLINE_REASON", "OrderedDeadlines", "Timer", "get_deadlines"]

DEADLINE_REASON = _run.CancelReason(source="deadline")
"""The reason that trio gives an expired scope."""


class Timer:
    """The base class of reusable timers.  See `OrderedDeadlines`.

    `deadline` is when the timer fires, `arrival` breaks ties, and `entry` is its current heap entry.  Only a run with timing noise sets
    `description`.
    """

    __slots__ = ("arrival", "deadline", "description", "entry")

    def __init__(self) -> None:
        self.deadline = inf
        self.arrival = 0
        self.description: Deadline | None = None
        self.entry: tuple[float, int, Timer] | None = None

    def silence(self) -> None:
        """Cancel the timer."""
        self.deadline = inf

    def ring(self) -> None:
        """Handle the expiry of the timer."""
        raise NotImplementedError


class OrderedDeadlines(Deadlines):
    """trio's deadline heap, with ties broken by insertion order instead of by address.  It holds timers as well as cancel scopes.

    A timer's heap entry is updated lazily, when it reaches the top.  Most operations finish long before their timeout and never touch the
    heap.
    """

    __slots__ = ("_arrival",)

    def __init__(self) -> None:
        super().__init__()
        self._arrival = count()

    def add(self, deadline: float, cancel_scope: trio.CancelScope) -> None:
        """Add the deadline of a cancel scope."""
        heappush(self._heap, (deadline, next(self._arrival), cancel_scope))
        self._active += 1

    def set(self, timer: Timer, deadline: float) -> None:
        """Set a timer's deadline, replacing its previous one."""
        timer.deadline, timer.arrival = deadline, next(self._arrival)
        entry = timer.entry
        if entry is None or deadline < entry[0]:
            self._active += entry is None
            timer.entry = entry = deadline, timer.arrival, timer
            heappush(self._heap, entry)  # type: ignore[misc]  # trio has only scopes there

    def slow_job(self, call: Callable[[], object]) -> Callable[[], object]:
        """Return the function that a worker thread runs for `call`.  Timing noise overrides this."""
        return call

    def list_pending(self) -> list[float]:
        """Return the deadlines that are set, without changing the heap."""
        heap: list[tuple[float, int, Any]] = self._heap
        deadlines = (what.deadline if isinstance(what, Timer) else what._registered_deadline for _, _, what in heap)
        return [deadline for deadline in deadlines if deadline < inf]

    def next_deadline(self) -> float:
        """Return the earliest deadline, dropping stale entries."""
        heap: list[tuple[float, int, Any]] = self._heap
        while heap:
            entry = heap[0]
            deadline, arrival, what = entry
            if not isinstance(what, Timer):
                if deadline == what._registered_deadline:
                    return deadline
                heappop(heap)
            elif entry is not what.entry:
                heappop(heap)
            elif what.deadline == inf:
                heappop(heap)
                what.entry = None
                self._active -= 1
            elif arrival != what.arrival:
                what.entry = what.deadline, what.arrival, what
                heapreplace(heap, what.entry)
            else:
                return deadline
        return inf

    def expire(self, now: float) -> bool:
        """Cancel the scopes and fire the timers that are due.  Return True if there were any."""
        expired = False
        # The top entry may be stale, but it is a lower bound, so the cheap test usually suffices.
        while self._heap and self._heap[0][0] <= now and self.next_deadline() <= now:
            expired = True
            what: Any = heappop(self._heap)[2]
            if isinstance(what, Timer):
                what.deadline, what.entry = inf, None
                self._active -= 1
                what.ring()
            else:
                self._cancel_scope(what)
        if len(self._heap) > self._active * 2 + DEADLINE_HEAP_MIN_PRUNE_THRESHOLD:
            self._prune()
        return expired

    def _cancel_scope(self, scope: trio.CancelScope) -> None:
        """Cancel an open scope whose deadline has passed, as `CancelScope._cancel` does."""
        if scope._cancel_reason is None:
            scope._cancel_reason = DEADLINE_REASON
        scope._cancel_called = True
        self.remove(scope._registered_deadline, scope)
        scope._registered_deadline = inf
        status = scope._cancel_status
        assert status is not None
        if status.effectively_cancelled or status._children or scope._cancel_reason is not DEADLINE_REASON:
            status.recalculate()
            return
        status.effectively_cancelled = True
        for task in status._tasks:
            _abort_at_deadline(task)

    def _prune(self) -> None:
        """Drop all stale entries.  trio's version would drop the timers too."""
        kept: dict[int, tuple[float, int, Any]] = {}
        for entry in self._heap:
            deadline, _, what = entry
            if entry is what.entry if isinstance(what, Timer) else deadline == what._registered_deadline:
                kept.setdefault(id(what), entry)
        self._heap = [*kept.values()]
        heapify(self._heap)


def _abort_at_deadline(task: Task) -> None:
    """Cancel the wait of a task, if it waits.  Unlike trio, create the exception without raising and catching it."""
    if task._abort_func is None:
        return
    answer = task._abort_func(_raise_at_deadline)
    if type(answer) is not Abort:
        raise trio.TrioInternalError("abort function must return Abort enum")
    task._abort_func = None
    if answer is Abort.SUCCEEDED:
        task._runner.reschedule(task, outcome.Error(_create_cancelled(source="deadline")))


def _raise_at_deadline() -> NoReturn:
    raise _create_cancelled(source="deadline")


_create_cancelled: Callable[..., trio.Cancelled] = partial(type.__call__, trio.Cancelled)  # its metaclass forbids calling it


def get_deadlines(runner: Runner) -> OrderedDeadlines:
    """Return the deadlines of a host's runner."""
    assert isinstance(runner.deadlines, OrderedDeadlines)
    return runner.deadlines
