"""Preempt simulated threads between the lines of the user's own files, so that data races show.

A preempted thread stays suspended for some virtual time.  Merely yielding would find little, because requests rarely arrive at one instant.
`NoiseSource.preemption` makes the decisions.

Cost: about a microsecond per line of the user's files, and only while a host has several threads and the run has preemptions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from ..base.tracing import callback_depth
from .line_events import LineEvents, can_suspend

if TYPE_CHECKING:
    from .engine import ThreadEngine
    from .thread import SimThread

__all__ = ["Preemptor"]


class Preemptor:
    """The preemptions of one incarnation."""

    def __init__(self, engine: ThreadEngine) -> None:
        self._host, self._incarnation = engine.machine.name, engine.machine.incarnation
        self._lines = LineEvents(self._on_line)
        self._lines.include(frame for thread in engine.threads for frame in thread.frames())
        self._time = -1.0
        self._hits: dict[tuple[str, int], int] = {}  # at `_time`

    def enter(self, thread: SimThread) -> None:
        """Run a thread until it waits, ends or is preempted."""
        assert thread.carrier is not None
        thread.lines = self._lines
        try:
            if callback_depth():
                _call_from_prompt(thread.carrier.enter)
            else:
                thread.carrier.enter()
        finally:
            thread.lines = None

    def close(self) -> None:
        """Stop receiving line events."""
        self._lines.close()
        del self._lines

    def _on_line(self, thread: SimThread, file: str, line: int) -> None:
        world = thread.engine.world
        if world.now != self._time:
            self._time = world.now
            self._hits.clear()
        ordinal = self._hits.get((file, line), 0)
        self._hits[file, line] = ordinal + 1
        decision = world.noise.preemption(self._host, self._incarnation, world.now, file, line, ordinal, thread.preempted)
        if decision is not None and not thread.engine.halted and can_suspend(sys._getframe(2)):
            if decision.time >= 0:  # kept in every run, so that the shrinker knows the lines
                world.noise.kept.append(decision)
            # Python sends no events while a callback runs, and the simulator would take all code for a debugger's.
            sys.call_tracing(_suspend, (thread, decision.seconds))


def _call_from_prompt(function: Callable[[], None]) -> None:
    """Call a function with line events, which Python does not send at a debugger's prompt.  That debugger does not get them."""
    debugger = sys.gettrace()
    sys.settrace(None)
    try:
        sys.call_tracing(function, ())
    finally:
        sys.settrace(debugger)


def _suspend(thread: SimThread, seconds: float) -> None:
    count, deadline = thread.preempted + 1, thread.deadline_after(seconds)
    while thread.engine.now() < deadline:
        thread.park(deadline)
    thread.preempted = count
