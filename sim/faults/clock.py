"""Faults of a host's clocks.

Every safety property that does not depend on clocks must still hold.  These faults do not count against the budget.  The wall clock
(`time.time`, `datetime.now`) can jump at any moment.  The monotonic clock (`time.monotonic`, trio's sleeps and timeouts) can only drift.
"""

from collections.abc import Callable
from functools import partial
from math import copysign, inf, isfinite
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..cpu.timing import set_clock_rate
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, log_uniform, target_of
from .effects import watch_count
from .parameters import check_interval
lazy from ..fault_world import FaultMachine, FaultWorld
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["ClockDrift", "ClockFreeze", "ClockJump", "ClockSkew", "ClockStrobe", "clocks"]

_ROUNDING = 1e-9
"""The seconds by which rounding may carry an offset over its limit.  No wall clock shows so little."""


class _Clock(Fault, frozen=True):
    """The base class of clock faults."""

    target: str

    def strike(self, world: World) -> FaultOutcome:
        """Disturb the target's clock.  The effect outlasts a restart of its program."""
        return self._kp_disturb_targets(world, partial(self.disturb, world))

    def _kp_disturb_targets[MachineT: FaultMachine](self, world: FaultWorld[MachineT], disturb: Callable[[MachineT], None]) -> FaultOutcome:
        machines = world.resolve_several(self.target, world.strike_action)
        for machine in machines:
            disturb(machine)
        return FaultOutcome("struck", tuple(machine.name for machine in machines)) if machines else FaultOutcome("nothing")

    def disturb(self, world: World, machine: Machine) -> None:
        """Apply the fault to one machine's clock."""
        raise NotImplementedError

    def _kp_measure_offset(self) -> float:
        """Return the most seconds by which this fault puts the clock ahead.  They are negative if it falls behind."""
        raise NotImplementedError

    def _kp_reduce_offset(self, seconds: float) -> Self:
        """Return the fault that moves the clock by only `seconds`, in the same direction."""
        raise NotImplementedError

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        most = limits.max_offset or inf
        if abs(fault._kp_measure_offset()) <= most + _ROUNDING:
            return fault
        return fault._kp_reduce_offset(most)


class _Seconds(_Clock, frozen=True):
    """The base class of faults that shift the wall clock by `seconds`.  Positive values move it ahead."""

    for_real: ClassVar[bool] = True
    seconds: float = 1.0

    def __post_init__(self) -> None:
        if not isfinite(self.seconds) or not self.seconds:
            raise ValueError(f"seconds is {self.seconds!r}: it must be finite, and not 0")

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Shift the target's clock, also in a real run.  The effect outlasts a restart of its program."""
        return self._kp_disturb_targets(world, lambda machine: self.disturb(world, machine))

    def disturb[MachineT: FaultMachine](self, world: FaultWorld[MachineT], machine: MachineT) -> None:
        """Shift one machine's clock."""
        raise NotImplementedError

    def describe(self) -> str:
        """Return a description such as `clock-skew n1, 5 s ahead`."""
        return f"{self.kind()} {self.target}, {abs(self.seconds):g} s {'ahead' if self.seconds > 0 else 'behind'}"

    def _kp_measure_offset(self) -> float:
        return self.seconds

    def _kp_reduce_offset(self, seconds: float) -> Self:
        return msgspec.structs.replace(self, seconds=copysign(seconds, self.seconds))


class ClockSkew(_Seconds, frozen=True):
    """The wall clock is off by `seconds` until the fault ends (a manual change, a faulty time server)."""

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a shift of 10 ms to 1,000 s in either direction."""
        return cls(target=target_of(random, cast), seconds=_draw_shift(random), duration=duration_of(random))

    def disturb[MachineT: FaultMachine](self, world: FaultWorld[MachineT], machine: MachineT) -> None:
        """Shift the clock, and shift it back after `duration`."""
        _shift_wall_clock(machine, self.seconds)
        undo = partial(_shift_wall_clock, machine, -self.seconds)
        world.end_later(self.duration, watch_count(world, lambda: machine.clock.wall_readings, undo))


class ClockJump(_Seconds, frozen=True):
    """The wall clock jumps by `seconds` and is never corrected (a leap second, a step of the time daemon).

    `duration` is ignored.
    """

    _kp_length_field: ClassVar[str | None] = None

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a shift of 10 ms to 1,000 s in either direction."""
        return cls(target=target_of(random, cast), seconds=_draw_shift(random))

    def disturb[MachineT: FaultMachine](self, world: FaultWorld[MachineT], machine: MachineT) -> None:
        """Shift the clock permanently."""
        _watch_wall_clock(world, machine)
        _shift_wall_clock(machine, self.seconds)


