"""Recover the current state from the data directory at startup, and log the duration of each phase.

1. Check that the directory has a store, and lock it against other daemons.
2. Open the storage, which repairs the effects of a crash.
3. Load the latest readable snapshot.
4. Replay the events after the snapshot.
5. Remove the files of unfinished snapshots.

Only the storage's own repairs modify stored data, so an interrupted start can be repeated.
"""

import errno
import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NoReturn
from zlib import crc32

from ...properties._support.syncing import sync_file
from ..wal.ordinary import make_directory, read_file, try_lock
from ..wal.reading import find_segments
from .records import Records
from .snapshots import Snapshots
from .storage import END_MARK, MARK, DamageError, DirectoryError, ForeignDirectoryError, Storage

__all__ = ["CommitMark", "DirectoryLock", "Recovery", "explain", "has_store"]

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
    "statehouse.db-journal",  # SQLite makes it while switching a new database to WAL mode
    "statehouse.db-wal",
    "statehouse.db-shm",
)
"""The names that may appear in a data directory."""

STORES = {"log": ("events", "events.wal"), "sqlite": ("statehouse.db",)}
"""The file names that identify each kind of storage."""


def explain(directory: Path, error: OSError) -> DirectoryError:
    """Convert an OSError into a `DirectoryError` that suggests a remedy."""
    advice = {
        errno.ENOSPC: "free some space",
        errno.EDQUOT: "free some space",
        errno.EACCES: "give this user the right to write there",
        errno.EPERM: "give this user the right to write there",
        errno.EMFILE: "raise the limit on open files",
        errno.ENFILE: "raise the system's limit on open files",
        errno.EROFS: "mount it for writing",
        errno.ENOTDIR: "set STATEHOUSE_DATA_DIR to a directory",
        errno.EEXIST: "set STATEHOUSE_DATA_DIR to a directory",
    }.get(error.errno or 0, "look at the disk")
    what = f"{error.strerror or error} ({error.filename or directory})"
    return DirectoryError(f"the data directory {directory} cannot be used: {what}; {advice}")


def has_store(directory: Path) -> bool:
    """Return whether the directory has a log segment, an old log or a database.

    Creation writes one of them, and no later step removes the last one.  The storage checks their content, and finishes a creation that a
    crash has interrupted.

    Raises:
        OSError: The directory cannot be read.
    """
    database = directory / "statehouse.db"
    if database.exists() and _has_content(database):
        return True
    return (directory / "events.wal").exists() or bool(find_segments(directory / "events"))


_MARK = re.compile(rb"(\d{19}) ([0-9a-f]{8})\n")


