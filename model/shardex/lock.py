"""Who may change an index: one process at a time, by a lock of the operating system, which ends with its process.

The file `lock` also says what its owner does.  An owner that ends in good order makes it empty, so words in a file that nobody has locked
were left by a crash.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from ..wal.ordinary import try_lock
from .errors import BusyError

__all__ = ["Lock", "left_behind"]

FILE = "lock"


class Lock:
    """The lock of an index's directory, held until `release`.

    Raises:
        BusyError: another process has it.
        OSError: the file cannot be written.
    """

    def __init__(self, directory: Path, work: str) -> None:
        self._descriptor = os.open(directory / FILE, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            if not try_lock(self._descriptor):
                doing = _words(self._descriptor) or "using"
                raise BusyError(  # noqa: TRY301  # the descriptor is closed in one place
                    f"another process is {doing} the index in {directory}: wait until it has ended, or end it"
                )
            self.found = _words(self._descriptor)
            """What the last owner was doing when it crashed; empty if it ended in good order."""
            self._say(work)
        except BaseException:
            os.close(self._descriptor)
            raise

    def _say(self, work: str) -> None:
        words = work.encode("ascii", "replace").ljust(16) if work else bytes(16)
        os.pwrite(self._descriptor, words, 0)
        os.fsync(self._descriptor)

    def release(self, *, good: bool = True) -> None:
        """Let others have it.  `good`: nothing is left to be done."""
        self._unlock("" if good else None)

    def restore(self) -> None:
        """Release the lock and leave the file as it was found.  A refused attempt is no crash, and must not hide an earlier one."""
        self._unlock(self.found)

    def _unlock(self, words: str | None) -> None:
        if self._descriptor >= 0:
            descriptor = self._descriptor
            try:
                if words is not None:
                    with suppress(OSError):  # then it looks like a crash, which costs whoever comes next a look
                        self._say(words)
            finally:
                self._descriptor = -1
                os.close(descriptor)


def left_behind(directory: Path) -> str | None:
    """What a crashed owner was doing; empty if the last one ended in good order, None while somebody has the index."""
    try:
        descriptor = os.open(directory / FILE, os.O_RDONLY)
    except FileNotFoundError:
        return ""
    try:
        return _words(descriptor) if try_lock(descriptor) else None
    finally:
        os.close(descriptor)


def _words(descriptor: int) -> str:
    return os.pread(descriptor, 16, 0).strip(b"\0 ").decode("ascii", "replace")
