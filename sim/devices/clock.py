"""The clocks of one machine, as its programs read them.

All three clocks advance together and may run fast or slow.  They differ in their origin:

- The **wall** clock gives the date plus an offset.  Faults can change the offset or freeze the clock.
- The **monotonic** clock counts from power-on, so it restarts after a power loss.
- **trio's** clock, which deadlines use, has a different origin in each process.

A program that compares times from different hosts, boots or processes therefore fails at once, as it would on real machines.

No program sees the world's time directly.  trio's clock reads `world.now + ahead`.  `ahead` is updated when a process starts, and before
each slice if the clock drifts.

Origins are whole numbers, so that all clocks round alike.  trio's clock is never ahead of the monotonic clock.  Sleeping for a remainder
computed from the monotonic clock therefore always advances time.
"""

from collections.abc import Callable
from math import floor, inf, nextafter, ulp
from typing import Protocol

__all__ = ["EPOCH", "UPTIME", "MachineClock"]

EPOCH = 1_767_225_600.0
"""The wall-clock time at which a world starts without `wall_clock_start`: 2026-01-01 00:00:00 UTC."""

UPTIME = 32_768
"""The longest uptime of a machine at the start of a run, in seconds.  It is a power of two, so that all hosts' clocks round alike."""

REBOOTED = 64
"""The longest uptime of a machine whose program starts after a power loss, in seconds."""

TICK = 6 * 2.0**-22
"""The least distance of two readings of a wall clock, in seconds.  It is above a microsecond, and exact in a float of Unix time."""

_UNREPORTED = 16 * TICK
"""The most lead that a process host may not have reported yet, in seconds.  See `REPORTED_TICKS` in clocks.c."""

_TIMEOUT_ROUNDING = 0.002
"""The most seconds by which a timer is due before its host's deadline.  A selector and `epoll` each round up to milliseconds."""

_BY_HOST, _BY_NUMBER, _BY_SEED = 0x9E3779B9, 0x6A09E667, 0x9E3779B97F4A7C15
"""Fractional parts of irrational numbers.  Their multiples spread evenly, which keeps clock origins apart."""


class _World(Protocol):
    now: float
    seed: int
    uptime: int
    linked_clocks: list[MachineClock] | None


class _Disk(Protocol):
    @property
    def legacy(self) -> bool: ...


class _Host(Protocol):
    index: int
    incarnation: int
    bound: float
    heard_at: float

    @property
    def world(self) -> _World: ...
    @property
    def disk(self) -> _Disk: ...
    def suspend(self) -> None: ...


