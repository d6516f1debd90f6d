"""Count the steps of a host's event loops, and let jobs wait for them.

A **step** is an iteration in which a task runs.  Without noise, jobs take no virtual time, so a whole chain of them ends at one instant.
Only a count of steps can then name a place in that chain.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from ..base.thread_observer import ThreadObserver

__all__ = ["LoopSteps"]


class LoopSteps:
    """The steps of one incarnation.  They are counted only while a job waits, or for an observer.  `polls` counts all iterations."""

    def __init__(self, observer: ThreadObserver | None) -> None:
        self._observer = observer
        self._remaining: dict[Callable[[], object], int] = {}
        self.polls = 0

    @property
    def is_counting(self) -> bool:
        """Whether the loop must call `begin`."""
        return self._observer is not None or bool(self._remaining)

    def begin(self, time: float, tasks: Collection[object]) -> None:
        """Note that an iteration is about to run the tasks with these numbers."""
        if not tasks:
            return
        for wake in self._remaining:
            self._remaining[wake] -= 1
        if self._observer is not None:
            self._observer.on_step(time, tasks)

    def release_jobs(self) -> bool:
        """End an iteration, and wake the jobs whose steps have ended.  Return True if there are any."""
        self.polls += 1
        due = [wake for wake, steps in self._remaining.items() if steps <= 0]
        for wake in due:
            del self._remaining[wake]
            wake()
        return bool(due)

    @contextmanager
    def waking_after(self, steps: int, wake: Callable[[], object]) -> Iterator[None]:
        """Call `wake` after this many steps, unless the block has ended."""
        self._remaining[wake] = steps
        try:
            yield
        finally:
            self._remaining.pop(wake, None)
