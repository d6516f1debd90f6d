"""Decide when an event loop runs late, and how long the jobs of worker threads take.

A loop is delayed only by a **stall** before one of its iterations, as when the operating system runs another process.  Everything that
becomes due during the stall is handled in that iteration, by the loop's own code.  So no timer is early, and no order that the loop
promises is broken.

A `DelayNoise` records each decision.  Its `what` is one of:

- `timer`: a timer is due, and the loop stalls briefly.
- `wakeup`: a socket, a message or a thread has woken the loop, and it stalls briefly.
- `timeout`: the loop stalls, or a job lasts, until a short timeout has expired.
- `job`: a job takes time, before or after its function runs.
- `pool`: no job of an asyncio task begins during the iteration that has submitted it.  Otherwise a new worker runs its job at once.
- `order`: asyncio handles the sockets that are ready together in reverse order.
- `mock`: a call of an `AsyncMock` suspends its task for one iteration.
- `cancel`: a block of `killpoint.cancellable` is cancelled between two iterations.

Each chance for a decision is counted whether or not it is taken, so a run with the decisions as overrides finds them under the same keys.
The drawn delays come out of an allowance, so that many small ones do not add up to a generous timeout.

Cost: a hash or two per iteration and a look at the stack per timer, and nothing in a run without these kinds of noise.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from math import inf
from typing import TYPE_CHECKING, NamedTuple, Protocol

from ..base.decisions import DelayNoise
from .deadlines import Deadline, list_forcible
from .expiries import ExpiryLog
from .loop_steps import LoopSteps

if TYPE_CHECKING:
    from ..noise import NoiseSource

__all__ = ["Allowance", "DelaySource", "Pending", "create_delay_source"]

Pending = Callable[[], Sequence[Deadline]]
"""Lists the pending timers.  It is called only when a decision needs them."""

_LEAST_LATENESS, _MOST_LATENESS = 0.001, 0.005
"""A timer is late by up to half of its length, but that limit stays between these seconds."""
_NEARBY = 0.003
"""A brief stall may last until the next timer, if that is due within these seconds."""
_SHORTEST_JOB, _LONGEST_JOB = 0.0001, 0.03
_SHORTEST_DELAY = 0.00001
_BRIEF_ALLOWANCE = 0.04
"""The seconds of brief stalls and jobs that a host can have in a row."""
_REFILL = 0.1
"""The share of virtual time by which an allowance grows again."""
_OVERRUN = 0.002
"""The seconds by which a job outlasts a timeout.  asyncio rounds its waits up to milliseconds."""
_OUTLASTING = 0.4
"""The probability that a job outlasts a timeout, as a share of the level of `jobs`."""
_CANCELLING = 0.2
"""The probability that a block is cancelled after an iteration, as a share of the level of `tasks`."""
_CHECK_INTERVAL = 0.05
"""The seconds after which a stall checks whether the recovery phase has begun."""


class _Limits(NamedTuple):
    """How far a host is disturbed.

    Attributes:
        timeout: The longest timeout that is made to expire, in seconds.
        rate: The factor on the probability of that.
        wakeup: The longest stall after a wake-up, in seconds.
    """

    timeout: float
    rate: float
    wakeup: float


_PROGRAM = _Limits(timeout=1.0, rate=1.0, wakeup=0.001)
"""For the only host of a world, such as a marked test."""
_SERVER = _Limits(timeout=1.0, rate=0.3, wakeup=0.005)
_CLUSTER = _Limits(timeout=0.1, rate=0.1, wakeup=0.005)
"""A longer stall would be a pause, which the scenario's faults and their budget may not allow."""
_CLIENT = _Limits(timeout=0.0, rate=0.0, wakeup=0.001)


class Allowance:
    """A token bucket of seconds."""

    def __init__(self, capacity: float) -> None:
        self._capacity = self._left = capacity
        self._time = -inf

    def available(self, now: float) -> float:
        """Return the seconds that can be spent at `now`."""
        self._left = min(self._capacity, self._left + _REFILL * (now - self._time))
        self._time = now
        return self._left

    def spend(self, seconds: float) -> None:
        """Take `seconds` out."""
        self._left -= seconds


class _World(Protocol):
    now: float
    noise: NoiseSource
    system: tuple[str, ...]
    clients: tuple[str, ...]


class _Block(Protocol):
    def _kp_cancel(self) -> None: ...
    def _kp_locate(self) -> str: ...


def create_delay_source(world: _World, host: str, role: str, incarnation: int) -> DelaySource | None:
    """Return the source of delays for a new incarnation, or None if the run has none."""
    noise = world.noise
    if (
        noise.levels.timers
        or noise.levels.jobs
        or noise.levels.mocks
        or noise.delays
        or (noise.observer is not None and noise.observer.sees_steps)
    ):
        return DelaySource(world, host, incarnation, _choose_limits(world, role))
    return None


