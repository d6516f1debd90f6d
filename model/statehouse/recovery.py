"""Starting: from what the directory holds to the present state, in phases whose times are logged.

1. The directory is locked, for one daemon only.
2. The storage is opened, and puts right what a crash has left.
3. The latest snapshot that can be read is loaded.
4. The events since are replayed.

Nothing but the storage's own repairs changes a file, so a start that is interrupted can be made again.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from zlib import crc32

from ..wal.ordinary import make_directory, read_file, try_lock
from .records import Records
from .snapshots import Snapshots
from .storage import END_MARK, MARK, DamageError, DirectoryError, Storage

__all__ = ["CommitMark", "DirectoryLock", "Recovery", "explain"]

FILES = (
    "lock",
    MARK,
    "events",
    END_MARK,
    "events.wal",
    "events.wal.partial",
    "history",
    "snapshots",
    "statehouse.db",
    "statehouse.db-wal",
    "statehouse.db-shm",
)
"""What stands in a data directory."""

STORES = {"log": ("events", "events.wal"), "sqlite": ("statehouse.db",)}
"""By which names a kind of storage is known."""


def explain(directory: Path, error: OSError) -> DirectoryError:
    """Why a data directory cannot be used."""
    advice = {
        errno.ENOSPC: "free some space",
        errno.EDQUOT: "free some space",
        errno.EACCES: "give this user the right to write there",
        errno.EPERM: "give this user the right to write there",
        errno.EROFS: "mount it for writing",
        errno.ENOTDIR: "set STATEHOUSE_DATA_DIR to a directory",
        errno.EEXIST: "set STATEHOUSE_DATA_DIR to a directory",
    }.get(error.errno or 0, "look at the disk")
    what = f"{error.strerror or error} ({error.filename or directory})"
    return DirectoryError(f"the data directory {directory} cannot be used: {what}; {advice}")


_MARK = re.compile(rb"(\d{19}) ([0-9a-f]{8})\n")


class DirectoryLock:
    """Holds a data directory for one process; the operating system frees it when that ends, however it does."""

    def __init__(self, directory: Path, kind: str) -> None:
        self._directory = directory
        self._kind = kind
        self._descriptor = -1

    def take(self) -> None:
        """Make the directory if need be, and lock it.

        Raises:
            OSError: it cannot be written.
            DirectoryError: another daemon has it, or it holds something else.
        """
        make_directory(self._directory)
        self._check()
        self._descriptor = os.open(self._directory / "lock", os.O_RDWR | os.O_CREAT, 0o600)
        if not try_lock(self._descriptor):
            self.release()
            raise DirectoryError(
                f"the data directory {self._directory} is in use by another statehoused: stop that one, or set STATEHOUSE_DATA_DIR"
            )

    def release(self) -> None:
        """Free it."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _check(self) -> None:
        """Refuse a directory of another program, or of another kind of storage."""
        names = sorted(path.name for path in self._directory.iterdir())
        if any(name in names for name in STORES[self._kind]):
            return
        for kind, known in STORES.items():
            if any(name in names for name in known):
                raise DirectoryError(
                    f"{self._directory} holds a storage of the kind {kind!r}, not {self._kind!r}: set STATEHOUSE_STORAGE={kind}"
                )
        foreign = [name for name in names if name not in FILES and name != "lost+found"]
        if foreign:
            raise DirectoryError(
                f"{self._directory} holds files of another program, such as {foreign[0]!r}: set STATEHOUSE_DATA_DIR to an empty one"
            )


class CommitMark:
    """The number of the latest commit, in a file that is written after each commit and not synced.

    So it is never ahead of what is durable, and after a process kill it is exact.  It tells a storage that was cut between two commits, or
    whose last commit is damaged, from one that ends there.  Without it, or with a damaged one, that cannot be told.
    """

    def __init__(self, directory: Path) -> None:
        self.path = directory / MARK
        self._descriptor = -1

    def read(self) -> int:
        """The number; 0 if there is none that can be read."""
        self._descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        found = _MARK.fullmatch(read_file(self.path))
        return int(found[1]) if found and int(found[2], 16) == crc32(found[1]) else 0

    def write(self, commit_ts: int) -> None:
        """Note a commit that is durable.  An error harms nothing."""
        number = b"%019d" % commit_ts
        try:  # noqa: SIM105  # `suppress` would take as long as the rest
            os.pwrite(self._descriptor, b"%b %08x\n" % (number, crc32(number)), 0)
        except OSError:
            pass

    def close(self) -> None:
        """Make it durable, and close it."""
        if self._descriptor >= 0:
            with suppress(OSError):
                os.fsync(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1


class Recovery:
    """One start.  `clock` gives seconds, for the times that are logged.  Each rule is a small method: planted bugs override one."""

    def __init__(
        self,
        storage: Storage,
        mark: CommitMark | None,
        snapshots: Snapshots | None,
        log: Callable[[str], None],
        clock: Callable[[], float],
    ) -> None:
        self._storage = storage
        self._mark = mark
        self._snapshots = snapshots
        self._log = log
        self._clock = clock
        self._began = clock()
        self.replayed = 0
        """How many events were replayed."""

    def run(self) -> Records:
        """The present state.

        Raises:
            OSError: a file cannot be read or written.
            DamageError: committed transactions may be missing.
        """
        storage = self._storage
        storage.open(self._mark.read() if self._mark else 0)
        self.tell_repairs()
        self.phase(f"storage opened, commit_ts {storage.last}")
        name, records = self.latest_snapshot()
        self.phase(f"snapshot loaded: {name}, commit_ts {records.commit_ts}, {len(records)} records" if name else "no snapshot")
        self.replayed = self.replay(records)
        self.phase(f"events replayed: {self.replayed}")
        return records

    def latest_snapshot(self) -> tuple[Path | None, Records]:
        """The latest state that can be read, and its file; an empty one if there is none."""
        if self._snapshots is None:
            return None, Records()
        self._snapshots.open()
        problems: list[str] = []
        name, records = next(self._snapshots.readable(problems), (None, Records()))
        for problem in problems:
            self._log(f"repair: {problem}")
        if records.commit_ts > self._storage.last:
            raise DamageError(
                f"{name} has transaction {records.commit_ts}, but the events end at {self._storage.last}: restore the directory from a copy"
            )
        return name, records

    def replay(self, records: Records) -> int:
        """Carry out the events since the snapshot.  Returns how many."""
        before = records.commit_ts
        apply = records.apply
        try:
            for transaction in self._storage.since(before):
                apply(transaction)
        except ValueError as error:
            raise DamageError(
                f"the events do not follow from the snapshot at {before}: {error}; remove that snapshot and start again"
            ) from error
        if records.commit_ts != self._storage.last:
            raise DamageError(f"the events end at {records.commit_ts}, not at {self._storage.last}: restore the directory from a copy")
        return records.commit_ts - before

    def tell_repairs(self) -> None:
        """Say what the storage had to put right."""
        for repair in self._storage.repairs:
            self._log(f"repair: {repair}")
        self._storage.repairs.clear()

    def phase(self, what: str) -> None:
        """Say that a phase is over, and how long it took."""
        now = self._clock()
        self._log(f"{what} ({(now - self._began) * 1000:.1f} ms)")
        self._began = now
