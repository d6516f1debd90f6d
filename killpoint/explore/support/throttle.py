"""Limit the progress lines that go to a file or a pipe, where no later line overwrites them."""

__all__ = ["LOG_INTERVAL", "PYTEST_INTERVAL", "Throttle"]

LOG_INTERVAL = 30.0
"""The fewest seconds between two progress lines without a terminal.  That shows a CI job to be alive, and does not bury its result."""


PYTEST_INTERVAL = 60.0
"""The seconds between two lines of a test without a terminal.  A usual search on an idle core prints none."""


class Throttle:
    """The limit that all sources of progress on one stream share.  It admits no line before `due`."""

    def __init__(self, interval: float | None = None, due: float = float("-inf")) -> None:
        self._interval = interval
        self._due = due

    def admit(self, now: float) -> bool:
        """Return True if a line may be written at `now`, in seconds, and count it as written."""
        if now < self._due:
            return False
        self._due = now + (self._interval or LOG_INTERVAL)
        return True