class MachineClock:
    """The clocks of one machine.

    Attributes:
        epoch: The Unix time at which the wall clock starts.
        ahead: Seconds by which trio's clock is ahead of the world's time.
        offset: Seconds by which faults have shifted the wall clock.
        blocked: Seconds that the program has spent in blocking calls during the current slice.  All clocks include them.
        send_delay: Seconds of world time by which a busy loop has delayed the later messages of the current slice.
        on_block: Called after a blocking call of the event loop has advanced the clocks.
        highest_lead: The most seconds by which repeated readings have put the wall clock ahead.  See `choose_lead`.
    """

    __slots__ = (
        *("_boots", "_drifted", "_frozen", "_machine", "_monotonic", "_readings", "_since", "_start", "_stray", "_switched_on", "_wrong"),
        *("_last_reading", "_lead", "_lead_at", "ahead", "blocked", "drifts", "highest_lead", "offset", "rate", "true", "wall_readings"),
        *("epoch", "on_block", "send_delay"),
    )

    def __init__(self, machine: _Host, epoch: int | None = None) -> None:
        self.epoch = EPOCH if epoch is None else float(epoch)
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
        self._last_reading = -inf
        self._lead = self.highest_lead = 0.0
        self._lead_at = 0.0  # the latest `_elapsed()` at which the program may have seen the lead
        self.ahead = 0.0
        self.blocked = self.send_delay = 0.0
        self.on_block: Callable[[], None] | None = None
        self.drifts = False
        self.offset = 0.0
        self.rate = 1.0
        self.wall_readings = 0
        self.true = True
        """True while trio's clock equals the world's time."""
        if machine.world.linked_clocks is not None:
            machine.world.linked_clocks.append(self)
        if machine.world.now < 0:  # a world with a set-up starts early
            self._wrong = -machine.world.now
            self.run_at(1.0)

    def begin(self, *, switched_on: bool) -> None:
        """Choose the clock origins for a new process.  `switched_on` means that the machine has just been powered on."""
        uptime = self._machine.world.uptime
        if not uptime:
            return
        if self.drifts:
            self.update()
        if switched_on:
            self._boots += 1
            self._switched_on = -float(floor(self._elapsed()))
        span = REBOOTED if self._boots else uptime
        # Keep trio's clock behind the monotonic clock: they start in the third and the fourth quarter of the span.
        self._monotonic = self._switched_on + span * 3 // 4 + self._origin_offset(self._boots, span * 3 // 16)
        self._start = self._switched_on + span // 2 + self._origin_offset(self._machine.incarnation, span // 4)
        self.true = False
        self.ahead = self._stray + self._start

    def set_trio_clock(self, reading: float) -> None:
        """Let trio's clock read `reading` seconds now, and leave the other clocks as they are."""
        ahead = reading - self._machine.world.now
        self._start += ahead - self.ahead
        self.ahead = ahead
        self.true = False

    def _origin_offset(self, number: int, size: int) -> int:
        """Return an integer below `size` that depends on the seed, the host and `number`."""
        world = self._machine.world
        spread = (world.seed * _BY_SEED >> 32) + self._machine.index * _BY_HOST + number * _BY_NUMBER
        return (spread & 0xFFFF_FFFF) * size >> 32

    def _elapsed(self) -> float:
        """Return the seconds since the world started, as measured by this machine."""
        return self._machine.world.now + self._stray

    def monotonic(self) -> float:
        """Return the seconds since the machine was powered on."""
        return self._machine.world.now + self.ahead + (self._monotonic - self._start)

    def wall(self) -> float:
        """Return this machine's Unix time in seconds, and count the reading as the program's."""
        self.wall_readings += 1
        return self.timestamp()

    def read_distinct(self) -> float:
        """Return `wall()`, at least `TICK` after the last such reading, because programs make names and orders of these readings."""
        self.wall_readings += 1
        if self._frozen is None:
            # This repeats `timestamp`, because the calls would cost more than the arithmetic.
            base = self.epoch + (self._machine.world.now + self._stray)
            reading = base + self._lead + self.offset
            if 0.0 <= reading - self._last_reading < TICK and not self._machine.disk.legacy:
                self.stagger()
                self.add_lead(TICK)
                reading = base + self._lead + self.offset
        else:
            reading = self.timestamp()
        self._last_reading = reading
        return reading

    def stagger(self) -> None:
        """Begin the lead at a value of this host's own.  Replicas that seed their election timeouts from equal readings never agree."""
        if not self._lead and self._machine.world.linked_clocks is None:
            self.add_lead(max(self._machine.index, 0) * TICK)

    def add_lead(self, seconds: float) -> None:
        """Advance this machine's wall clock for repeated readings."""
        linked = self._machine.world.linked_clocks
        if linked is not None:
            for clock in linked:
                clock._lead += seconds
            return
        self._lead += seconds
        if self._lead > self.highest_lead:
            self.highest_lead = self._lead
            self._lead_at = self._elapsed()

    def timestamp(self) -> float:
        """Return this machine's Unix time in seconds, for the simulator's own use."""
        if self._frozen is not None:
            return self._frozen + self.offset
        return self.epoch + self._elapsed() + self._lead + self.offset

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

    # -- faults -----------------------------------------------------------------------------------

    def run_at(self, rate: float) -> None:
        """Make the clocks advance `rate` seconds per second of world time from now on."""
        self._wrong = self._ahead()
        self._since = self._machine.world.now
        self.rate = rate
        self.drifts = rate != 1.0
        self._drifted = True
        self.true = False
        self.update()

    @property
    def is_frozen(self) -> bool:
        """Whether the wall clock is stopped."""
        return self._frozen is not None

    def freeze(self) -> None:
        """Stop the wall clock."""
        self._frozen = self.epoch + self._elapsed() + self._lead

    def thaw(self) -> None:
        """Restart the wall clock at the time that it would have reached without the freeze."""
        self._frozen = None

    # -- used by the world ------------------------------------------------------------------------

    def update(self) -> None:
        """Recompute `ahead`.  Call this before each slice while the clock drifts."""
        self._stray = self._ahead() + self.blocked
        self.ahead = self._stray + self._start

    def choose_lead(self) -> None:
        """Decide how far earlier readings put the wall clock ahead in the next slice.

        A slice that only handles another host's data drops the lead.  Otherwise a busy server would drift away from its peers, and one
        extra reading would shift all its later timestamps.  Any other slice may end a sleep, which must not seem too short.
        """
        machine, elapsed = self._machine, self._elapsed()
        now = machine.world.now
        if machine.heard_at == now and machine.bound > now + self.ahead + _TIMEOUT_ROUNDING:
            # Whole ticks are exact, and half of the time that has passed leaves the clock moving forward.
            ticks = int((elapsed - self._lead_at) / (2 * TICK))
            self._lead = max(0.0, self._lead - max(ticks, 0) * TICK)
        else:
            self._lead = self.highest_lead
        self._lead_at = elapsed

    def keep_causal_order(self, sender: MachineClock, transit: float) -> None:
        """Advance the wall clock if the sender's lead would make data seem to arrive before it was sent, `transit` seconds ago.

        That takes hundreds of repeated readings, as in a busy wait.
        """
        lead_at_send = min(sender.highest_lead, sender._lead + transit / 2)  # an upper bound; see `choose_lead`
        if lead_at_send <= transit:
            return
        if self.drifts:
            self.update()
        self.choose_lead()
        self.add_lead(max(0.0, lead_at_send - transit + min(_UNREPORTED, transit) - self._lead))

    def watch_blocking(self, callback: Callable[[], None]) -> None:
        """Set `on_block`."""
        self.on_block = callback

    def block(self, seconds: float) -> None:
        """Account for a blocking call of `seconds` by the host's clock.  The host's other tasks run only after that time."""
        if self._start:
            self._machine.suspend()
        self.run_ahead(seconds)
        if self.on_block is not None:
            self.on_block()

    def run_ahead(self, seconds: float) -> None:
        """Advance the host's clocks without ending its slice.  The machine then pauses until the world has caught up."""
        self.blocked += seconds
        self._stray += seconds
        self._lead_at = self._elapsed()
        self.ahead = self._stray + self._start

    def delay_sends(self) -> None:
        """Let the next messages leave at the time that the host's clocks have reached, so that none arrives before it was sent."""
        self.send_delay = self.blocked / self.rate

    def unblock(self) -> float:
        """Reset `blocked` at the end of a slice.  Return how long the machine must pause, in seconds of world time."""
        seconds, self.blocked = self.blocked, 0.0
        self.send_delay = 0.0
        self._stray -= seconds
        if self._start:
            self._stray = self._ahead()  # recompute, because a rounding error would make the host wake late
        self.ahead = self._stray + self._start
        return seconds / self.rate

    def in_world(self, deadline: float) -> float:
        """Convert a deadline on trio's clock to the earliest world time at which that clock has reached it."""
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
        least = ulp(start) / 4  # the host's clock may be much coarser than the world's
        while moment + (self._ahead_at(moment) + start) < deadline:
            moment = max(nextafter(moment, inf), moment + least)
        return moment

    def _ahead(self) -> float:
        return self._ahead_at(self._machine.world.now)

    def _ahead_at(self, moment: float) -> float:
        return self._wrong + (moment - self._since) * (self.rate - 1.0)