class ClockStrobe(_Seconds, frozen=True):
    """The wall clock alternates between correct and `seconds` off, every `period` seconds (two competing time daemons)."""

    period: float = 0.05

    def __post_init__(self) -> None:
        super().__post_init__()
        check_interval("period", self.period)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a shift of 10 ms to 1,000 s in either direction, and a period of 1 to 500 ms."""
        period = log_uniform(random, 0.001, 0.5, 4)
        return cls(target=target_of(random, cast), seconds=_draw_shift(random), period=period, duration=duration_of(random))

    def disturb[MachineT: FaultMachine](self, world: FaultWorld[MachineT], machine: MachineT) -> None:
        """Toggle the shift until the fault ends."""
        wrong = [False]
        over = [False]
        stop_watching = _watch_wall_clock(world, machine)

        def flip() -> None:
            if not over[0]:
                wrong[0] = not wrong[0]
                _shift_wall_clock(machine, self.seconds if wrong[0] else -self.seconds)
                world.schedule_timer(world.now + self.period, machine, flip)

        def end() -> None:
            over[0] = True
            stop_watching()
            if wrong[0]:
                _shift_wall_clock(machine, -self.seconds)

        flip()
        world.end_later(self.duration, end)


class ClockFreeze(_Clock, frozen=True):
    """The wall clock stops until the fault ends, then jumps to the correct time (a suspended virtual machine)."""

    def disturb(self, world: World, machine: Machine) -> None:
        """Freeze the wall clock for `duration`."""
        machine.clock.freeze()
        world.end_later(self.duration, watch_count(world, lambda: machine.clock.wall_readings, lambda: _thaw_wall_clock(machine)))

    def _kp_measure_offset(self) -> float:
        return -self._kp_measure_length()

    def _kp_reduce_offset(self, seconds: float) -> Self:
        return msgspec.structs.replace(self, duration=seconds)


class ClockDrift(_Clock, frozen=True):
    """All clocks of a host run at `rate` times the normal speed (a bad oscillator).

    At 1.1 timeouts fire early, and at 0.9 leases last too long.  When the fault ends the rate returns to normal, but the accumulated error
    remains.
    """

    rate: float = 1.1

    def __post_init__(self) -> None:
        if not 0.01 <= self.rate <= 100.0 or self.rate == 1.0:
            raise ValueError(f"rate is {self.rate!r}: it must be from 0.01 to 100, and not 1")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a rate from half to twice the normal speed."""
        rate = random.choice([0.5, 0.8, 0.9, 0.99, 1.01, 1.1, 1.25, 2.0])
        return cls(target=target_of(random, cast), rate=rate, duration=duration_of(random))

    def describe(self) -> str:
        """Return a description such as `clock-drift n1, at 1.1 times the speed`."""
        return f"{self.kind()} {self.target}, at {self.rate:g} times the speed"

    def disturb(self, world: World, machine: Machine) -> None:
        """Change the rate for `duration`.  If drifts overlap, the latest change applies."""
        set_clock_rate(world, machine, self.rate)
        world.end_later(self.duration, lambda: set_clock_rate(world, machine, 1.0))

    def _kp_measure_offset(self) -> float:
        return (self.rate - 1.0) * self._kp_measure_length()

    def _kp_reduce_offset(self, seconds: float) -> Self:
        return msgspec.structs.replace(self, duration=round(seconds / abs(self.rate - 1.0), 12))

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        drift = limits.max_drift or inf
        fault = msgspec.structs.replace(self, rate=min(max(self.rate, 1.0 - drift), 1.0 + drift))
        return super(ClockDrift, fault)._kp_apply_limits(limits, cast)


def _watch_wall_clock[MachineT: FaultMachine](world: FaultWorld[MachineT], machine: MachineT) -> Callable[[], None]:
    """Count the fault being injected as effective only if the program reads its wall clock.  Return a function that stops watching."""
    return world.watch_effect(world.strike_action, lambda: machine.clock.wall_readings)


def _shift_wall_clock(machine: FaultMachine, seconds: float) -> None:
    machine.clock.offset += seconds
    if machine.processes is not None:
        machine.processes.notice_clock_change()


def _thaw_wall_clock(machine: Machine) -> None:
    machine.clock.thaw()
    if machine.processes is not None:
        machine.processes.notice_clock_change()


def _draw_shift(random: Random) -> float:
    return random.choice([-1, 1]) * log_uniform(random, 0.01, 1000.0, 3)


def clocks(
    *, hosts: Hosts = None, longest: float | None = None, max_offset: float | None = None, max_drift: float | None = None
) -> FaultMix:
    """Return a mix of `ClockSkew`, `ClockJump`, `ClockStrobe`, `ClockFreeze` and `ClockDrift` faults."""
    mix = ClockSkew.mix() | ClockJump.mix() | ClockStrobe.mix() | ClockFreeze.mix() | ClockDrift.mix()
    return mix.limit(hosts=hosts, longest=longest, max_offset=max_offset, max_drift=max_drift)
