"""Decide the order of a host's runnable tasks.

trio has no hook for that order, but it asks its random generator to shuffle each batch.  `TaskTrap` takes the generator's place, and so
gets the very list from which trio pops tasks.  Emptying that list stops a host in the middle of its slice.
"""

from _thread import get_ident
from collections.abc import Callable
from operator import attrgetter
from random import Random

from trio._core import _run
from trio._core._run import Task

__all__ = ["BY_AGE", "Batch", "TaskTrap", "draw_unused_order"]

Batch = list[Task]

BY_AGE = attrgetter("_counter")
"""The sort key that puts the oldest task first."""


class TaskTrap:
    """A replacement for trio's random generator, which intercepts each batch of runnable tasks.

    `batch` is the live list from whose end trio pops tasks.  `order` arranges batches with more than one task.  The generator is
    process-wide, so calls from threads other than `thread` are passed to the original one, `usual`.
    """

    __slots__ = ("batch", "order", "thread", "usual")

    def __init__(self, order: Callable[[Batch], None]) -> None:
        self.batch: Batch = []
        self.order = order
        self.thread = 0
        self.usual: Random = _run._r

    def random(self) -> float:
        """Delegate to the original generator, for trio running in another thread."""
        return self.usual.random()

    def uniform(self, low: float, high: float) -> float:
        """Delegate to the original generator, for the clock of a trio run in another thread."""
        return self.usual.uniform(low, high)

    def shuffle(self, batch: Batch) -> None:
        """Order a batch of runnable tasks, which trio passes sorted by age."""
        if get_ident() != self.thread:
            self.usual.shuffle(batch)
            return
        self.batch = batch
        if len(batch) > 1:
            batch.reverse()
            self.order(batch)


def draw_unused_order(tasks: int) -> None:
    """Draw the task order that trio would have drawn without a postponed task, so that noise and digests stay the same."""
    trap = _run._r
    if isinstance(trap, TaskTrap):
        trap.order([None] * tasks)  # only the length matters
