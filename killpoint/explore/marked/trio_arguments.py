"""Honour the arguments of a test that pytest-trio would pass to `trio.run`: a clock, and instruments.

Virtual time is an autojump clock, once its timers are exact.  It replaces any `MockClock`, and any other clock is refused.  A `MockClock`
without a rate and a threshold **stands**: the time that threads, servers and blocking calls take does not show on it.
"""

from math import inf
from typing import TYPE_CHECKING, NoReturn

import trio
import trio.testing

from ...sim.engines import note_refusal
from ...sim.trio_engine import list_thread_timers, move_timer

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["adopt_argument"]

__tracebackhide__ = True  # pytest shows the user's frames only

_MOST_HOLDS = 500
"""How often a standing clock hides the waits of threads between two jumps.  A thread that ticks for ever must not stop all timers."""


def _refuse(what: str) -> NoReturn:
    advice = "use `autojump_clock` or `mock_clock`, and set timers after that"
    raise note_refusal(RuntimeError(f"a marked test runs in virtual time, and cannot {what}; {advice}"), "trio.testing.MockClock")


class _VirtualClock(trio.abc.Clock, trio.abc.Instrument):
    """The replacement for a `MockClock`.  Its settings only decide whether it stands."""

    def __init__(self, machine: Machine, clock: trio.testing.MockClock) -> None:
        self._machine = machine
        self.rate, self.autojump_threshold = clock.rate, clock.autojump_threshold
        self._reading = trio.current_time()
        self._holds = 0

    @property
    def _stands(self) -> bool:
        return not self.rate and self.autojump_threshold == inf

    def start_clock(self) -> None:
        """Do nothing, because the world advances virtual time."""

    def current_time(self) -> float:
        return trio.current_time()

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - trio.current_time()

    def jump(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("time can't go backwards")
        self._set(trio.current_time() + seconds)
        self._holds = 0

    def after_io_wait(self, timeout: float) -> None:  # noqa: ARG002  # the instrument's signature
        """Take back the time that has passed, unless only a timer of the test could end the wait."""
        now = trio.current_time()
        if now == self._reading or not self._stands:
            self._reading = now
            return
        is_due = trio.lowlevel.current_statistics().seconds_to_next_deadline <= 0
        has_sleepers = bool(list_thread_timers())
        self._holds += has_sleepers
        if self._holds > _MOST_HOLDS or (is_due and not has_sleepers):
            self._reading = now
        self.take_time_back()

    def take_time_back(self) -> None:
        """Return to the last reading, if the clock stands."""
        now = trio.current_time()
        if not self._stands:
            self._reading = now
        elif now != self._reading:
            self._set(self._reading)

    def _set(self, reading: float) -> None:
        """Set trio's time.  On a standing clock, the waits of threads keep their lengths."""
        now = trio.current_time()
        self._machine.clock.set_trio_clock(reading)
        self._reading = trio.current_time()
        if self._stands:
            for timer in list_thread_timers():
                move_timer(timer, self._reading + (timer.deadline - now))


class _InstantLoopback(trio.abc.Instrument):
    """Delivers local segments as Linux does, before the next tick.  Their usual latency would show on an autojump clock."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    def after_task_step(self, task: trio.lowlevel.Task) -> None:  # noqa: ARG002  # the instrument's signature
        stack = self._machine.stack
        if stack is not None and stack.looped and self._machine.alive:
            stack.catch_up(at_once=True)


def adopt_argument(machine: Machine, value: object) -> object:
    """Return the value that a test on trio gets in place of an argument.

    Raises:
        RuntimeError: It is a clock that virtual time cannot replace.
    """
    if isinstance(value, trio.abc.Instrument):
        trio.lowlevel.add_instrument(value)
    if not isinstance(value, trio.abc.Clock):
        return value
    if not isinstance(value, trio.testing.MockClock):
        _refuse("use a clock other than a MockClock")
    if trio.lowlevel.current_statistics().seconds_to_next_deadline < inf:
        _refuse("get its clock after a fixture has set a timer")
    machine.clock.set_trio_clock(0.0 if value.rate else value.current_time())
    trio.lowlevel.add_instrument(_InstantLoopback(machine))
    if machine.delays is not None:
        machine.delays.be_punctual()
    clock = _VirtualClock(machine, value)
    trio.lowlevel.add_instrument(clock)
    machine.clock.watch_blocking(clock.take_time_back)
    return clock
