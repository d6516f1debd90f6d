"""Copy the archives and the log of an `EventLog` while its daemon writes, compacts and trims."""

import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from ..wal import EndMark, SegmentedLog, WalCorruptionError
from ..wal.examining import read_log
from .events import LargeArchive
from .history_files import Span, list_history, name_archive, name_trim_mark, select_archives
from .storage import END_MARK, DamageError

__all__ = ["OvertakenError", "copy_event_log"]

ROUNDS = 100
"""Maximum number of times that a copy catches up with compactions."""


class OvertakenError(Exception):
    """The daemon has removed a file that the copy still needs, so the copy must start again."""


def copy_event_log(source: Path, target: Path) -> tuple[int, int]:
    """Copy the transactions into the empty directory `target`, without syncing all files.  Return the last trimmed one and the last one.

    Raises:
        OvertakenError: The daemon was faster.
        DamageError: Transactions are damaged or missing.
        OSError: A file cannot be read or written.
    """
    history, copies = source / "history", target / "history"
    copies.mkdir()
    trimmed = list_history(history).trimmed
    if trimmed and not _copy_if_present(history / name_trim_mark(trimmed), copies):
        raise OvertakenError
    archives, records = _catch_up(source, copies, trimmed)
    for span in list_history(copies).archives:
        if span in archives:
            _check_archive(copies, span, history)
        else:
            (copies / name_archive(span)).unlink()
    archived = archives[-1][1] if archives else trimmed
    with SegmentedLog.open(target / "events", mark=EndMark(target / END_MARK)) as log:
        log.truncate_before(archived + 1)
        for record in records:
            log.append([record])
    return trimmed, archived + len(records)


def _catch_up(source: Path, copies: Path, trimmed: int) -> tuple[Sequence[Span], list[bytes]]:
    """Copy archives until they reach the log.  Return those in use, and the log's records after them."""
    history = source / "history"
    copied: set[Span] = set()
    earlier = None
    for _ in range(ROUNDS):
        files = list_history(history)
        for span in select_archives([*copied, *files.archives], trimmed):
            if span not in copied and _copy_if_present(history / name_archive(span), copies):
                copied.add(span)
        archives = select_archives(copied, trimmed)
        archived = archives[-1][1] if archives else trimmed
        if files.trimmed > archived:
            raise OvertakenError
        try:
            return archives, _read_records(source, archived + 1)
        except FileNotFoundError:  # the log was truncated during each read
            continue
        except (ValueError, WalCorruptionError) as error:
            # A compaction looks like damage, but it changes the history.
            if earlier == (files, str(error)):
                raise DamageError(f"{source} cannot be backed up: {error}; keep the earlier backups") from error
            earlier = (files, str(error))
    raise OvertakenError


def _read_records(source: Path, first: int) -> list[bytes]:
    """Return the log's records from number `first` on, or raise ValueError if some are missing."""
    report, numbered = read_log(source / "events", EndMark(source / END_MARK), first)
    for damage in report.damaged:
        if damage.first is not None:
            raise ValueError(str(damage))
    if not report.segments:
        raise ValueError("its log has no segment")
    if report.first > first:
        raise ValueError(f"its log begins with event {report.first}, but its history lacks event {first}")
    records = []
    for expected, (number, record) in enumerate(numbered, first):
        if number != expected:
            raise ValueError(f"its log lacks event {expected}")
        records.append(record)
    return records


def _copy_if_present(path: Path, folder: Path) -> bool:
    """Copy an immutable file into a folder.  Return False if the daemon has removed it."""
    with suppress(FileNotFoundError), path.open("rb") as file, (folder / path.name).open("xb") as copy:
        shutil.copyfileobj(file, copy)
        return True
    return False


def _check_archive(copies: Path, span: Span, history: Path) -> None:
    try:
        LargeArchive(copies / name_archive(span), *span)
    except ValueError as error:
        raise DamageError(f"{history / name_archive(span)} cannot be read: {error}; restore it from a copy") from error
