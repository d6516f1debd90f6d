"""Run a plain `def` program, with its threads and asyncio loops, in virtual time.

Such a host is a set of simulated threads, of which only one runs at a time.  A call that would block parks its thread and returns control
to the world.  asyncio needs no loop of ours: the standard loop runs in a thread and parks in `epoll`.

`engine.py` schedules the threads, and `carriers.py` gives each its own stack.  `interpose/threaded/` redirects the standard library to
them.  trio programs have their own, faster engine in `trio_engine/`.
"""

from ..base.platform import require_platform

require_platform()

# ruff: noqa: E402  # these modules import only on a supported platform
from .blocking import current as find_host_thread
from .carriers import RealCarrier
from .code_files import can_suspend, classify, name_own_file
from .context import as_real_thread, here
from .engine import ThreadEngine
from .future_owners import list_queued
from .garbage import Collector
from .preemption import HAS_GIL, list_held_locks
from .task_waits import is_main_task
from .thread import SimThread
from .waiter import calling_thread, run_to_end

__all__ = ["HAS_GIL", "Collector", "RealCarrier", "SimThread", "ThreadEngine", "as_real_thread", "calling_thread", "classify", "here"]
__all__ += ["can_suspend", "find_host_thread", "is_main_task", "list_held_locks", "list_queued", "name_own_file", "run_to_end"]
