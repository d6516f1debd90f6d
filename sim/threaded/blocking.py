"""Block the calling thread of a host, whichever engine runs it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..engines import host_threads
from ..engines.host_threads import HostThread
from .context import here

if TYPE_CHECKING:
    from ..engines.engine import EngineHost
    from .thread import SimThread

__all__ = ["HostThread", "block", "current", "in_main_thread"]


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
