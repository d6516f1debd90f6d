"""Decide which clock judges the dates of a certificate, and record the answers of the real clock.

This guess applies only without `wall_clock_start`.  It stays as it is for released programs.

A test dates a certificate either by the hosts' clock, which starts at `EPOCH`, or by the real one.  The real date is an input of the run,
so the schedule keeps its answer for each period of validity.  A replay reuses the answer for a kept certificate, and asks the real clock
about a new one.  One stored date or offset could not serve both.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Literal, NamedTuple

from ..devices.clock import EPOCH

__all__ = ["CertificateDates", "Period", "RealValidity", "Validity"]

Validity = Literal["valid", "expired", "not-yet-valid"]
RealValidity = tuple[int, int, Validity]
"""The start and the end of a period, and the real clock's answer."""

_HOUR, _DAY = 3600, 86_400
_FIRST_HOURS = 6 * _HOUR
_REAL_FROM = 1_796_083_200
"""2026-12-01.  A later start is real even if it is round, because some tools start a new certificate at midnight."""


class Period(NamedTuple):
    """The Unix times between which a certificate or a revocation list is valid."""

    start: int
    end: int

    def judge(self, now: float) -> Validity:
        """Return the validity at a Unix time, as OpenSSL decides it."""
        if now < self.start:
            return "not-yet-valid"
        return "valid" if now < self.end else "expired"


class CertificateDates:
    """The periods of one run that hosts have signed, and those that the real clock has judged."""

    def __init__(self, stored: Iterable[RealValidity] = ()) -> None:
        self._answers = {Period(start, end): validity for start, end, validity in stored}
        self._signed: set[Period] = set()

    def list_answers(self) -> tuple[RealValidity, ...]:
        """Return the value of `Schedule.certificates`."""
        return tuple((period.start, period.end, validity) for period, validity in self._answers.items())

    def note_signed(self, period: Period, now: float) -> None:
        """Note a period that a host has signed at its time `now`, unless the host has taken the real date from outside the run."""
        if period.start <= max(now, _REAL_FROM) or _is_round(period.start):
            self._signed.add(period)

    def is_signed(self, period: Period) -> bool:
        """Return True if a host is known to have dated a period by its own clock."""
        return period in self._signed

    def judge(self, period: Period, now: float, read_real_time: Callable[[], int]) -> Validity | None:
        """Return the validity by the real clock, or None if the host's time `now` decides."""
        if not self._is_real(period, now):
            return None
        if period not in self._answers:
            self._answers[period] = period.judge(read_real_time())
        return self._answers[period]

    def _is_real(self, period: Period, now: float) -> bool:
        if period in self._signed or now >= period.end:
            return False
        if period.start < EPOCH and not _is_from_process(period):  # a backdated start fits both clocks
            return now >= period.start and not _is_round(period.end)
        if now >= period.start:
            return False
        return period.start >= _REAL_FROM or not _is_round(period.start)


def _is_from_process(period: Period) -> bool:
    """Return True if a backdated period fits the first hour of a `prepare` command, which runs a day early, or of a process host."""
    if period.start < EPOCH - _DAY:
        return False
    return any(date % _DAY <= _HOUR for date in period)


def _is_round(date: int) -> bool:
    """Return True for a date that a test writes by hand or derives from the start of a run."""
    if date <= EPOCH + _FIRST_HOURS:
        return True
    if date < _REAL_FROM and date % _HOUR == 0:
        return True
    return (date + 1) % _DAY <= 60  # from 23:59:59 to 00:00:59
