"""Record which timeouts have expired, so that a marked test can distinguish the error of a forced timeout from that of a real one.

A timeout counts as forced if it expired during a forced delay.  It also does if such delays took much of its time, and the program was
still at work when it expired.  Any other timeout would have expired anyway, as a guard around a hang does.

An error belongs to the latest timeout that a frame of its traceback has set.
"""

from __future__ import annotations

import traceback
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import trio

from ..base.frames import is_installed, is_program
from .deadlines import Deadline, Origin, identify_origin

__all__ = ["ExpiryLog"]

_TIMEOUTS = (TimeoutError, trio.TooSlowError)
_MUCH = 0.25
"""The share of a timeout that forced delays must take in order to explain its expiry."""
_SOON = 0.1
"""The seconds after a forced delay within which the program's own `raise TimeoutError` is taken for its result."""
_TOLERANCE = 1e-6


class _Expiry(NamedTuple):
    origin: Origin | None
    is_forced: bool


class ExpiryLog:
    """The forced delays and the expired timeouts of one incarnation.  Each `time` is the world's."""

    def __init__(self) -> None:
        self._delays: list[tuple[float, float]] = []
        self._expiries: list[_Expiry] = []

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
            self._expiries.append(_Expiry(deadline.origin, self._is_forced(start, end, min([idle, *others]))))

    def _is_forced(self, start: float, end: float, idle: float) -> bool:
        if any(first < end <= last + _TOLERANCE for first, last in self._delays):
            return True
        lost = sum(max(min(last, end) - max(first, start), 0.0) for first, last in self._delays)
        return lost > 0 and lost >= _MUCH * (end - start) and idle <= lost

    def explains(self, error: BaseException, time: float) -> bool:
        """Return True if a forced timeout has raised an error, or every error of a group."""
        if isinstance(error, BaseExceptionGroup):
            return all(self.explains(member, time) for member in error.exceptions)
        if not self._delays or not _is_timeout(error):
            return False
        raised = [each for each in _list_chain(error) if not _is_raised_by_own_code(each)]
        if not raised:  # the program has looked at a timeout that does not raise, or at the clock
            return any(time <= last + _SOON for _, last in self._delays)
        origins = {identify_origin(frame, line) for each in raised for frame, line in traceback.walk_tb(each.__traceback__)} - {None}
        candidates = [expiry for expiry in self._expiries if expiry.origin in origins] or self._expiries
        return bool(candidates) and candidates[-1].is_forced


def _is_timeout(error: BaseException) -> bool:
    """Return True for a timeout's error, or for one such as `redis.TimeoutError` with which a package has replaced it."""
    if isinstance(error, _TIMEOUTS):
        return True
    if "Timeout" not in type(error).__name__ or _is_raised_by_own_code(error):
        return False
    return isinstance(error.__cause__ or error.__context__, _TIMEOUTS)


def _list_chain(error: BaseException | None) -> Iterator[BaseException]:
    """Yield a timeout's error, and the errors of timeouts from which it was raised."""
    seen: list[BaseException] = []
    while error is not None and _is_timeout(error) and not any(error is each for each in seen):
        seen.append(error)
        yield error
        error = error.__cause__ or error.__context__


def _is_raised_by_own_code(error: BaseException) -> bool:
    filenames = [frame.f_code.co_filename for frame, _line in traceback.walk_tb(error.__traceback__)]
    return bool(filenames) and is_program(filenames[-1]) and not is_installed(filenames[-1])
