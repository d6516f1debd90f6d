"""Record which timeouts have expired, so that a marked test can distinguish the error of a forced timeout from that of a real one.

A timeout counts as forced if it expired during a forced delay.  It also does if such delays took much of its time, and the program was
still at work when it expired.  Any other timeout would have expired anyway, as a guard around a hang does.
"""

from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Callable, Container, Sequence
from typing import NamedTuple

from .deadlines import Deadline, Origin
from .deliveries import Delivery

__all__ = ["ExpiryLog"]

_MUCH = 0.25
"""The share of a timeout that forced delays must take in order to explain its expiry."""
_SOON = 0.1
"""The seconds after a forced delay within which the program's own `raise TimeoutError` is taken for its result."""
_TOLERANCE = 1e-6


class _Expiry(NamedTuple):
    timeout: Deadline
    is_forced: bool


class ExpiryLog:
    """The forced delays and the expired timeouts of one incarnation.  Each `time` is the world's.

    Attributes:
        followed: The deliveries whose task has not run since their timer was due.
    """

    def __init__(self) -> None:
        self._delays: list[tuple[float, float]] = []
        self._expiries: list[_Expiry] = []
        self._deliveries: dict[int, Delivery] = {}  # of the timers that were due, by the address of their timeout
        self._owners: dict[int | None, object] = {}  # the latest task with an own timer, by the address of its outermost frame
        self.followed: list[Delivery] = []

    def add_delay(self, time: float, seconds: float) -> None:
        """Record a delay that lasts until a timeout has expired."""
        self._delays.append((time, time + seconds))

    def add_expired(self, time: float, now: float, pending: Sequence[Deadline], idle: float) -> None:
        """Record the timeouts among `pending` that are due at `now`, by their own clock.  No other thread wakes for `idle` seconds."""
        for deadline in pending:
            if deadline.kind != "timeout" or deadline.end > now + _TOLERANCE:
                continue
            start, end = deadline.start - now + time, deadline.end - now + time
            others = [other.end - now for other in pending if other.kind != "timeout" or other.end > now + _TOLERANCE]
            self._expiries.append(_Expiry(deadline, self._is_forced(start, end, min([idle, *others]))))

    def add_own_timer(self, delivery: Delivery) -> None:
        """Record that the program sets a timer.  An earlier task whose frame had the same address is gone then."""
        self._owners[delivery.timeout.cancelled] = delivery.task

    def begin_iteration(self, loop: object, due: Sequence[Delivery]) -> None:
        """Update the deliveries before an iteration of a loop, and add those of the timers that are due in it."""
        for delivery in self.followed:
            delivery.begin_iteration(loop)
        for delivery in due:
            delivery.note_due()
            self._deliveries[id(delivery.timeout)] = delivery
        self.followed = [delivery for delivery in (*self.followed, *due) if delivery.is_followed]

    def _is_forced(self, start: float, end: float, idle: float) -> bool:
        if any(first < end <= last + _TOLERANCE for first, last in self._delays):
            return True
        lost = sum(max(min(last, end) - max(first, start), 0.0) for first, last in self._delays)
        return lost > 0 and lost >= _MUCH * (end - start) and idle <= lost

    @property
    def has_delays(self) -> bool:
        """Whether any timeout was forced."""
        return bool(self._delays)

    def follows_delay(self, time: float) -> bool:
        """Return True if a forced delay has only just ended."""
        return any(time <= last + _SOON for _, last in self._delays)

    def has_expired(self, origins: Container[Origin | None]) -> bool:
        """Return True if a timeout with one of these origins has expired."""
        return any(expiry.timeout.origin in origins for expiry in self._expiries)

    def has_fired_for(self, timeout: Deadline, frames: Container[int]) -> bool:
        """Return True if the program's own timer has fired for a task whose outermost frame has one of these addresses."""
        delivery = self._deliveries.get(id(timeout))
        if delivery is None or delivery.is_averted:
            return False
        return timeout.cancelled in frames and self._owners[timeout.cancelled] is delivery.task

    def list_forced_deliveries(self, matches: Callable[[Deadline], bool]) -> list[Delivery]:
        """Return the deliveries of the forced timeouts that `matches` accepts.  It must accept only timers that have fired."""
        return [self._deliveries[id(expiry.timeout)] for expiry in self._expiries if expiry.is_forced and matches(expiry.timeout)]

    def is_latest_forced(self, matches: Callable[[Deadline], bool]) -> bool:
        """Return True if the latest expired timeout that `matches` accepts was forced."""
        return next((expiry.is_forced for expiry in reversed(self._expiries) if matches(expiry.timeout)), False)
