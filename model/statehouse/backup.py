"""Copy a data directory while its daemon runs.

A plain copy is not a backup, because the daemon reuses log segments, and removes archives and snapshots meanwhile.  This copy takes no lock
and relies on an order instead:

1. Open the snapshots.  An open file stays readable, and the history always reaches at least as far as a snapshot.
2. Copy the history, which is then at least as new.  Start again if retention has trimmed it beyond the snapshots.
3. Copy the snapshots, check everything, and give the folder its name.

The result has the commits that a kill during the backup could have left.
"""

import os
import shutil
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import mkdtemp
from typing import BinaryIO

from ...properties._support.syncing import sync_file, sync_path
from .backup_log import OvertakenError, copy_event_log
from .engine import import_sqlite_storage
from .history_files import name_trim_mark
from .recovery import CommitMark
from .snapshots import Snapshots, check_snapshot
from .storage import DamageError, DirectoryError
from .trimmed import TrimmedIds

__all__ = ["back_up"]

ATTEMPTS = 20
"""Maximum number of times that a backup starts again."""


def back_up(source: Path, target: Path, *, log: Callable[[str], None], synced: bool = True) -> int:
    """Copy the data directory `source` to the new directory `target`, and return the last `commit_ts` in the copy.

    The copy has every commit that was acknowledged before the call.  `target` appears only once it is complete and durable.  `synced` is
    the daemon's `fsync_on_commit`.

    Raises:
        DirectoryError: One of the directories cannot be used.
        DamageError: The source is damaged.
    """
    try:
        copy_history = _choose_copier(source)
        if os.path.lexists(target):
            raise DirectoryError(f"{target} exists: give the backup a new name")
        folder = Path(mkdtemp(prefix=f"{target.name}.", suffix=".partial", dir=target.parent))
        try:
            committed = CommitMark(source).peek() if synced else 0
            last = _copy_until_consistent(source, folder, copy_history, log)
            _check_reach(source, last, committed)
            _seal(folder, last)
            folder.rename(target)
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise
        sync_path(target.parent)
    except OSError as error:
        raise DirectoryError(
            f"{source} cannot be backed up to {target}: {error}; check both paths, their rights and the free space"
        ) from error
    return last


HistoryCopier = Callable[[Path, Path], tuple[int, int]]
"""Copies the transactions between two directories, and returns the last trimmed one and the last one."""


def _choose_copier(source: Path) -> HistoryCopier:
    if (source / "statehouse.db").exists():
        return import_sqlite_storage().copy
    if (source / "events.wal").exists():
        raise DirectoryError(f"{source} has the format of an earlier release: stop its daemon and copy it, or start this release on it")
    if (source / "events").is_dir():
        return copy_event_log
    raise DirectoryError(f"{source} is not a data directory of Statehouse: set STATEHOUSE_DATA_DIR as for the daemon")


def _copy_until_consistent(source: Path, folder: Path, copy_history: HistoryCopier, log: Callable[[str], None]) -> int:
    for _ in range(ATTEMPTS):
        try:
            return _copy_once(source, folder, copy_history, log)
        except OvertakenError:
            shutil.rmtree(folder)
            folder.mkdir(mode=0o700)
    raise DirectoryError(
        f"{source} changed faster than it was copied, {ATTEMPTS} times: back up to a faster disk, or raise STATEHOUSE_RETAIN_COMMITS"
    )


def _copy_once(source: Path, folder: Path, copy_history: HistoryCopier, log: Callable[[str], None]) -> int:
    snapshots = Snapshots(source)
    with ExitStack() as files:
        numbers = snapshots.list_newest_first() if snapshots.path(0).parent.is_dir() else []
        try:
            opened = {
                number: files.enter_context(snapshots.path(number).open("rb")) for number in numbers if snapshots.path(number).is_file()
            }
        except FileNotFoundError:
            raise OvertakenError from None
        trimmed, last = copy_history(source, folder)
        if trimmed > max(opened, default=0) and snapshots.list_newest_first() != numbers:
            raise OvertakenError
        _check_trim_mark(source, folder, trimmed, log)
        copies = Snapshots(folder)
        copies.open()
        usable = [number for number in opened if number >= trimmed]
        copied = [number for number in usable if _copy_snapshot(opened[number], copies.path(number), log)]
    if trimmed and not copied:
        raise DamageError(f"{source} is trimmed up to transaction {trimmed} and has no readable snapshot: wait for the next, and try again")
    _check_reach(source, last, max(copied, default=0))
    return last


def _check_trim_mark(source: Path, folder: Path, trimmed: int, log: Callable[[str], None]) -> None:
    """Log damage to the copied ids of trimmed commits.  The copy still starts, and has all records."""
    name = Path("history", name_trim_mark(trimmed))
    if (folder / name).exists():
        try:
            TrimmedIds.decode((folder / name).read_bytes())
        except ValueError as error:
            log(f"{source / name} cannot be read: {error}; a retry of a trimmed commit is not recognized")


def _copy_snapshot(file: BinaryIO, path: Path, log: Callable[[str], None]) -> bool:
    """Copy a snapshot and return True, or log that it is damaged and return False."""
    try:
        check_snapshot(file)
    except ValueError as error:
        log(f"{file.name} is left out: {error}")
        return False
    file.seek(0)
    with path.open("xb") as copy:
        shutil.copyfileobj(file, copy)
    return True


def _check_reach(source: Path, last: int, committed: int) -> None:
    if last < committed:
        raise DamageError(f"the history in {source} ends at transaction {last}, but {committed} was committed: keep the earlier backups")


def _seal(folder: Path, last: int) -> None:
    """Record the last commit, so that a start detects a truncated copy.  Then make all files private and durable."""
    with closing(CommitMark(folder)) as mark:
        mark.read()
        mark.write(last)
    for path in sorted(folder.rglob("*")):
        if path.is_dir():
            sync_path(path)
            continue
        path.chmod(0o600)
        with path.open("rb") as file:
            sync_file(file.fileno())
    sync_path(folder)
