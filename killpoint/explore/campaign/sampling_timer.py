"""Sample the main thread ten times a second with a timer signal.

A sampling thread would hold frames of host programs, and so extend the lifetime of their objects at random.  It also could not raise an
exception in the main thread.  A signal handler runs in the main thread itself, between two bytecode instructions.

The handler runs outside every host and with tracing suspended.  Recorders, preemption counters and debuggers need no filter for it.

A callback must neither import nor take a lock.  The code that it interrupts may hold that lock, and could never release it.
"""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

__all__ = ["TICK", "resume_sampling", "sample_main_thread"]

TICK = 0.1
"""Seconds between two samples."""

_timers: list[int] = []


@contextmanager
def sample_main_thread(*callbacks: Callable[[FrameType | None], None]) -> Iterator[None]:
    """Call each of `callbacks` with the current frame every `TICK` seconds inside the block.  Their exceptions are raised in that frame.

    This does nothing outside the main thread or on Windows.  If `SIGALRM` has a handler, as under pytest-timeout, only CPU time counts.
    """
    timer, number = _find_free_timer()
    if not number or threading.current_thread() is not threading.main_thread():
        yield
        return

    from ...sim.interpose.escapes import watch  # noqa: PLC0415  # cannot be imported on Windows, which has no alarm either
    from ...sim.interpose.process.signals import hide_from_tracers  # noqa: PLC0415

    def handle_alarm(_number: int, frame: FrameType | None) -> None:
        with suppress(OSError):  # a closed terminal takes no progress lines, which must not end a run
            for one in callbacks:
                one(frame)

    watch()
    signal.signal(number, hide_from_tracers(handle_alarm))
    signal.setitimer(timer, TICK, TICK)
    _timers.append(timer)
    try:
        yield
    finally:
        signal.setitimer(_timers.pop(), 0.0)
        signal.signal(number, signal.SIG_DFL)


def resume_sampling() -> None:
    """Continue to sample in a forked process, which inherits the handler without the timer."""
    for timer in _timers:
        signal.setitimer(timer, TICK, TICK)


def _find_free_timer() -> tuple[int, int]:
    """Return a timer and its signal, or zeros."""
    if hasattr(signal, "setitimer"):
        for timer, number in ((signal.ITIMER_REAL, signal.SIGALRM), (signal.ITIMER_VIRTUAL, signal.SIGVTALRM)):
            if signal.getsignal(number) is signal.SIG_DFL:
                return timer, number
    return 0, 0
