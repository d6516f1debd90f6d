"""Record which timeouts have expired, so that a marked test can distinguish the error of a forced timeout from that of a real one.

A timeout counts as forced if it expired during a forced delay.  It also does if such delays took much of its time, and the program was
still at work when it expired.  Any other timeout would have expired anyway, as a guard around a hang does.
"""

from __future__ import annotations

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
        deliveries: The effects of the program's own asyncio timers that have expired, the oldest first.
    """

    def __init__(self) -> None:
        self._delays: list[tuple[float, float]] = []
        self._expiries: list[_Expiry] = []
        self.deliveries: list[Delivery] = []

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

    def list_forced_deliveries(self, matches: Callable[[Deadline], bool]) -> list[Delivery]:
        """Return the deliveries of the forced timeouts that `matches` accepts."""
        forced = [expiry.timeout for expiry in self._expiries if expiry.is_forced and matches(expiry.timeout)]
        return [delivery for delivery in self.deliveries if any(delivery.timeout is timeout for timeout in forced)]

    def is_latest_forced(self, matches: Callable[[Deadline], bool]) -> bool:
        """Return True if the latest expired timeout that `matches` accepts was forced."""
        return next((expiry.is_forced for expiry in reversed(self._expiries) if matches(expiry.timeout)), False)
