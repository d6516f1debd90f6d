"""Let a tool see the lines that simulated threads execute, and their preemptions.  An observer does not change the run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any, Protocol

from .decisions import PreemptNoise

__all__ = ["ThreadObserver", "current_observer", "observe_threads"]


class ThreadObserver(Protocol):
    """The callbacks of a tool.  `thread` is the running `SimThread`.  They must not keep `frame`, which would delay finalizers."""

    def on_threads(self, role: str) -> bool:
        """Note that a host with this role runs several threads.  Return True to see their lines, which makes the host much slower."""

    def on_line(self, thread: Any, frame: FrameType) -> None:
        """Note that a thread is about to execute a line of the user's files or of a package that may be preempted."""

    def on_preemption(self, thread: Any, frame: FrameType, decision: PreemptNoise) -> None:
        """Note that a thread is about to be suspended."""


_observers: list[ThreadObserver | None] = [None]


@contextmanager
def observe_threads(observer: ThreadObserver | None) -> Iterator[None]:
    """Attach an observer, or none, to the runs that start inside the block.  It sees only hosts that have several threads."""
    _observers.append(observer)
    try:
        yield
    finally:
        _observers.pop()


def current_observer() -> ThreadObserver | None:
    """Return the observer for a run that starts now."""
    return _observers[-1]
