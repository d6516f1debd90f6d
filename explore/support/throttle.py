"""Limit the progress lines that go to a file or a pipe, where no later line overwrites them."""

from __future__ import annotations

__all__ = ["LOG_INTERVAL", "Throttle"]

LOG_INTERVAL = 30.0
"""The fewest seconds between two progress lines without a terminal.  That shows a CI job to be alive, and does not bury its result."""


class Throttle:
    """The limit that all sources of progress on one stream share."""

    def __init__(self) -> None:
        self._due = float("-inf")

    def admit(self, now: float) -> bool:
        """Return True if a line may be written at `now`, in seconds, and count it as written."""
        if now < self._due:
            return False
        self._due = now + LOG_INTERVAL
        return True
