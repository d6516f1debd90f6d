"""Digests of a disk's files, now and after a crash.

A crash sweep asks at every boundary of a run, and at most of them the disk has not changed.  So the answers are cached until it has.
"""

from . import DiskImage
from .states import CrashStates, crash_states, digest_after, digest_now

__all__ = ["Contents"]


class Contents:
    """Digests of one disk's files, names and contents.

    Call `operated` before asking whenever a program may have used the disk since the last question.
    """

    def __init__(self, disk: DiskImage) -> None:
        self._disk = disk
        self._seen: object = None
        self._written: bytes | None = None
        self._after: dict[str, bytes] = {}
        self._states: dict[tuple[int, int], CrashStates] = {}
        self.version = 0
        """A number that grows whenever `operated` finds a change."""

    def operated(self) -> None:
        """Drop the cached answers if the disk has changed.  Cost: constant, plus a look at every shared memory map."""
        seen = self._disk.version, self._disk.stores()
        if seen != self._seen:
            self._seen, self._written = seen, None
            self._after, self._states = {}, {}
            self.version += 1

    @property
    def pending(self) -> int:
        """The number of units that a power loss could lose now."""
        return self._disk.pending

    @property
    def written(self) -> bytes:
        """The digest of the files as programs read them, which is the state after a kill."""
        if self._written is None:
            self._written = digest_now(self._disk)
        return self._written

    @property
    def synced(self) -> bytes:
        """The digest of the state after a power loss that keeps no pending unit."""
        return self.after("none")

    def after(self, keep: str) -> bytes:
        """Return the digest of the state after a power loss with `keep` (see `sim/fs/power_loss.py`)."""
        if keep not in self._after:
            self._after[keep] = digest_after(self._disk, keep)
        return self._after[keep]

    def states(self, limit: int, samples: int) -> CrashStates:
        """Return `crash_states` of the disk.  The random samples differ after each change of the disk."""
        if (limit, samples) not in self._states:
            states = self._states[limit, samples] = crash_states(self._disk, limit, samples, self.version)
            self._after.update((keep, digest) for digest, keep in states.keeps.items())
        return self._states[limit, samples]
