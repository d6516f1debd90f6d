"""Track whether commits fail, and log that at a bounded rate.  Callers pass the time, in seconds of a monotonic clock."""

from collections.abc import Callable
from math import inf

__all__ = ["LOG_INTERVAL", "PROBE_INTERVAL", "CommitFailures"]

LOG_INTERVAL = 10.0
"""Minimum seconds between two lines about failed commits.  At most one line about a recovery follows each."""

PROBE_INTERVAL = 1.0
"""Minimum seconds from a failed commit or probe to the next probe of the disk."""


class CommitFailures:
    """The failed commits of an engine."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self.failing = False
        """Whether the last write failed."""
        self.pending = False
        """Whether a success must be recorded, because commits are failing or some failures are not logged yet."""
        self.size = 0
        """The bytes of the last failed write."""
        self.on_change: Callable[[], None] = lambda: None
        """Called when `failing` has changed."""
        self._log = log
        self._unlogged = 0
        self._reason = ""
        self._announced = False
        self._logged_at = -inf
        self._tried_at = -inf

    def record_failure(self, commits: int, size: int, reason: str, now: float) -> None:
        """Record that a write of `size` bytes has failed for this many commits."""
        self._unlogged += commits
        self._reason = reason
        self._tried_at = now
        self.size = size
        self.pending = True
        self._log_failures_if_due(now)
        self._set_failing(failing=True)

    def record_failed_probe(self, now: float) -> None:
        """Record that the disk still takes no writes."""
        self._tried_at = now
        self._log_failures_if_due(now)

    def record_success(self, now: float) -> None:
        """Record a successful commit or probe."""
        self._log_failures_if_due(now)
        if self._announced:
            more = f"; {self._unlogged} more had failed" if self._unlogged else ""
            self._log(f"commits can be written again{more}")
            self._announced, self._unlogged = False, 0
        self.pending = self._unlogged > 0
        self._set_failing(failing=False)

    def is_probe_due(self, now: float) -> bool:
        """Return whether commits were failing, and nothing has tried the disk for `PROBE_INTERVAL`."""
        return self.failing and now - self._tried_at >= PROBE_INTERVAL

    def log_remaining(self) -> None:
        """Log the failures that the bound has held back."""
        if self._unlogged:
            commits = "1 commit" if self._unlogged == 1 else f"{self._unlogged} commits"
            self._log(f"{commits} failed: {self._reason}; check the free space, the limits and the disk of the data directory")
            self._announced, self._unlogged = True, 0

    def _log_failures_if_due(self, now: float) -> None:
        if self._unlogged and now - self._logged_at >= LOG_INTERVAL:
            self._logged_at = now
            self.log_remaining()

    def _set_failing(self, *, failing: bool) -> None:
        if failing != self.failing:
            self.failing = failing
            self.on_change()
