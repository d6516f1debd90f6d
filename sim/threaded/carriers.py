"""Give a simulated thread its own stack, and switch between it and the world.

Greenlets are used if a start-up check shows that each gets its own `threading.local` data.  Otherwise each simulated thread is a real
thread, and control is handed over with locks.  That is about three times as slow per switch, and gives the same runs.
`KILLPOINT_THREADS=real` or `greenlet` selects one.
"""

import _thread
import asyncio
import contextlib
import os
import sys
import threading
from collections.abc import Callable
from functools import cache, partial
from types import FrameType
from typing import Any, ClassVar, Protocol

from ..cpython.thread_state import find_slots, release, state_words
from ..cpython.tracing import Probe
from ..engines import driving as running
from ..engines.watchdog import NeverYieldsError, interrupt_thread, watchdog
from .coverage_tracers import ThreadCoverage, is_coverage, relay_real_thread

__all__ = ["VARIABLE", "Carrier", "GreenletCarrier", "RealCarrier", "choose_carrier"]

VARIABLE = "KILLPOINT_THREADS"

_get_loop, _set_loop = asyncio._get_running_loop, asyncio._set_running_loop
_swap_task = vars(asyncio.tasks)["_swap_current_task"]
"""The current task is in the thread state too."""

_LOCK = dict(vars(_thread.LockType))
"""The real methods of locks, which `locks.py` replaces."""


class Carrier(Protocol):
    """The stack of one simulated thread."""

    def enter(self) -> None:
        """Run the thread until it leaves or ends.  The world calls this."""

    def leave(self) -> None:
        """Return to the world, and continue at the next `enter`.  The thread calls this."""

    def frame(self) -> FrameType | None:
        """Return the innermost frame of the thread while it is suspended."""


class GreenletCarrier:
    """A greenlet with its own copy of the words of the thread state that `thread_state.py` found.

    It can only be entered from the OS thread that created it.
    """

    __slots__ = ("_coverage", "_current", "_first", "_loop", "_saved", "_task", "_words")

    greenlet: Any = None
    slots: tuple[int, ...] = ()

    def __init__(self, body: Callable[[], None]) -> None:
        self._first = self._current = self.greenlet.greenlet(body)
        self._words = state_words(max(self.slots) + 1)
        self._saved = [0] * len(self.slots)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._task: object = None
        self._coverage: ThreadCoverage | None = None

    def enter(self) -> None:
        """Switch to the greenlet."""
        first, words, saved, slots = self._first, self._words, self._saved, self.slots
        coverage = None if sys.gettrace() is None else self._find_coverage()
        first.parent = self.greenlet.getcurrent()
        outer = _get_loop()  # the world may be driven from an event loop, as in a notebook
        if outer is not None:
            outer_task = _swap_task(outer, None)
            _set_loop(None)
        a, b, c, d, e, f = slots
        # The exchanges contain no call and no loop, so neither Ctrl-C nor the watchdog can interrupt them.
        words[a], words[b], words[c], saved[0], saved[1], saved[2] = saved[0], saved[1], saved[2], words[a], words[b], words[c]
        words[d], words[e], words[f], saved[3], saved[4], saved[5] = saved[3], saved[4], saved[5], words[d], words[e], words[f]
        try:
            if self._loop is not None:
                _set_loop(self._loop)
                _swap_task(self._loop, self._task)
            if coverage is None:
                self._current.switch()
            else:
                coverage.switch(self._current.switch)
            self._loop = loop = _get_loop()
            if loop is not None:
                self._task = _swap_task(loop, None)
                _set_loop(None)
        finally:
            words[a], words[b], words[c], saved[0], saved[1], saved[2] = saved[0], saved[1], saved[2], words[a], words[b], words[c]
            words[d], words[e], words[f], saved[3], saved[4], saved[5] = saved[3], saved[4], saved[5], words[d], words[e], words[f]
            if outer is not None or _get_loop() is not None:
                _set_loop(outer)
                if outer is not None:
                    _swap_task(outer, outer_task)
        if first.dead:
            self._loop = self._task = None
            if coverage is not None:
                coverage.release()
            while saved:
                if word := saved.pop():
                    release(word)

    def find_task(self, loop: asyncio.AbstractEventLoop) -> object:
        """Return the task that the suspended thread was running in this loop, or None."""
        return self._task if self._loop is loop else None

    def _find_coverage(self) -> ThreadCoverage | None:
        """Return the thread's own tracer if coverage is measuring the world."""
        outer = sys.gettrace()
        if self._coverage is None and not self._first and is_coverage(outer):  # a greenlet is false until it starts
            self._coverage = ThreadCoverage(outer)
        return self._coverage if self._coverage is not None and self._coverage.outer == outer else None

    def leave(self) -> None:
        """Switch to the world."""
        self._current = self.greenlet.getcurrent()  # the program may have greenlets of its own, as SQLAlchemy does
        self._first.parent.switch()

    def frame(self) -> FrameType | None:
        """Return the innermost frame of the suspended greenlet."""
        frame: FrameType | None = self._current.gr_frame
        return frame


