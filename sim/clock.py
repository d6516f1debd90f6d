"""A machine's clocks: what time its programs believe it is.

All of them advance together, and may run fast or slow; they differ in where they begin.  The **wall** clock tells the date, plus an
offset that may be anything, may change at any moment, and may stand still.  The **monotonic** clock counts from when the machine was
switched on, so it begins anew after a power loss.  **trio's** clock, which its deadlines are on, begins anywhere in each process.  So
times of different hosts, boots or processes cannot be compared, and a program that does so fails at once, as it would on real machines.

The world's time is nobody's: trio's clock in a host reads `world.now + ahead`, where `ahead` is brought up to date before each slice of a
host whose clock drifts, and otherwise only when a process begins.

Where clocks begin are whole numbers, so that they all round alike, and trio's is never later than the monotonic one: then a sleep
for what the monotonic clock says is left always takes some time, however little.
"""

from __future__ import annotations

from math import floor, inf, nextafter, ulp
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .machine import Machine

__all__ = ["EPOCH", "UPTIME", "MachineClock"]

EPOCH = 1_767_225_600.0
"""When every world begins, by the wall: the first second of 2026, UTC."""

UPTIME = 32_768
"""For how many seconds, at most, machines have been on when a run begins; a power of two, so that the clocks of all hosts round alike."""

REBOOTED = 64
"""The same for a machine that has just been switched on: a minute passes before its programs begin."""

_BY_HOST, _BY_NUMBER, _BY_SEED = 0x9E3779B9, 0x6A09E667, 0x9E3779B97F4A7C15
"""Parts of irrational numbers: multiples of them are spread evenly, so that no two clocks are close to each other."""


class MachineClock:
    """The clocks of one machine.

    `ahead` is how many seconds trio's clock is ahead of the world now, and `offset` the wall clock of the right time;
    `blocked` is how long the program has blocked in its present slice, of which both take account.
    """

    __slots__ = (
        *("_boots", "_drifted", "_frozen", "_machine", "_monotonic", "_readings", "_since", "_start", "_stray", "_switched_on", "_wrong"),
        *("ahead", "blocked", "drifts", "offset", "rate", "true"),
    )

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._since = 0.0
        self._wrong = 0.0
        self._frozen: float | None = None
        self._stray = 0.0
        self._drifted = False
        self._boots = 0
        self._switched_on = 0.0
        self._monotonic = 0.0
        self._start = 0.0
        self._readings: dict[str, tuple[int, int]] = {}
        self.ahead = 0.0
        self.blocked = 0.0
        self.drifts = False
        self.offset = 0.0
        self.rate = 1.0
        self.true = True
        """Whether trio's clock tells the world's time."""

    def begin(self, *, switched_on: bool) -> None:
        """A process begins, perhaps because the machine has just been switched on."""
        uptime = self._machine.world.uptime
        if not uptime:
            return
        if self.drifts:
            self.update()
        if switched_on:
            self._boots += 1
            self._switched_on = -float(floor(self._right()))
        span = REBOOTED if self._boots else uptime
        # In the order of the two: the monotonic clock is in the last quarter of the span, trio's in the one before.
        self._monotonic = self._switched_on + span * 3 // 4 + self._place(self._boots, span * 3 // 16)
        self._start = self._switched_on + span // 2 + self._place(self._machine.incarnation, span // 4)
        self.true = False
        self.ahead = self._stray + self._start

    def _place(self, number: int, size: int) -> int:
        """A whole number below `size`, another one for each host and number."""
        world = self._machine.world
        spread = (world.seed * _BY_SEED >> 32) + self._machine.index * _BY_HOST + number * _BY_NUMBER
        return (spread & 0xFFFF_FFFF) * size >> 32

    def _right(self) -> float:
        """Seconds since the world began, as this machine counts them."""
        return self._machine.world.now + self._stray

    def monotonic(self) -> float:
        """Seconds since the machine was switched on."""
        return self._machine.world.now + self.ahead + (self._monotonic - self._start)

    def wall(self) -> float:
        """Seconds since 1970, UTC, as this machine has it."""
        return EPOCH + (self._right() if self._frozen is None else self._frozen) + self.offset

    def processor(self) -> float:
        """Return the processor time of the program in seconds.  Computing takes no virtual time, so it is always 0."""
        return self.monotonic() if self._machine.disk.legacy else 0.0

    def other(self, _real: object, _clock: int, units: int = 1, *, processor: bool = False) -> float:
        """Read any other clock of the operating system, in seconds or, if `units` is not 1, in nanoseconds."""
        seconds = self.processor() if processor else self.monotonic()
        return seconds if units == 1 else self.nanoseconds("processor" if processor else "monotonic", seconds)

    def nanoseconds(self, clock: str, seconds: float) -> int:
        """Convert a reading of a clock.  Readings at one instant are a nanosecond apart, because programs make unique names of them."""
        now = round(seconds * 1_000_000_000)
        if self._machine.disk.legacy or (clock == "wall" and self._frozen is not None):
            return now
        instant, last = self._readings.get(clock, (now, now - 1))
        reading = last + 1 if instant <= now <= last else now
        self._readings[clock] = now, reading
        return reading

    # -- what faults do ---------------------------------------------------------------------------

    def run_at(self, rate: float) -> None:
        """From now on a second of the world takes `rate` seconds here."""
        self._wrong = self._ahead()
        self._since = self._machine.world.now
        self.rate = rate
        self.drifts = rate != 1.0
        self._drifted = True
        self.true = False
        self.update()

    def freeze(self) -> None:
        """The wall clock stands still."""
        self._frozen = self._right()

    def thaw(self) -> None:
        """It goes on, with the right time."""
        self._frozen = None

    # -- for whoever runs the machine -------------------------------------------------------------

    def update(self) -> None:
        """Bring `ahead` up to date; to be called before a slice while the clock drifts."""
        self._stray = self._ahead() + self.blocked
        self.ahead = self._stray + self._start

    def block(self, seconds: float) -> None:
        """The program has blocked for so long, by its own clock.  What else its host could do comes after that."""
        engine = self._machine.engine
        if self._start and engine is not None:
            engine.suspend(self._machine.world.trap)
        self.blocked += seconds
        self._stray += seconds
        self.ahead = self._stray + self._start

    def unblock(self) -> float:
        """The slice is over: for how many seconds of the world the machine stands still."""
        seconds, self.blocked = self.blocked, 0.0
        self._stray -= seconds
        if self._start:
            self._stray = self._ahead()  # exactly: what rounding had left over would keep the host from waking in time
        self.ahead = self._stray + self._start
        return seconds / self.rate

    def in_world(self, deadline: float) -> float:
        """When the world reaches what this machine calls `deadline`: the first moment at which its clock is not before it."""
        if self.true:
            return deadline
        start = self._start
        moment = deadline - start
        if self._drifted:
            if not self.drifts:
                moment -= self._wrong
            elif deadline == inf:
                return inf
            else:
                moment = self._since + (moment - self._wrong - self._since) / self.rate
        elif moment + start >= deadline:
            return moment
        least = ulp(start) / 4  # what the clock can tell apart may be far more than what the world can
        while moment + (self._ahead_at(moment) + start) < deadline:
            moment = max(nextafter(moment, inf), moment + least)
        return moment

    def _ahead(self) -> float:
        return self._ahead_at(self._machine.world.now)

    def _ahead_at(self, moment: float) -> float:
        return self._wrong + (moment - self._since) * (self.rate - 1.0)
