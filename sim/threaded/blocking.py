"""Block the calling thread of a host, whichever engine runs it."""

import asyncio
from math import inf
from typing import TYPE_CHECKING

import trio

from ..engines import host_threads
from ..engines.busy_loops import EMPTY_READ, WOULD_BLOCK, Repeat
from ..engines.host_threads import HostThread
from ..engines.process_state import state_of
from .context import here

if TYPE_CHECKING:
    from ..engines.engine import EngineHost
    from .thread import SimThread

__all__ = ["HostThread", "block", "current", "in_main_thread", "repeat"]

_SHARED_SECONDS, _SHARED_SECONDS_WITH_DEADLINE = 0.1, 1.0
"""How long other hosts run beside a busy loop."""
_LONGEST_LOOP = 130.0
"""The seconds after which a busy loop takes no more time."""


def current() -> HostThread | SimThread | None:
    """Return the calling thread of a trio host or a threaded host, or None for trio's event loop and the world."""
    return here.thread or host_threads.current()


def in_main_thread() -> bool:
    """Return True in trio's event loop, and in the main thread of a threaded host."""
    return current() is None or (here.thread is not None and here.thread is here.thread.engine.main)


def block(machine: EngineHost, seconds: float) -> None:
    """Block for `seconds` of the host's time.  This blocks only the calling host thread, or the whole host if called from the event loop."""
    thread = current()
    if thread is None:
        machine.clock.block(seconds)
    else:
        thread.sleep(seconds)


def repeat(machine: EngineHost, kind: Repeat) -> bool:
    """Count a call that has returned at once, and let time pass after many.  Return True if a step was due.

    At first the caller sleeps.  Later only its host's clocks advance, within one slice.  The run therefore cannot end before the loop
    does, and the watchdog still finds an endless loop.  A thread that polls an open socket until a deadline always sleeps.
    """
    thread, clock = current(), machine.clock
    loop = (thread or state_of(machine)).busy_loop
    if not loop.count(kind, clock.monotonic(), clock.wall_readings):
        return False
    may_expire = loop.has_read_clock(clock.wall_readings) or _has_timeout()
    step = loop.take_step(grows=may_expire and kind is EMPTY_READ)
    shared = _SHARED_SECONDS_WITH_DEADLINE if may_expire else _SHARED_SECONDS
    is_waiting = may_expire and kind is WOULD_BLOCK
    if is_waiting or loop.seconds <= shared:
        block(machine, step)
        clock.delay_sends()
    elif loop.seconds <= _LONGEST_LOOP:
        clock.run_ahead(step)
        clock.delay_sends()
        _yield_if_due()
    loop.resume(clock.monotonic(), clock.wall_readings)
    return True


def _has_timeout() -> bool:
    """Return True if a timer of the caller's event loop may cancel the caller."""
    if current() is not None:
        return bool(getattr(asyncio._get_running_loop(), "_scheduled", None))
    try:
        return trio.current_effective_deadline() < inf
    except RuntimeError:  # the caller is not a task
        return False


def _yield_if_due() -> None:
    thread = here.thread
    if thread is not None and thread.engine.next_deadline() <= thread.engine.now():
        thread.yield_to_others()