class RealCarrier:
    """An OS thread that runs only while the world waits for it."""

    trace: ClassVar[Callable[..., Any] | None] = None
    """A trace function that each thread installs when it resumes.  `sys.settrace` reaches only the thread that calls it."""

    def __init__(self, body: Callable[[], None]) -> None:
        go, back = _thread.allocate_lock(), _thread.allocate_lock()
        self._wait_for_world, self._resume = _LOCK["acquire"].__get__(go), _LOCK["release"].__get__(go)
        self._wait_for_thread, self._return = _LOCK["acquire"].__get__(back), _LOCK["release"].__get__(back)
        self._wait_for_world()
        self._wait_for_thread()
        self._body: Callable[[], None] | None = body
        self._finished = False
        # A Thread keeps a reference to `sys.stderr`, and a host's stream would keep its world alive.
        with running.outside(), contextlib.redirect_stderr(getattr(sys.stderr, "real", sys.stderr)):
            self._thread = threading.Thread(target=self._run, name="killpoint simulated thread", daemon=True)
            self._thread.start()
            self._wait_for_thread()

    def _run(self) -> None:
        self._probe = Probe()
        relay_real_thread()
        self.leave()
        try:
            with contextlib.suppress(NeverYieldsError):
                body, self._body = self._body, None
                assert body is not None
                body()
        finally:
            body, self._finished = None, True
            self._return()

    def enter(self) -> None:
        """Let the thread run, and wait for it."""
        ident = self._thread.ident or 0
        with running.in_thread(ident, self._probe), watchdog.following(ident):
            self._resume()
            try:
                alarms = 0
                while not self._wait_for_thread(timeout=1.0):
                    alarms += watchdog.alarmed
                    if alarms > 1 or not self._thread.is_alive():
                        raise NeverYieldsError  # noqa: TRY301  # stuck in C code
                if self._finished:
                    self._thread.join()  # its `threading.local` data are freed as it exits, which can run the program's finalizers
            except BaseException:  # such as Ctrl-C
                interrupt_thread(ident, partial(self._wait_for_thread, timeout=0.02), times=50)
                raise

    def leave(self) -> None:
        """Wake the world, and wait for it."""
        self._return()
        self._wait_for_world()
        if RealCarrier.trace is not None:
            sys.settrace(RealCarrier.trace)

    def frame(self) -> FrameType | None:
        """Return the innermost frame of the waiting thread."""
        return sys._current_frames().get(self._thread.ident or 0)


@cache
def _greenlets_work() -> bool:
    """Return True if greenlets can be given their own thread-local data and async generator hooks."""
    try:
        import greenlet  # noqa: PLC0415  # it may have no build for a new version of Python
    except ImportError:
        return False
    with running.outside():
        GreenletCarrier.greenlet, GreenletCarrier.slots = greenlet, find_slots()
    if not GreenletCarrier.slots:
        return False
    local, seen = threading.local(), []
    local.value = "outside"

    def check() -> None:
        seen.append(not hasattr(local, "value") and sys.get_asyncgen_hooks() == (None, None))
        local.value = "inside"

    GreenletCarrier(check).enter()
    return seen == [True] and local.value == "outside"


def choose_carrier() -> Callable[[Callable[[], None]], Carrier]:
    """Return the class that carries simulated threads in this process.

    Raises:
        ValueError: `KILLPOINT_THREADS` is invalid, or demands greenlets where they do not work.
    """
    wanted = os.environ.get(VARIABLE, "")
    if wanted not in ("", "greenlet", "real"):
        raise ValueError(f"{VARIABLE} is {wanted[:40]!r}; set it to greenlet or real, or unset it")
    if wanted != "real" and _greenlets_work():
        return GreenletCarrier
    if wanted == "greenlet":
        raise ValueError(f"greenlets cannot carry simulated threads on this build of Python; unset {VARIABLE} to use real threads")
    return RealCarrier