def _choose_limits(world: _World, role: str) -> _Limits:
    if role in ("client", "outsider"):
        return _CLIENT
    if len(world.system) > 1:
        return _CLUSTER
    return _SERVER if world.clients else _PROGRAM


class DelaySource:
    """The delays of one incarnation.  Each `now` is the time by the clock of the deadlines.

    Attributes:
        iterations: The number of iterations that its loops have made.
        expiries: The log of expired timeouts, after `log_expiries`.
        steps: The count of its loops' steps.
        blocks: The open blocks that may be cancelled, each with its loop.
    """

    def __init__(self, world: _World, host: str, incarnation: int, limits: _Limits) -> None:
        self._world, self._noise = world, world.noise
        self._host, self._incarnation = host, incarnation
        self._limits = limits
        self._brief = Allowance(_BRIEF_ALLOWANCE)
        self._forced = Allowance(2 * self._limits.timeout)
        self._time = -1.0
        self._chances: dict[str, int] = {}  # at `_time`
        self.iterations = 0
        self.expiries: ExpiryLog | None = None
        self._is_punctual = False
        observer = world.noise.observer
        self._observer = observer if observer is not None and observer.sees_steps else None
        self.steps = LoopSteps(self._observer)
        self.blocks: dict[_Block, object] = {}

    def log_expiries(self) -> None:
        """Start a new log of expired timeouts.  Only a marked test needs one."""
        self.expiries = ExpiryLog()

    def be_punctual(self) -> None:
        """Make no further decision that takes time, because the program relies on exact timers."""
        self._is_punctual = True

    def choose_stall(self, now: float, pending: Pending, first: Deadline | None, *, woken: bool) -> float:
        """Return the seconds for which a loop stalls before its next iteration.

        Args:
            now: The loop's time.
            pending: Lists the loop's timers.
            first: Its earliest timer.
            woken: Whether the loop was idle before this iteration.
        """
        self.iterations += 1
        seconds = self._decide("timeout", self._noise.amount.timers, lambda a, b: self._draw_expiry(now, pending, a, b))
        if seconds is not None:
            return seconds
        if first is not None and first.end <= now:
            longest = min(max(first.length / 2, _LEAST_LATENESS), _MOST_LATENESS)
            return self._choose_lateness("timer", now, pending, longest, first.where)
        if woken:
            return self._choose_lateness("wakeup", now, pending, self._limits.wakeup, "")
        return 0.0

    def choose_duration(self, where: str) -> float:
        """Return the seconds for one part of a lookup that the line `where` has begun."""
        return self.choose_job_delay(where, None, has_run=False)[0]

    def choose_job_delay(self, where: str, task: object, *, has_run: bool) -> tuple[float, int]:
        """Return the seconds and `DelayNoise.steps` for one part of a job.  The task with this number has submitted it in the line `where`."""

        def draw(size: float, _unused: float) -> tuple[float, str]:
            return self._spend(_SHORTEST_JOB * (_LONGEST_JOB / _SHORTEST_JOB) ** size), where

        decision = self._find_decision("job", self._noise.amount.jobs, draw)
        if self._observer is not None and not self._is_punctual:
            self._observer.on_job(self._describe_last_chance("job", where), task, has_run=has_run)
        return (0.0, 0) if decision is None else (decision.seconds, decision.steps)

    @cached_property
    def starts_jobs_late(self) -> bool:
        """Whether the schedule has the decision `pool`, which holds for the whole incarnation."""
        decision = self._noise.delays.get(("delay", self._host, self._incarnation, "pool", 0.0, 0))
        if decision is not None and self._noise.keep:
            self._noise.kept.append(decision)
        return decision is not None

    def open_block(self, block: _Block, loop: object) -> None:
        """Let `cancel_block` cancel a block of this loop."""
        self.blocks[block] = loop

    def close_block(self, block: _Block) -> None:
        """Forget a block."""
        self.blocks.pop(block, None)

    def cancel_block(self, loop: object) -> bool:
        """Decide whether to cancel a block between two iterations of its loop, and do so.  Return True if one is cancelled."""
        for block in [block for block, owner in self.blocks.items() if owner is loop]:
            where = block._kp_locate()
            decision = self._find_decision("cancel", self._noise.amount.tasks * _CANCELLING, lambda _a, _b, where=where: (0.0, where))  # type: ignore[misc]
            if self._observer is not None:
                self._observer.on_cancellable(self._describe_last_chance("cancel", where))
            if decision is not None:
                self.close_block(block)
                block._kp_cancel()
                return True
        return False

    def _describe_last_chance(self, what: str, where: str) -> DelayNoise:
        return DelayNoise(self._host, self._incarnation, what, self._time, self._chances[what] - 1, 0.0, where)

    def choose_overrun(self, now: float, pending: Pending) -> float:
        """Return the further seconds that a job takes in order to outlast a timeout, or 0."""

        def draw(which: float, _unused: float) -> tuple[float, str] | None:
            timeout = self._pick_timeout(now, pending, which)
            return None if timeout is None else self._force(timeout, now, _OVERRUN)

        return self._decide("timeout", self._noise.amount.jobs * self._limits.rate * _OUTLASTING, draw) or 0.0

    def reverses_sockets(self) -> bool:
        """Decide whether the sockets that are ready together are handled in reverse order."""
        return self._decide("order", self._noise.amount.timers, lambda _a, _b: (0.0, "")) is not None

    def suspends_mock(self, where: str) -> bool:
        """Decide whether the call of an `AsyncMock` in the line `where` waits for an iteration."""
        return self._decide("mock", self._noise.amount.mocks, lambda _a, _b: (0.0, where)) is not None

    def note_expired(self, now: float, pending: Pending, idle: float = inf) -> None:
        """Log the timeouts that are due.  `idle` is the number of seconds until another thread wakes up."""
        if self.expiries is not None:
            self.expiries.add_expired(self._world.now, now, pending(), idle)

    def next_check(self, now: float, end: float) -> float | None:
        """Return when a delay that lasts until `end` must call this again, or None if it is over.  The recovery phase ends it."""
        if now >= end or self._noise.calmed:
            return None
        return min(end, now + _CHECK_INTERVAL)

    def _decide(self, what: str, level: float, draw: Callable[[float, float], tuple[float, str] | None]) -> float | None:
        """Return the seconds of the result of `_find_decision`, or None."""
        decision = self._find_decision(what, level, draw)
        return None if decision is None else decision.seconds

    def _find_decision(self, what: str, level: float, draw: Callable[[float, float], tuple[float, str] | None]) -> DelayNoise | None:
        """Count one chance, and return its decision, or None if it has none.

        Without an override, `draw` is called with probability `level`.  It turns two random numbers into seconds and a line, or declines.
        """
        if self._is_punctual and what not in ("order", "mock", "cancel"):
            return None
        noise, time = self._noise, self._world.now
        if time != self._time:
            self._time = time
            self._chances.clear()
        ordinal = self._chances.get(what, 0)
        self._chances[what] = ordinal + 1
        decision = noise.delays.get(("delay", self._host, self._incarnation, what, time, ordinal))
        if decision is None and level:
            whether, first, second, _ = noise.draw(f"l|{self._host}|{self._incarnation}|{what}|{time!r}|{ordinal}")
            if whether < level and (drawn := draw(first, second)) is not None:
                decision = DelayNoise(self._host, self._incarnation, what, time, ordinal, *drawn)
        if decision is None:
            return None
        if noise.keep or what in ("timeout", "cancel"):  # the summary of a marked test distinguishes such runs
            noise.kept.append(decision)
        if self.expiries is not None and what == "timeout":
            self.expiries.add_delay(time, decision.seconds)
        return decision

    def _choose_lateness(self, what: str, now: float, pending: Pending, longest: float, where: str) -> float:
        def draw(size: float, aim: float) -> tuple[float, str]:
            # Chance alone would rarely put a timer into the same iteration as another event.
            gaps = [each.end - now for each in pending() if now < each.end <= now + _NEARBY] if aim < 0.5 else []
            if gaps:
                return self._spend(min(gaps) + _SHORTEST_DELAY), where
            return self._spend(longest * size), where

        return self._decide(what, self._noise.amount.timers, draw) or 0.0

    def _spend(self, wanted: float) -> float:
        """Return the seconds of a brief delay.  They shrink with the allowance, and still reorder events when it is used up."""
        half = self._brief.available(self._world.now) / 2
        if wanted > half:
            wanted = max(half, 0.0) * (0.5 + 0.5 * min(wanted / _LONGEST_JOB, 1.0))
        seconds = round(max(wanted, _SHORTEST_DELAY), 6)
        self._brief.spend(seconds)
        return seconds

    def _draw_expiry(self, now: float, pending: Pending, which: float, whether: float) -> tuple[float, str] | None:
        if whether >= self._limits.rate:
            return None
        timeout = self._pick_timeout(now, pending, which)
        # The probability falls with the age of the timeout, or it would always expire at one of its first awaits.
        if timeout is None or whether >= self._limits.rate * 3 / (5 + self.iterations - timeout.iteration):
            return None
        return self._force(timeout, now, _SHORTEST_DELAY)

    def _pick_timeout(self, now: float, pending: Pending, which: float) -> Deadline | None:
        """Return one of the timeouts that may be forced.  Prefer early ones, because all earlier ones expire too."""
        available = self._forced.available(self._world.now)
        timeouts = [each for each in list_forcible(pending(), now, self._limits.timeout) if each.end - now <= available]
        return timeouts[int(which**2 * len(timeouts))] if timeouts else None

    def _force(self, timeout: Deadline, now: float, beyond: float) -> tuple[float, str]:
        seconds = round(timeout.end - now + beyond, 6)
        self._forced.spend(seconds)
        return seconds, timeout.where
