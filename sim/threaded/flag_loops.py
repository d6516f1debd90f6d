"""Let other threads run while one spins on a variable, as in `while not self.ready: pass`.

Such a loop calls nothing that the simulator replaces, so only line events show it.  Those are slow, so they are limited to the usual place
of such a loop.  A new thread and its starter are watched until each of them waits, in the user's files and in the functions on the
starter's stack.  A loop **spins** if an iteration leaves the `Variables` of its stack unchanged.  Its lines then count as polls.
"""

from collections.abc import Sequence
from math import inf
from types import CodeType, FrameType
from typing import TYPE_CHECKING

from ..base.decisions import PreemptionScope
from ..cpython.switch_points import InnerPoint
from ..engines.stacks import list_running_frames
from ..engines.watchdog import THREAD_YIELDS
from .code_files import CodeFile, can_suspend, classify
from .line_events import FrameState, LineEvents, call_as_program, enter_with_events
from .variables import Variables, read_stack
from .watchlist import Watchlist

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["LoopWatch", "QuietLines", "watch_start"]

_MOST_THREADS = 16
"""An incarnation's later threads are not watched, because a server may start one for each request."""
_LINES, _POLLS = 1000, 200
"""The lines between two looks at a loop, and the number of polls for which they count.  A short loop polls once in about five lines."""
_IDLE_ENTRIES = 50
"""How often in a row threads run unwatched before the line events are closed."""


def watch_start(starter: SimThread, started: SimThread) -> None:
    """Watch two threads from their next turns on.  The starter must call this."""
    if started.number > _MOST_THREADS or started.idle_waits is not None:
        return
    codes = [frame.f_code for frame in list_running_frames()]
    starter.loop_watch = LoopWatch([code for code in codes if classify(code.co_filename).name])
    started.loop_watch = LoopWatch([])


class LoopWatch:
    """The lines of one thread.  `codes` are the functions that are watched besides the user's own."""

    def __init__(self, codes: Sequence[CodeType]) -> None:
        self.codes = codes
        self._lines = 0
        self._head: tuple[FrameState, int] | None = None
        self._variables = Variables(())
        self._ticket = 0
        """The variables and the thread's ticket at the last visit to `_head`."""

    def on_line(self, thread: SimThread, frame: FrameType, state: FrameState, line: int) -> None:
        """Count a line, and compare the variables of two iterations after many."""
        if not state.watched.file.is_own and state.watched.code not in self.codes:  # only some runs have these events
            return
        self._lines += 1
        if self._lines < _LINES:
            return
        if self._head is None and line <= state.previous_line:  # the GIL can switch threads at a backward jump
            self._head, self._variables, self._ticket = (state, line), read_stack(), thread.ticket
        elif self._head == (state, line) or self._lines > 2 * _LINES:
            self._judge(thread, frame, has_looped=self._head == (state, line))

    def _judge(self, thread: SimThread, frame: FrameType, *, has_looped: bool) -> None:
        is_unchanged = self._variables.matches(read_stack())
        self._lines, self._head, self._variables = 0, None, Variables(())
        if thread.ticket != self._ticket and has_looped:  # other threads have run, and the changes may be theirs
            return
        engine = thread.engine
        may_switch = has_looped and not engine.halted and _has_partner(thread) and can_suspend(frame, in_loops=True)
        if may_switch and is_unchanged:
            call_as_program(thread.spin, _POLLS, THREAD_YIELDS)
            return
        thread.loop_watch = None
        if may_switch and any(other.carrier is None for other in engine.runnable):  # the loop may count its attempts
            call_as_program(thread.yield_to_others)


def _has_partner(thread: SimThread) -> bool:
    """Return True if another thread could end a loop of `thread`.  One that joins it without a timeout cannot."""
    stuck = [other for other in thread.joiners if other.deadline == inf]
    return any(other is not thread and other not in stuck for other in thread.engine.threads)


class QuietLines:
    """The line events of an incarnation for the turns in which no preemption needs any.  It is their `Listener`."""

    counts_packages = tracks_calls = False

    def __init__(self, scope: PreemptionScope | None) -> None:
        self.watchlist = Watchlist(scope or PreemptionScope(), (), lambda _file, _line: False, all_packages=False, all_calls=False)
        self._lines: LineEvents | None = None
        self._idle_entries = 0

    def enter(self, thread: SimThread) -> None:
        """Run a thread until it waits or ends."""
        assert thread.carrier is not None
        if thread.loop_watch is None:
            self._idle_entries += 1
            if self._idle_entries == _IDLE_ENTRIES:
                self.close()
            thread.carrier.enter()
            return
        self._idle_entries = 0
        if self._lines is None:
            self._lines = LineEvents(self)
            self._lines.include(frame for other in thread.engine.threads for frame in other.frames())
        thread.lines = self._lines
        try:
            enter_with_events(thread)
        finally:
            thread.lines = None

    def close(self) -> None:
        """Stop receiving line events."""
        if self._lines is not None:
            self._lines.close()
        self._lines = None

    def on_line(self, thread: SimThread, frame: FrameType, state: FrameState, line: int) -> None:
        """Pass a line to the thread's watch, or end the events of this turn if it has none."""
        if thread.loop_watch is not None:
            thread.loop_watch.on_line(thread, frame, state, line)
        else:
            thread.lines = None

    def on_inner_point(self, thread: SimThread, frame: FrameType, state: FrameState, point: InnerPoint) -> None:
        """Do nothing, because only lines count."""

    def on_package(self, thread: SimThread, file: CodeFile) -> None:
        """Do nothing, because only preemptions need a census."""
