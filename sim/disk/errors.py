"""The effects of active faults on the operations of one machine's disk.

Failures are raised as `OSError` with an `errno`, so programs can handle them as they would on a real disk.
"""

import errno
from math import fsum

import msgspec

__all__ = ["ActiveDiskEffects", "DiskEffect"]

_FAILURES = {
    "full": (errno.ENOSPC, ("mkdir",)),  # writes that need new space also fail; see `ActiveDiskEffects.full`
    "read": (errno.EIO, ("read",)),
    "write": (errno.EIO, ("write", "append", "truncate")),
    "fsync": (errno.EIO, ("fsync", "fsync_directory")),
}
"""For each kind of failure, its errno and the operations that it affects."""


class DiskEffect(msgspec.Struct, frozen=True):
    """The effect of one disk fault.

    Attributes:
        slow: Extra seconds per operation.
        fails: The kind of failure: `full`, `read`, `write`, `fsync`, or "" for none.
        lies: Whether `fsync` succeeds without syncing.
        write_offset: The offset in bytes that is added to each write.
    """

    slow: float = 0.0
    fails: str = ""
    lies: bool = False
    write_offset: int = 0


class ActiveDiskEffects:
    """The combined effect of the active faults on one disk.  `there` is True while any is active."""

    __slots__ = ("_fails", "_troubles", "full", "lies", "refused", "slow", "there", "write_offset")

    def __init__(self) -> None:
        self._troubles: list[DiskEffect] = []
        self._fails: set[str] = set()
        self.there = self.full = self.lies = False
        self.slow, self.write_offset = 0.0, 0
        self.refused: set[int] = set()
        """The numbers of the files that have run out of space since the disk became full."""

    def add(self, trouble: DiskEffect) -> None:
        """Activate the effect of a fault."""
        self._troubles.append(trouble)
        self._combine()

    def remove(self, trouble: DiskEffect) -> None:
        """Deactivate the effect of a fault."""
        self._troubles.remove(trouble)
        self._combine()

    def error(self, operation: str) -> int | None:
        """Return the errno with which `operation` fails now, or None."""
        for fails, (number, operations) in _FAILURES.items():
            if fails in self._fails and operation in operations:
                return number
        return None

    def _combine(self) -> None:
        self.there = bool(self._troubles)
        self.slow = fsum(trouble.slow for trouble in self._troubles)
        self._fails = {trouble.fails for trouble in self._troubles}
        self.full = "full" in self._fails
        if not self.full:
            self.refused.clear()
        self.write_offset = max((trouble.write_offset for trouble in self._troubles), default=0)
        self.lies = any(trouble.lies for trouble in self._troubles)
