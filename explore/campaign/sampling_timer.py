"""Looking at the main thread ten times a second, wherever it is.

A thread of its own could look, too.  But it would hold frames of host programs meanwhile, and so keep their objects alive for longer, by
chance; and it could not raise an exception there.  A signal's handler runs in the main thread itself, between two steps.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

__all__ = ["TICK", "ticking"]

TICK = 0.1
"""Seconds between two looks."""


@contextmanager
def ticking(*looks: Callable[[FrameType | None], None]) -> Iterator[None]:
    """While entered, these are called with the frame that is being executed; they may raise what is to be raised there.

    They are not called in other threads than the main one, on Windows, nor where somebody else uses the alarm.
    """
    free = hasattr(signal, "setitimer") and signal.getsignal(signal.SIGALRM) is signal.SIG_DFL
    if not free or threading.current_thread() is not threading.main_thread():
        yield
        return

    from ...sim.interpose import current as running  # noqa: PLC0415  # cannot be imported on Windows, which has no alarm either
    from ...sim.interpose.tracing import callback_depth  # noqa: PLC0415

    depth = callback_depth()

    def look(_number: int, frame: FrameType | None) -> None:
        if callback_depth() > depth or running.stopped_by_debugger():
            return  # a debugger is at its prompt, where progress lines and time limits would disturb
        for one in looks:
            one(frame)

    signal.signal(signal.SIGALRM, look)
    signal.setitimer(signal.ITIMER_REAL, TICK, TICK)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0.0)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
