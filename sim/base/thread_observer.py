"""Let a tool see the lines that simulated threads execute, and their preemptions.  An observer does not change the run."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from .decisions import CollectionNoise, DelayNoise, PreemptNoise

__all__ = ["ThreadObserver", "current_observer", "observe_threads"]


class ThreadObserver:
    """The callbacks of a tool, which do nothing by default.

    `thread` is the running `SimThread`.  A callback must not keep `frame`, which would delay finalizers.
    """

    sees_collection_points = False
    """Whether to call `on_collection_point`.  That makes a marked test much slower, also while it has only one thread."""

    sees_steps = False
    """Whether to call `on_step`, `on_job` and `on_cancellable`."""

    def on_threads(self, *, is_single_client: bool) -> bool:  # noqa: ARG002  # for subclasses
        """Note that a host runs several threads.  Return True to see their lines, which makes the host much slower."""
        return True

    def on_line(self, thread: Any, frame: FrameType) -> None:
        """Note that a thread is about to execute a line of the user's files or of a package that may be preempted."""

    def on_preemption(self, thread: Any, frame: FrameType, decision: PreemptNoise) -> None:
        """Note that a thread is about to be suspended."""

    def on_lock(self, thread: Any, lock: object, *, waits: bool) -> None:
        """Note that a thread is about to take a lock.  `waits` is false if it only tries."""

    def on_collection_point(self, thread: Any, frame: FrameType, decision: CollectionNoise) -> None:
        """Note that a garbage collection could start here.  `decision` would start it."""

    def on_collection(self, thread: Any, frame: FrameType, decision: CollectionNoise) -> None:
        """Note that a thread is about to collect garbage."""

    def on_switch(self, engine: Any) -> None:
        """Note that a `ThreadEngine` is about to run a thread, or that an asyncio loop starts a turn in a marked test."""

    def on_step(self, time: float, tasks: Collection[object]) -> None:
        """Note that an event loop is about to run the tasks with these numbers."""

    def on_job(self, chance: DelayNoise, task: object, *, has_run: bool) -> None:
        """Note that a job of the task with this number could be delayed, before or after its function runs."""

    def on_cancellable(self, chance: DelayNoise) -> None:
        """Note that a block could be cancelled."""

    def on_return(self) -> None:
        """Note that a marked test has returned."""


_observers: list[ThreadObserver | None] = [None]


@contextmanager
def observe_threads(observer: ThreadObserver | None) -> Iterator[None]:
    """Attach an observer, or none, to the runs that start inside the block."""
    _observers.append(observer)
    try:
        yield
    finally:
        _observers.pop()


def current_observer() -> ThreadObserver | None:
    """Return the observer for a run that starts now."""
    return _observers[-1]
