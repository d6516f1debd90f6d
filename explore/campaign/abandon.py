"""Abandon the run in progress when a stop is requested, so that a slow system does not delay Ctrl-C.

An abandoned run has no record.  Its world stops at the next event, and `RunAbandoned` is raised outside the hosts' code.  A host that
computes without yielding is interrupted by the watchdog.  Only a long call into C delays the stop.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from ...properties._support.interruption import check_watcher
from ...sim.engines.watchdog import watchdog
from ...sim.world import open_worlds

__all__ = ["RunAbandoned", "abandon_runs", "interruptible", "spare_runs"]

POLL = 0.05
"""Seconds between two checks for a stop request."""

GRACE = 0.15
"""Seconds that a run gets to finish after a stop request.  Most runs do, and their results are kept."""

SPARE = 2.0
"""Further seconds for the runs that the report of an interrupted command needs.  The value is a judgement of how long a user will wait."""

_is_spared = threading.Event()


class RunAbandoned(BaseException):
    """A run was ended because a stop was requested.  It is not an `Exception`, so that nothing reports it as an error."""


@contextmanager
def interruptible() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns True after the first Ctrl-C.  A second Ctrl-C raises KeyboardInterrupt.

    The first one only sets a flag, because an exception in the middle of a run would reach the code of some host.
    """
    requested = threading.Event()

    def request(_number: int, _frame: FrameType | None) -> None:
        if requested.is_set():
            raise KeyboardInterrupt
        requested.set()

    handles = threading.current_thread() is threading.main_thread() and callable(signal.getsignal(signal.SIGINT))
    handler = signal.signal(signal.SIGINT, request) if handles else None
    stop, check_watcher.stop = check_watcher.stop, requested.is_set
    try:
        yield requested.is_set
    finally:
        check_watcher.stop = stop
        if handles:
            signal.signal(signal.SIGINT, handler)


@contextmanager
def abandon_runs(stop: Callable[[], bool]) -> Iterator[None]:
    """Inside the block, make every run raise `RunAbandoned` soon after `stop` returns True.  Another thread calls `stop`."""
    ended = threading.Event()

    def watch() -> None:
        while not stop():
            if ended.wait(POLL):
                return
        ended.wait(GRACE)
        spared = 0.0
        while not ended.is_set():
            spared = spared + POLL if _is_spared.is_set() else 0.0
            if not 0 < spared <= SPARE:
                _abandon_driven_worlds()
            ended.wait(POLL)

    thread = threading.Thread(target=watch, name="killpoint stop", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


@contextmanager
def spare_runs() -> Iterator[None]:
    """Let the runs inside the block continue for a total of `SPARE` seconds after a stop request."""
    _is_spared.set()
    try:
        yield
    finally:
        _is_spared.clear()


def _abandon_driven_worlds() -> None:
    try:
        worlds = list(open_worlds)
    except RuntimeError:  # a world was created meanwhile; the next call sees it
        return
    for world in worlds:
        if world.drive.is_entered and not world.stopped:  # a stopped world is being torn down, which must finish
            world.drive.abort(RunAbandoned())
    watchdog.expire()