class DirectoryLock:
    """An exclusive lock on a data directory.  The operating system releases it when the process exits for any reason."""

    def __init__(self, directory: Path, kind: str) -> None:
        self._directory = directory
        self._kind = kind
        self._descriptor = -1

    def acquire(self, *, create: bool) -> None:
        """Lock the directory.  It must have a store, unless `create` is set.

        Raises:
            OSError: The directory cannot be written.
            DirectoryError: It has no store, another daemon has locked it, or it belongs to another program or kind of storage.
        """
        if not create and not has_store(self._directory):
            self._refuse_missing_store()
        make_directory(self._directory)
        self._check_directory_kind()
        self._descriptor = os.open(self._directory / "lock", os.O_RDWR | os.O_CREAT, 0o600)
        if not try_lock(self._descriptor):
            self.release()
            raise DirectoryError(
                f"the data directory {self._directory} is in use by another statehoused: stop that one, or set STATEHOUSE_DATA_DIR"
            )

    def release(self) -> None:
        """Release the lock."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _refuse_missing_store(self) -> NoReturn:
        """Raise the error for a directory without a store, and leave it unchanged."""
        with suppress(FileNotFoundError):
            self._check_directory_kind()  # its errors are more precise
        directory, missing = self._directory.absolute(), f"{STORES[self._kind][0]} is missing or empty"
        for name in ("history", "snapshots"):
            if any((directory / name).glob("*")):
                raise DirectoryError(f"{directory} has lost its latest commits: {missing}, but {name} is not; restore a backup")
        raise DirectoryError(
            f"{directory} has no store: {missing}; if you expected data, check "
            "STATEHOUSE_DATA_DIR and that its disk is mounted, or restore a backup; to create a new store, run: statehoused --init"
        )

    def _check_directory_kind(self) -> None:
        """Refuse a directory of another program, or of another kind of storage."""
        names = sorted(path.name for path in self._directory.iterdir())
        if "lock" not in names and not self._has_events(names):
            # No daemon has run here, so content under one of its names belongs to another program too.
            self._refuse_foreign([name for name in names if name not in FILES or _has_content(self._directory / name)])
        if any(name in names for name in STORES[self._kind]):
            return
        for kind, known in STORES.items():
            if any(name in names for name in known):
                raise DirectoryError(
                    f"{self._directory} holds a storage of the kind {kind!r}, not {self._kind!r}: set STATEHOUSE_STORAGE={kind}"
                )
        self._refuse_foreign([name for name in names if name not in FILES])

    def _has_events(self, names: list[str]) -> bool:
        """Return whether the directory has a file of a storage, whose content the storage checks."""
        if any(name.startswith(("events.wal", "statehouse.db")) for name in names if name in FILES):
            return True
        return bool(find_segments(self._directory / "events"))

    def _refuse_foreign(self, names: list[str]) -> None:
        foreign = [name for name in names if name != "lost+found"]
        if foreign:
            raise ForeignDirectoryError(
                f"{self._directory} holds files of another program, such as {foreign[0]!r}: set STATEHOUSE_DATA_DIR to another directory"
            )


def _has_content(path: Path) -> bool:
    return any(path.iterdir()) if path.is_dir() else path.stat().st_size > 0


class CommitMark:
    """A file that holds the number of the latest commit.  It is written after each commit, without fsync.

    The number is never ahead of the durable data, and is exact after a process kill.  It reveals a storage that was truncated between two
    commits, or whose last commit is damaged.  If the mark is missing or damaged, such a storage can look complete.
    """

    def __init__(self, directory: Path) -> None:
        self.path = directory / MARK
        self._descriptor = -1

    def read(self) -> int:
        """Open the file and return its number, or 0 if it holds no valid number."""
        self._descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        return self.peek()

    def peek(self) -> int:
        """Return the number like `read`, but neither create the file nor keep it open."""
        try:
            found = _MARK.fullmatch(read_file(self.path))
        except FileNotFoundError:
            return 0
        return int(found[1]) if found and int(found[2], 16) == crc32(found[1]) else 0

    def write(self, commit_ts: int) -> None:
        """Record a durable commit.  Ignore errors, because an older number is still a valid lower bound."""
        number = b"%019d" % commit_ts
        try:  # noqa: SIM105  # `suppress` would double the cost of this method
            os.pwrite(self._descriptor, b"%b %08x\n" % (number, crc32(number)), 0)
        except OSError:
            pass

    def close(self) -> None:
        """Sync and close the file."""
        if self._descriptor >= 0:
            with suppress(OSError):
                sync_file(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1


class Recovery:
    """One run of recovery.  `clock` returns seconds, for the logged durations.

    Each rule is a small method, so that a planted bug can override it.
    """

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
        """The number of replayed events."""

    def run(self) -> Records:
        """Recover and return the current state.

        Raises:
            OSError: A file cannot be read or written.
            DamageError: Committed transactions may be missing.
        """
        storage = self._storage
        storage.open(self._mark.read() if self._mark else 0)
        self.log_repairs()
        self.log_phase(f"storage opened, commit_ts {storage.last}")
        name, records = self.load_latest_snapshot()
        self.log_phase(f"snapshot loaded: {name}, commit_ts {records.commit_ts}, {len(records)} records" if name else "no snapshot")
        self.replayed = self.replay(records)
        self.log_phase(f"events replayed: {self.replayed}")
        if self._snapshots is not None:
            self._snapshots.remove_unfinished()
        return records

    def load_latest_snapshot(self) -> tuple[Path | None, Records]:
        """Return the path and the state of the latest readable snapshot, or None and an empty state."""
        if self._snapshots is None:
            return None, Records()
        self._snapshots.open()
        problems: list[str] = []
        name, records = next(self._snapshots.load_newest_first(problems), (None, Records()))
        for problem in problems:
            self._log(f"repair: {problem}")
        if records.commit_ts > self._storage.last:
            raise DamageError(
                f"{name} has transaction {records.commit_ts}, but the storage ends at {self._storage.last}: "
                "restore the directory from a copy"
            )
        if records.commit_ts < self._storage.trimmed:
            raise DamageError(
                f"the history up to transaction {self._storage.trimmed} was trimmed, and {self._snapshots.path(0).parent} has no "
                "readable snapshot that replaces it: restore the directory from a copy"
            )
        return name, records

    def replay(self, records: Records) -> int:
        """Apply the events after the snapshot to `records`, and return their number."""
        before = records.commit_ts
        apply = records.apply
        try:
            for transaction in self._storage.transactions_since(before):
                apply(transaction)
        except ValueError as error:
            raise DamageError(
                f"the events do not follow from the snapshot at {before}: {error}; remove that snapshot and start again"
            ) from error
        if records.commit_ts != self._storage.last:
            raise DamageError(
                f"recovery replayed up to transaction {records.commit_ts}, but the storage ends at transaction {self._storage.last}: "
                "restore the directory from a copy"
            )
        return records.commit_ts - before

    def log_repairs(self) -> None:
        """Log the storage's repairs, and clear the list."""
        for repair in self._storage.repairs:
            self._log(f"repair: {repair}")
        self._storage.repairs.clear()

    def log_phase(self, what: str) -> None:
        """Log the end of a phase with its duration."""
        now = self._clock()
        self._log(f"{what} ({(now - self._began) * 1000:.1f} ms)")
        self._began = now
