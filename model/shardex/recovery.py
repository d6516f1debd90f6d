"""Recovery after a crash, in phases: what happened, what the log has, whether the result is right.

An index opens by itself after a crash.  This is for those who want to know more, and for damage: `Shardex.open` refuses a damaged index,
while `recover` gives up what cannot be read, says exactly what that is, and saves the rest.

Recovery may be killed at any point and run again.  It changes nothing before it has read everything, and then only what a flush changes.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import perf_counter

import msgspec

from ..wal.examining import read_log
from ..wal.ordinary import make_directory
from ..wal.reading import find_segments
from ..wal.report import Damage
from ..wal.report import DamageError as LogDamageError
from .errors import DamageError, DirectoryError, StorageError, UnknownOutcomeError
from .index import Shardex, explained
from .lock import Lock, left_behind
from .log_checks import describe_missing_mark, open_mark
from .manifest import FILES, Lost, Manifest, read_manifest, write_manifest
from .replay import LOG, SHARDS, Progress
from .settings import Config
from .verification import Verifier, check_shards

__all__ = ["CrashRecovery", "RecoveryStatistics"]

LOOK_AT = 32 * 2**20
"""Bytes of the log that `detect_crash` reads at most, the latest."""


class RecoveryStatistics(msgspec.Struct):
    """What a recovery did.  `seconds` are per phase; `replayed` and `skipped` count transactions, the latter those that shards had already.

    `lost` is what this recovery gave up.  `torn` is a write that the crash interrupted: nobody was told that it succeeded.
    `unchecked` says which losses this recovery could not have noticed.
    """

    seconds: dict[str, float] = msgspec.field(default_factory=dict)
    segments: int = 0
    replayed: int = 0
    skipped: int = 0
    lost: tuple[Lost, ...] = ()
    torn: str = ""
    completed: bool = False
    consistent: bool = False
    unchecked: tuple[str, ...] = ()


class CrashRecovery:
    """Recovery of the index in a directory.  With `strict` damage is refused.

    `config` is for an index that does not exist yet, or has lost both files that tell its settings, and has everything in its log.
    """

    index_type = Shardex

    def __init__(self, directory: Path | str, config: Config | None = None, *, strict: bool = False) -> None:
        self.directory = Path(directory)
        self.config = config
        self.strict = strict
        self.statistics = RecoveryStatistics()

    # ---- before

    def detect_crash(self) -> tuple[str, ...]:
        """What a crash has left, as sentences; nothing if the index was closed in good order, or is in use.

        Cost: reads the manifest and the latest 32 MiB of the log, and changes nothing.

        Raises:
            DirectoryError: there is no index, and no log either; or it is of a newer version.
        """
        found = []
        try:
            work = left_behind(self.directory)
            if work is None:
                return ()
            if work:
                found.append(f"a process crashed while it was {work} the index")
            found += self._wrong_manifests()
            found += [f"{damage.file} is damaged: {damage.reason}" for damage in self._find_recent_damage()]
        except OSError as error:
            raise explained(self.directory, error) from error
        except LogDamageError as error:  # a newer version wrote it
            raise DirectoryError(str(error)) from error
        return tuple(found)

    def _find_recent_damage(self) -> tuple[Damage, ...]:
        size = first = 0
        for segment in reversed(find_segments(self.directory / LOG)):
            size += segment.path.stat().st_size
            if size >= LOOK_AT:
                first = segment.first
                break
        return read_log(self.directory / LOG, open_mark(self.directory), first)[0].damaged

    def _wrong_manifests(self) -> tuple[str, ...]:
        try:
            return read_manifest(self.directory)[1]
        except DamageError as error:
            return (str(error),)
        except DirectoryError:
            if not self._only_log():
                raise
            return (f"{self.directory} has a log, but no {FILES[0]}",)

    def _only_log(self) -> bool:
        """Whether the log is all that there is."""
        missing = not any((self.directory / name).exists() for name in FILES)
        return missing and bool(find_segments(self.directory / LOG)) and not any((self.directory / SHARDS).glob("*.shard"))

    # ---- recovery

    def recover(self, progress: Progress | None = None) -> Shardex:
        """Recover the index, and open it; with a `config`, make one where there is none.  `statistics` tell what was done.

        Raises:
            BusyError: another process uses or recovers it.
            DirectoryError: there is none, or the directory cannot be used.
            DamageError: it is damaged, and `strict`; or nothing can be saved.
            UnknownOutcomeError: the disk fails; try again.
        """
        done = self.statistics = RecoveryStatistics()
        if self.config is not None and self._is_new():
            done.completed = done.consistent = True
            return self.index_type.create(self.directory, self.config, progress=progress)
        with self._timed("manifest"):
            self._restore_manifest()
        with self._timed("replay"):
            index = self.index_type.recovered(self.directory, strict=self.strict, progress=progress, work="recovering")
        try:
            report = index.log_report
            done.segments, done.torn = report.segments, str(report.torn or "")
            done.unchecked += () if report.marked else (describe_missing_mark(self.directory),)
            done.replayed, done.skipped, done.lost = index.replayed, index.skipped, index.given_up
            with self._timed("validate"):
                wrong = self._inconsistencies(index, progress, again=False)
            if wrong and self.strict:
                raise DamageError(f"{self.directory} is inconsistent: {wrong[0]}")  # noqa: TRY301  # closed in one place
            with self._timed("flush"):
                self._flush(index)
            done.completed, done.consistent = True, not wrong
        except BaseException:
            index.close()
            raise
        return index

    def _flush(self, index: Shardex) -> None:
        """Move what was replayed to shards.  On a full disk it stays in the log, and the index can be read nevertheless."""
        try:
            index.flush()
        except UnknownOutcomeError:
            raise
        except StorageError:
            return

    def _is_new(self) -> bool:
        """Whether there is nothing yet, or no more than a crash has left of creating the index."""
        return not any((self.directory / name).exists() for name in (*FILES, LOG)) and not any((self.directory / SHARDS).glob("*.shard"))

    def _restore_manifest(self) -> None:
        """Begin anew where the log is all that is left: it has everything then."""
        if self._only_log() and not self.strict:
            if self.config is None:
                raise DirectoryError(f"{self.directory} has a log, but no {FILES[0]}: say with which settings the index was created")
            try:
                lock = Lock(self.directory, "recovering")
                try:
                    if self._only_log():
                        make_directory(self.directory / SHARDS)
                        write_manifest(self.directory, Manifest(self.config))
                        self.statistics.unchecked += ("the manifest was made anew, so transactions that were only in shards may be lost",)
                finally:
                    lock.restore()
            except OSError as error:
                raise explained(self.directory, error) from error

    @contextmanager
    def _timed(self, phase: str) -> Iterator[None]:
        began = perf_counter()
        try:
            yield
        finally:
            self.statistics.seconds[phase] = perf_counter() - began

    # ---- afterwards

    def validate_consistency(self, index: Shardex, progress: Progress | None = None) -> tuple[str, ...]:
        """What is wrong with an open index, as sentences; nothing if all is well.

        Every file is read again.  Each shard must have the postings that its filter and centroid speak of, no posting may be there twice,
        and the last transaction must be that of the log.  What was lost and reported is no inconsistency.
        """
        try:
            log = Verifier(self.directory).check_log(index.manifest)[0]
        except (OSError, LogDamageError) as error:
            log = [str(error)]
        return (*log, *self._inconsistencies(index, progress, again=True))

    def _inconsistencies(self, index: Shardex, progress: Progress | None, *, again: bool) -> tuple[str, ...]:
        """The same.  Without `again`, files that the recovery has just read whole, and kept in memory, are not read a second time."""
        found = [*read_manifest(self.directory)[1], *check_shards(index.view, index.config, progress, again=again)]
        if index.transactions < index.manifest.applied:
            found.append(f"the last transaction is {index.transactions}, but shards have {index.manifest.applied}")
        return tuple(found)
