"""The write lock of an index.  It is an operating-system lock, so it is released when its process exits.

The owner writes its activity into the file `lock`, and clears it on a clean exit.  An unlocked file that names an activity therefore
indicates a crash.
"""

import os
from contextlib import suppress
from pathlib import Path

from ...properties._support.syncing import sync_file
from ..wal.ordinary import try_lock
from .errors import BusyError

__all__ = ["Lock", "read_crashed_activity"]

FILE = "lock"


class Lock:
    """The write lock of an index, held from construction until `release`.

    `work` names the owner's activity, such as "recovering".  It stays in the lock file until a clean exit, so it reveals a crash.

    Raises:
        BusyError: Another process holds the lock.
        OSError: The lock file cannot be written.
    """

    def __init__(self, directory: Path, work: str) -> None:
        self._descriptor = os.open(directory / FILE, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if not try_lock(self._descriptor):
                doing = _read_activity(self._descriptor) or "using"
                raise BusyError(  # noqa: TRY301  # the descriptor is closed in one place
                    f"another process is {doing} the index in {directory}: wait until it has ended, or end it"
                )
            self.found = _read_activity(self._descriptor)
            """The previous owner's activity if it crashed, or an empty string if it exited cleanly."""
            self._write_activity(work)
        except BaseException:
            os.close(self._descriptor)
            raise

    def _write_activity(self, work: str) -> None:
        words = work.encode("ascii", "replace").ljust(16) if work else bytes(16)
        os.pwrite(self._descriptor, words, 0)
        sync_file(self._descriptor)

    def release(self, *, good: bool = True) -> None:
        """Release the lock.  If `good` is False, leave the activity in the file, as a crash would."""
        self._unlock("" if good else None)

    def restore(self) -> None:
        """Release the lock and restore the file's previous content.  A failed open is not a crash, and must not hide an earlier one."""
        self._unlock(self.found)

    def _unlock(self, words: str | None) -> None:
        if self._descriptor >= 0:
            descriptor = self._descriptor
            try:
                if words is not None:
                    with suppress(OSError):  # on failure the exit looks like a crash, which is harmless
                        self._write_activity(words)
            finally:
                self._descriptor = -1
                os.close(descriptor)


def read_crashed_activity(directory: Path) -> str | None:
    """Return what the lock's last owner was doing when it crashed.  Return "" after a clean exit, or None while the lock is held."""
    try:
        descriptor = os.open(directory / FILE, os.O_RDONLY)
    except FileNotFoundError:
        return ""
    try:
        return _read_activity(descriptor) if try_lock(descriptor) else None
    finally:
        os.close(descriptor)


def _read_activity(descriptor: int) -> str:
    return os.pread(descriptor, 16, 0).strip(b"\0 ").decode("ascii", "replace")
