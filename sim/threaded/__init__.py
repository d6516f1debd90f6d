"""Run a plain `def` program, with its threads and asyncio loops, in virtual time.

Such a host is a set of simulated threads, of which only one runs at a time.  A call that would block parks its thread and returns control
to the world.  asyncio needs no loop of ours: the standard loop runs in a thread and parks in `epoll`.

`engine.py` schedules the threads, and `carriers.py` gives each its own stack.  `interpose/threaded/` redirects the standard library to
them.  trio programs have their own, faster engine in `runtime/trio_driver.py`.
"""

from ..base.platform import require_platform

require_platform()
