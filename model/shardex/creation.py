"""Write the files of a new index, in a directory that may hold the user's files.

The order is the lock, the log's end mark, the shards, and the manifest.  There is no index before the manifest, so a crash leaves all
postings or no index.  An end mark without a segment shows that the other files are left from such a crash, and may be replaced.
"""

import re
from contextlib import closing
from pathlib import Path

import numpy as np

from ..wal.end_mark import LogEnd
from ..wal.ordinary import make_directory, read_file
from ..wal.reading import SPARE, find_segments
from ..wal.report import DamageError as LogDamageError
from .errors import DirectoryError
from .flushing import Flush
from .lock import FILE as LOCK
from .lock import Lock
from .log_checks import END_MARK, LOG, open_mark
from .manifest import FILES, Manifest, is_written, write_manifest
from .postings import Rows
from .replay import SHARDS, Progress
from .search import View
from .settings import Config

__all__ = ["SHARD_FILE", "has_shards", "has_used_shards", "is_unused", "write_new_index"]

SHARD_FILE = re.compile(r"[0-9]{8,}-[0-9]{5,}\.shard(\.partial)?")
"""The names that a flush writes.  Any other file among the shards is the user's."""

_FIRST_WRITES = {LOCK: b"writing to".ljust(16), END_MARK: LogEnd().encode()}


def write_new_index(directory: Path, config: Config, rows: Rows | None = None, progress: Progress | None = None) -> None:
    """Create an index atomically, with any `rows` as its first transaction.  Opening it for writing creates the log.

    Raises:
        DirectoryError: The directory holds an index, or a file that the index would overwrite.
        BusyError: Another process is writing there.
        OSError: The directory cannot be used.
    """
    _refuse_foreign_files(directory)
    make_directory(directory / SHARDS)
    lock = Lock(directory, "writing to")
    try:
        _refuse_index(directory)  # another process may have finished before the lock was taken
        if has_used_shards(directory):
            raise DirectoryError(f"{directory} has the shards of an index that lost its manifest: restore that, or remove them")
        if not find_segments(directory / LOG):  # so that a crash before the first segment does not look like its loss
            with closing(open_mark(directory)) as mark:
                mark.save(LogEnd())
        elif rows is not None:
            raise DirectoryError(f"{directory} has the log of an index that lost its manifest: use `shardex recover`, or another directory")
        manifest = Manifest(config)
        flush = Flush(directory, config, 1, progress)
        if rows is not None:
            flush.extra.append(rows)
            empty = View.from_shards((), np.empty((0, config.vector_size), np.float32))
            manifest, _ = flush.run(empty, number=1, sequence=1, lost=())
        try:
            write_manifest(directory, manifest)
        except OSError:
            if not is_written(directory, manifest):
                flush.discard()
            raise
    finally:
        lock.release()


def has_shards(directory: Path) -> bool:
    """Return whether the directory has a complete shard.  The user's files do not count."""
    return any(SHARD_FILE.fullmatch(path.name) for path in (directory / SHARDS).glob("*.shard"))


def has_used_shards(directory: Path) -> bool:
    """Return whether the directory has shards that are not left from an unfinished build."""
    return has_shards(directory) and _read_mark(directory) != LogEnd()


def is_unused(directory: Path) -> bool:
    """Return whether the directory has no manifest, log or shard, as before or early in the creation of an index."""
    return not any((directory / name).exists() for name in (*FILES, LOG)) and not has_shards(directory)


def _read_mark(directory: Path) -> LogEnd | None:
    try:
        return open_mark(directory).read()
    except LogDamageError as error:  # a newer version wrote it
        raise DirectoryError(str(error)) from error


def _refuse_index(directory: Path) -> None:
    if any((directory / name).exists() for name in FILES):
        raise DirectoryError(f"there is an index in {directory} already: open it, or choose another directory")


def _refuse_foreign_files(directory: Path) -> None:
    """Raise DirectoryError if a name that the index needs is taken, unless Shardex has used the directory before."""
    if not directory.is_dir():
        return
    _refuse_index(directory)
    if find_segments(directory / LOG) or _read_mark(directory) is not None:
        return
    paths = [directory / name for name in (LOCK, END_MARK, *FILES, f"{LOG}/new.partial")]
    paths += [directory / f"{name}.partial" for name in FILES]
    paths += [path for path in (directory / SHARDS).glob("*.partial") if SHARD_FILE.fullmatch(path.name)]
    paths += [path for path in (directory / LOG).glob("*") if SPARE.fullmatch(path.name)]
    if not (directory / LOG).is_dir():
        paths.append(directory / LOG)
    for path in sorted(paths):
        if _is_foreign(path):
            raise DirectoryError(f"{path} is not part of an index, and its name is needed: move it, or choose another directory")


def _is_foreign(path: Path) -> bool:
    """Return whether `path` exists, and is not left from a crash before the end mark was durable."""
    if path.is_symlink():
        return True
    if not path.exists():
        return False
    expected = _FIRST_WRITES.get(path.name)
    if expected is None or path.stat().st_size > len(expected):
        return True
    return any(found not in (0, written) for found, written in zip(read_file(path), expected, strict=False))
