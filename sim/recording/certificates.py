"""Decide which clock judges the dates of a certificate, and record the answers of the real clock.

With `wall_clock_start`, only the hosts' clocks count.  Without it, the clock that dated a certificate judges it: a host's clock if the
simulation created the certificate, and otherwise the real clock.

The real date is an input of the run,
so the schedule keeps its answer for each period of validity.  A replay reuses the answer for a kept certificate, and asks the real clock
about a new one.  One stored date or offset could not serve both.
"""

from collections.abc import Callable, Iterable
from typing import Literal, NamedTuple

from ..devices.clock import EPOCH

__all__ = ["CertificateDates", "Period", "RealValidity", "Validity"]

Validity = Literal["valid", "expired", "not-yet-valid"]
RealValidity = tuple[int, int, Validity]
"""The start and the end of a period, and the real clock's answer."""

_PREPARED_AT = EPOCH - 86_400
"""The Unix time at which `prepare` commands run."""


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

    def note_signed(self, period: Period) -> None:
        """Note a period that an in-process host has signed."""
        self._signed.add(period)

    def is_simulated(self, period: Period, now: float, *, has_processes: bool) -> bool:
        """Return True if the simulation has created a certificate by the time `now`.

        The signatures of process hosts and `prepare` commands cannot be observed, so theirs are the periods that start in simulated time.
        """
        if period in self._answers:
            return False
        return period in self._signed or (has_processes and _PREPARED_AT <= period.start <= now)

    def judge(self, period: Period, read_real_time: Callable[[], int]) -> Validity:
        """Return the validity by the real clock."""
        if period not in self._answers:
            self._answers[period] = period.judge(read_real_time())
        return self._answers[period]
