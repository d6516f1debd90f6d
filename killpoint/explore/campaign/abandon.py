"""Abandon the run in progress at a stop request or a time limit, so that a slow system does not delay Ctrl-C or a report.

An abandoned run has no record.  Its world stops at the next event, and `RunAbandoned` is raised outside the hosts' code.  A host that
computes without yielding is interrupted by the watchdog.  A long call into C, or a busy loop that catches every exception,
cannot be interrupted, so the process exits after `STUCK` seconds.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Container, Iterator
from contextlib import AbstractContextManager, contextmanager
from types import FrameType

from ...sim.engines.debugging import is_traced
from ...sim.engines.watchdog import watchdog
from ...sim.interpose.current import stopped_by_debugger
from ...sim.machine import MachineWorld
from ...sim.world import open_worlds
from ..storage.unfinished_runs import find_unfinished, save_unfinished
from ..support.limits import Limits, is_interrupted
from ..support.options import current
from ..support.time_limits import TimeLimit, call_when_reached

__all__ = ["SHOW_CURSOR", "SPARE", "RunAbandoned", "abandon_after", "abandon_runs", "enforce_ctrl_c", "interruptible", "spare_runs"]
__all__ += ["abandon_at_sigterm"]

POLL = 0.05
"""Seconds between two checks for a stop request.  A user does not notice this delay."""

GRACE = 0.15
"""Seconds that a run gets to finish after a stop request.  Most runs do, and their results are kept."""

SPARE = 2.0
"""Further seconds for the runs that the report of an interrupted command needs.  The value is a judgement of how long a user will wait."""

STUCK = 10.0
"""Seconds after a stop request at which the process exits.  A CI runner sends no second signal, and a normal stop takes under three."""

SHOW_CURSOR = "\x1b[?25h"
"""The escape code that restores the cursor, which the progress display hides."""

_INTERRUPTED = 128 + signal.SIGINT

_is_spared = threading.Event()


class RunAbandoned(BaseException):
    """A run was ended by a stop request or a time limit.  It is not an `Exception`, so that nothing reports it as an error."""


@contextmanager
def interruptible() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns True after the first Ctrl-C.  A second Ctrl-C raises KeyboardInterrupt.

    The first one only sets a flag, because an exception in the middle of a run would reach the code of some host.
    """
    limits = Limits()

    def request(_number: int, _frame: FrameType | None) -> None:
        if limits.reason is not None:
            raise KeyboardInterrupt
        limits.interrupt()

    with limits, _handle_ctrl_c(request):
        yield lambda: limits.reason is not None


@contextmanager
def enforce_ctrl_c() -> Iterator[None]:
    """Make Ctrl-C end the block with `KeyboardInterrupt`, even if it arrives in a host that catches every exception.

    If that interrupts a search, save its unfinished schedule and tell the user.
    """
    if signal.getsignal(signal.SIGINT) is not signal.default_int_handler:  # Ctrl-C has been given another meaning
        yield
        return
    requested = False

    def interrupt(_number: int, _frame: FrameType | None) -> None:
        nonlocal requested
        is_at_prompt = is_traced() and stopped_by_debugger()  # the latter alone is also true inside the sampling timer
        if not is_at_prompt:  # there, Ctrl-C only discards the line
            for world in _list_driven_worlds():
                world.drive.abort(KeyboardInterrupt())
                requested = True
        raise KeyboardInterrupt

    try:
        with _handle_ctrl_c(interrupt), abandon_runs(lambda: requested):
            yield
    except KeyboardInterrupt as error:
        _report_unfinished(error)
        raise
    except RunAbandoned as error:
        _report_unfinished(error)
        raise KeyboardInterrupt from None


def _report_unfinished(interrupt: BaseException) -> None:
    if (unfinished := find_unfinished(interrupt)) is not None:
        options = current()
        options.tell("\n".join(save_unfinished(unfinished, options.folder).describe(options.replay_command)))


@contextmanager
def abandon_at_sigterm() -> Iterator[None]:
    """Inside the block, make SIGTERM end the runs and checks of a worker process.  Its parent sends that signal, and so does `timeout`."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    limits = Limits()
    before = signal.signal(signal.SIGTERM, lambda _number, _frame: limits.interrupt())
    try:
        with limits, abandon_runs(is_interrupted):
            yield
    finally:
        if limits.reason is None:  # if both send it, the second signal must not end the worker before it has answered
            signal.signal(signal.SIGTERM, before)


@contextmanager
def _handle_ctrl_c(handler: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread() or not callable(signal.getsignal(signal.SIGINT)):
        yield
        return
    before = signal.signal(signal.SIGINT, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


@contextmanager
def abandon_runs(stop: Callable[[], bool]) -> Iterator[None]:
    """Inside the block, make every run raise `RunAbandoned` soon after `stop` returns True.  Another thread calls `stop`.

    The process exits if the block has not ended `STUCK` seconds later.
    """
    ended = threading.Event()

    def watch() -> None:
        while not stop():
            if ended.wait(POLL):
                return
        ended.wait(GRACE)
        spared = 0.0
        deadline = time.monotonic() + STUCK
        while not ended.is_set():
            spared = spared + POLL if _is_spared.is_set() else 0.0
            if not 0 < spared <= SPARE:
                _abandon_driven_worlds()
                watchdog.expire()
            if time.monotonic() >= deadline and not stopped_by_debugger():
                _exit_process()
            ended.wait(POLL)

    thread = threading.Thread(target=watch, name="killpoint stop", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def abandon_after(limit: TimeLimit, spare: float = 0.0) -> AbstractContextManager[None]:
    """Make the runs that begin inside the block raise `RunAbandoned` at their next event, `spare` seconds after the limit.

    No host is interrupted between two events, because the process has to stay fit for further runs.
    """
    spared = _list_driven_worlds()
    return call_when_reached(limit.start_another(max(limit.left + spare, GRACE)), lambda: _abandon_driven_worlds(spared))


@contextmanager
def spare_runs() -> Iterator[None]:
    """Let the runs inside the block continue for a total of `SPARE` seconds after a stop request."""
    _is_spared.set()
    try:
        yield
    finally:
        _is_spared.clear()


def _list_driven_worlds() -> list[MachineWorld]:
    try:
        return [world for world in open_worlds if world.drive.is_entered]
    except RuntimeError:  # a world was created meanwhile; the next call sees it
        return []


def _abandon_driven_worlds(spared: Container[MachineWorld] = ()) -> None:
    for world in _list_driven_worlds():
        if world not in spared and not world.stopped:  # a stopped world is being torn down, which must finish
            world.drive.abort(RunAbandoned())


def _exit_process() -> None:
    message = f"aborted, because the running code could not be interrupted within {STUCK:g} s"
    try:
        if current().node:  # pytest captures standard error
            current().tell(message)
        else:
            os.write(2, f"{SHOW_CURSOR if os.isatty(2) else ''}{message}\n".encode())
    finally:
        os._exit(_INTERRUPTED)
