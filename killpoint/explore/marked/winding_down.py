"""Let the threads that outlive a marked test finish, as they would while pytest runs the next test.

A thread that was told to stop may still have to sign off, for example from a registry that later tests wait for.  An exception that
ends such a thread still fails the run.

The time that they get is a guess.  A search undoes their changes if a later run fails by them.
"""

from collections.abc import Iterable
from math import inf
from threading import Thread, Timer
from typing import TYPE_CHECKING

import trio

from ...sim.engines import state_of
from ...sim.engines.spins import describe_loops
from .overlap import select_program_frames

if TYPE_CHECKING:
    from ...sim.machine import Machine, MachineWorld
    from ...sim.threaded import SimThread
    from .stop_requests import StopRequests

__all__ = ["let_daemons_finish", "let_threads_finish"]

_SECONDS = 60.0
"""The virtual time in which a thread must notice that it should stop."""
_UNASKED_SECONDS = 10.0
"""The same for daemon threads without a request to stop.  A later timer of theirs would fire only because virtual time is fast."""
_BRIEFLY = 2.0
"""The same if none of those threads waits in a loop, and in a test with servers, whose timers are expensive."""
_MOST_ROUNDS = 300
"""The most times that the threads are woken.  It bounds the cost of a thread that polls for ever."""
_SETTLING = 0.001
"""The seconds in which the data and the closing of a local socket arrive."""


def let_threads_finish(main: SimThread, world: MachineWorld, requests: StopRequests) -> None:
    """Suspend the calling main thread until the other threads have ended, wait for ever, or have used up their time."""
    engine = main.engine
    if all(thread is main or thread.is_idle_worker for thread in engine.threads):
        return
    seconds = _stop_judging(world, [thread.public for thread in engine.threads if thread is not main], requests)
    began, due = engine.now(), -inf
    for number in range(_MOST_ROUNDS):
        if len(engine.threads) == 1 or due > began + seconds:
            return
        main.park(max(due, engine.now()) + _SETTLING)
        due = engine.next_deadline()
        if not number and seconds == _UNASKED_SECONDS and not any(_polls(thread) for thread in engine.threads if thread is not main):
            seconds = _BRIEFLY


def _polls(thread: SimThread) -> bool:
    """Return True if a thread waits in a loop of any kind.  It may then stop because of a file, the clock or another thread's end."""
    frames = select_program_frames(thread.frames())
    return bool(describe_loops((frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name) for frame in frames))


async def let_daemons_finish(machine: Machine, requests: StopRequests) -> None:
    """Do the same for the daemon threads of a test on trio."""
    threads = state_of(machine).daemon_threads
    if not threads:
        return
    last_slice = machine.slices + _MOST_ROUNDS
    end = trio.current_time() + _stop_judging(machine.world, list(threads), requests)
    pause = _SETTLING
    while threads and machine.slices < last_slice and trio.current_time() < end:
        await trio.sleep_until(min(trio.current_time() + pause, end))
        pause *= 2


def _stop_judging(world: MachineWorld, threads: Iterable[Thread | None], requests: StopRequests) -> float:
    """Turn checks, noise and pending timers off.  Return the virtual seconds that the threads have."""
    world.errors.close()
    world.noise.detach_observer()
    world.noise.calm()
    may_stop = False
    for thread in threads:
        if isinstance(thread, Timer):  # it would fire only because virtual time is fast
            thread.cancel()
        elif thread is not None and (not thread.daemon or requests.may_include(thread)):
            may_stop = True
    if len(world.machines) > 1:
        return _BRIEFLY
    return _SECONDS if may_stop else _UNASKED_SECONDS
