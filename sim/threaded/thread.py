"""One simulated thread, and the ways in which it waits."""

import sys
import threading
from collections.abc import Callable, Container, Iterable
from heapq import heappush
from math import inf
from types import FrameType
from typing import TYPE_CHECKING

from ..base.frames import walk_frames
from ..engines.busy_loops import BusyLoop
from ..engines.deadlines import describe_deadline
from ..engines.engine import Watch, Watched
from .context import here
from .deadlocks import check_new_wait
from .spinning import HOST_WAITS, PATIENT_ROUNDS, Spin

if TYPE_CHECKING:
    from .carriers import Carrier
    from .engine import ThreadEngine
    from .flag_loops import LoopWatch
    from .line_events import LineEvents

__all__ = ["EndedError", "SimThread"]

_FIRST_IDENT, _PROCESS_SPAN, _PAGE = 140_000_000_000, 2**32, 4096
"""A thread's `ident` is an address, which Linux chooses anew for each process.  These values make it look like one."""
_SHORTEST_WAIT = 1e-6
_ROUNDING = 1e-9
"""Added to each timeout, so that the program's own clock, which has another origin, has passed the deadline too."""
_YIELD = 1e-5
"""The seconds that `time.sleep(0)` takes.  Without it, a loop that waits for the clock would never end."""
_SPINS, _SPIN_SECONDS = 1000, 0.001
"""This many polls in a row that find nothing take this long, for the same reason."""
_LATE_SPINS = 50
"""The polls of a round after `PATIENT_ROUNDS` of busy waiting.  A wait of one second would otherwise cost a million of them."""
_CHECK = 1 / 16
"""The part of a poll for which a check such as `Event.is_set` counts.  It then takes 62 ns at first, about as long as a real one."""
_WORKING_ROUNDS = 5000
"""The rounds after which the checks of a loop that works take as long as those of one that waits, because it may only count its attempts.
The first 4,000,000 keep their real duration."""
_MAX_UNWINDS = 200
"""How often a thread may wait again during teardown before it is abandoned."""


class EndedError(BaseException):
    """Raised in each waiting thread after the verdict, to free its frames."""


class SimThread:
    """A thread of a host's program.

    Attributes:
        number: Its position among the threads that the incarnation has started.  The main thread has 1.
        public: The `threading.Thread` that the program sees.
        waiting_for: The lock, queue or thread that it is blocked on, if any.
        idle_waits: For a worker of a thread pool, the values that `waiting_for` has between two jobs.  Otherwise None.
        deadline: When its current wait times out, by the host's clock.
        interrupts: Signal handlers that it must run when it next wakes.
        masked: Above 0 while it is inside C code, where Python runs no signal handlers.
        entering: Whether it is acquiring a `Lock` for a `with` statement.
        lines: The source of line events, while the thread runs and can be preempted.
        loop_watch: Looks for a loop that spins on a variable, from the start of a thread until this one waits by itself.
        on_wait: Called once, when it next waits by itself.
        preempted: How often it was preempted since it last waited by itself.
        unwinds: 0 until teardown, then the number of `EndedError`s raised in it plus 1.
    """

    __slots__ = (
        *("__weakref__", "call", "carrier", "daemon", "deadline", "done", "engine", "ident", "interrupts", "joiners", "parked"),
        *("entering", "lines", "masked", "number", "preempted", "public", "spin_rounds", "spins", "ticket", "unwinds", "waiting_for"),
        *("_spin", "busy_loop", "idle_waits", "loop_watch", "native_id", "on_wait"),
    )

    def __init__(self, engine: ThreadEngine, call: Callable[[], object]) -> None:
        self.engine = engine
        self.call: Callable[[], object] | None = call
        self.carrier: Carrier | None = None
        self.number = engine.count("ident")
        self.ident = _FIRST_IDENT + _PROCESS_SPAN * engine.machine.pid + _PAGE * self.number
        self.native_id: int | None = None
        self.public: threading.Thread | None = None
        self.daemon = self.done = self.entering = self.parked = False
        self.ticket = 0  # a timer counts only for the wait that set it
        self.deadline = inf
        self.waiting_for: object = None
        self.idle_waits: Container[object] | None = None
        self.joiners: list[SimThread] = []
        self.interrupts: list[Callable[[], None]] = []
        self.spins = 0.0
        self.spin_rounds = self.unwinds = self.masked = self.preempted = 0
        self.busy_loop = BusyLoop()
        self._spin: Spin | None = None
        self.lines: LineEvents | None = None
        self.loop_watch: LoopWatch | None = None
        self.on_wait: Callable[[], None] | None = None

    @property
    def name(self) -> str:
        """The name that the program sees."""
        return self.public.name if self.public is not None else "MainThread" if self is self.engine.main else "Thread"

    @property
    def is_idle_worker(self) -> bool:
        """Whether it belongs to a thread pool, and cannot run until another thread gives it a job."""
        return self.idle_waits is not None and self.parked and self.waiting_for in self.idle_waits

    def frames(self) -> list[FrameType]:
        """Return the frames of the suspended thread, the outermost first."""
        top = self.carrier.frame() if self.carrier is not None else None
        return list(walk_frames(top))[::-1]

    # -- called by the engine ---------------------------------------------------------------------

    def run(self) -> None:
        """Run the thread's function on its own stack."""
        here.thread = self
        try:
            call, self.call = self.call, None
            assert call is not None
            call()
        except SystemExit as error:
            if self is self.engine.main:
                self.engine.exit(error if error.code not in (None, 0) else None)
        except BaseException as error:  # noqa: BLE001  # reported as a crash of the host
            self.engine.exit(error)
        finally:
            call = None
            self.done, here.thread = True, None

    def renumber(self) -> None:
        """Give the thread the number and the counters of a new one."""
        self.number = self.engine.count("ident")
        self.spins = self.spin_rounds = self.preempted = 0
        self.busy_loop = BusyLoop()

    def wake(self, _value: object = None) -> None:
        """Make the thread runnable if it is parked."""
        if self.parked:
            self.parked = False
            self.ticket += 1
            self.engine.runnable.append(self)
            if self.idle_waits is not None:
                self.engine.note_woken_worker()

    def interrupt(self, handler: Callable[[], None]) -> None:
        """Wake the thread, and have it run a signal handler."""
        self.interrupts.append(handler)
        self.wake()

    # -- called by the thread itself --------------------------------------------------------------

    def leave(self) -> None:
        """Return control to the engine.

        Raises:
            EndedError: The run is over.
        """
        assert self.carrier is not None
        if not self.unwinds or self.unwinds > _MAX_UNWINDS:
            self.carrier.leave()
        if self.unwinds:
            self.unwinds += 1
            raise EndedError

    def yield_to_others(self) -> None:
        """Let the other runnable threads run first."""
        self.engine.runnable.append(self)
        self.leave()

    def deadline_after(self, seconds: float | None) -> float:
        """Return the time on the host's clock at which a timeout expires.  None means never."""
        return inf if seconds is None else self.engine.now() + max(seconds, _SHORTEST_WAIT) + _ROUNDING

    def park(self, deadline: float = inf, *, keeps_watch: bool = False) -> None:
        """Wait until `wake` is called or the deadline passes.  It may return early, so callers must check their condition again."""
        if deadline < inf:
            engine = self.engine
            engine.timer_count += 1
            heappush(engine.timers, (deadline, engine.timer_count, self, self.ticket))
        if not keeps_watch:
            self.loop_watch = None
            if self.on_wait is not None:
                on_wait, self.on_wait = self.on_wait, None
                on_wait()
        self.parked, self.deadline = True, deadline
        self.spins = self.spin_rounds = self.preempted = 0
        self.leave()
        if self.interrupts:
            self.handle_signals()

    def handle_signals(self) -> None:
        """Run the pending signal handlers, unless they are masked."""
        while self.interrupts and not self.masked:
            self.interrupts.pop(0)()

    def wait_for(self, ready: Callable[[], object], seconds: float | None, resource: object = None) -> bool:
        """Wait until `ready()` is true, and return False if `seconds` pass first.  The code that makes it true must call `wake`."""
        deadline, self.waiting_for = self.deadline_after(seconds), resource
        try:
            while not ready():
                if self.engine.now() >= deadline:
                    if ready is not bool:  # a sleep is not a timeout
                        self._note_expired(seconds or 0.0)
                    return False
                if seconds is None and resource is not None:
                    check_new_wait(self)
                self.park(deadline)
            return True
        finally:
            self.waiting_for = None

    def _note_expired(self, seconds: float) -> None:
        """Log the timeout of a wait, for a marked test."""
        engine, delays = self.engine, self.engine.machine.delays
        if delays is not None and delays.expiries is not None:
            now = engine.now()
            timeout = describe_deadline("timeout", now - seconds, now, sys._getframe(1), in_main=self is engine.main, iteration=0)
            delays.note_expired(now, lambda: [timeout], engine.next_deadline() - now)

    def wait_until(self, ready: Callable[[], bool], several: Iterable[Watched], seconds: float | None) -> None:
        """Wait until `ready()` is true, for at most `seconds`.  It is checked again after each event on one of `several`."""
        watch, deadline = Watch(), self.deadline_after(seconds)
        lists = [waiters.watches for waiters in several]
        for watches in lists:
            watches.append(watch)
        try:
            while not ready() and self.engine.now() < deadline:
                watch.wake = self.wake
                self.park(deadline)
            if seconds is not None and self.engine.now() >= deadline:
                self._note_expired(seconds)
        finally:
            for watches in lists:
                watches.remove(watch)

    def sleep(self, seconds: float) -> None:
        """Wait for `seconds` by the host's clock."""
        self.wait_for(bool, seconds if seconds > 0 else _YIELD)

    def pause_until(self, deadline: float) -> None:
        """Suspend the thread until a time by the host's clock, although it has not asked to wait."""
        while self.engine.now() < deadline:
            self.park(deadline, keeps_watch=True)

    def count_check(self) -> None:
        """Count a call that asks about the state of other threads without waiting."""
        if len(self.engine.threads) == 1:
            return
        share = 1.0
        if self.spin_rounds >= PATIENT_ROUNDS and self._spin is not None and self._spin.is_working:
            share = min(max(self.spin_rounds / _WORKING_ROUNDS, _LATE_SPINS / _SPINS), 1.0)  # makes up for the shorter rounds
        self.spin(_CHECK * share)

    def spin(self, polls: float = 1, verdict: str = HOST_WAITS) -> None:
        """Count polls that found nothing, and let time pass after many.  `verdict` names the result if they never end."""
        self.spins += polls
        rounds = self.spin_rounds
        if self.spins >= (_SPINS if rounds < PATIENT_ROUNDS else _LATE_SPINS) or (self.unwinds and polls >= 1):
            if rounds and self._spin is not None:
                self._spin.check(self.engine, rounds, verdict)
            self.pause_until(self.deadline_after(_SPIN_SECONDS))
            self.spin_rounds = rounds + 1
            if rounds and self._spin is not None:
                self._spin.resume()
            else:
                self._spin = Spin()
