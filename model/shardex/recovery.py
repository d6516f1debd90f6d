"""Crash recovery with diagnostics: detect a crash, replay the log, and validate the result.

`Shardex.open` already recovers from a crash, but rejects a damaged index.  `CrashRecovery.recover` drops the unreadable data, reports
exactly what was lost, and keeps the rest.

Recovery can be killed at any point and run again.  It drops no data before it has read everything, and then does so through an ordinary
flush.
"""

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
from .creation import has_shards
from .errors import DamageError, DirectoryError, StorageError, UnknownOutcomeError
from .index import Shardex, explain_os_error
from .lock import Lock, read_crashed_activity
from .log_checks import describe_missing_mark, open_mark
from .manifest import FILES, Lost, Manifest, read_manifest, write_manifest
from .replay import LOG, SHARDS, Progress
from .settings import Config
from .verification import Verifier, check_shards

__all__ = ["CrashRecovery", "RecoveryStatistics"]

LOOK_AT = 32 * 2**20
"""Approximate number of bytes that `detect_crash` reads from the end of the log."""


class RecoveryStatistics(msgspec.Struct):
    """The results of one recovery.

    Attributes:
        seconds: The duration of each phase.
        segments: The number of log segments found.
        replayed: The number of transactions applied from the log.
        skipped: The number of logged transactions that the shards already had.
        lost: The data that this recovery dropped.
        torn: A description of a write that the crash interrupted, or an empty string.  That write was never reported as durable.
        completed: Whether the recovery finished.
        consistent: Whether validation found no problem.
        unchecked: Descriptions of the losses that this recovery could not have detected.
        unflushed: Why the recovered state could not be written to shards, or an empty string.  The returned index is readable, but a
            damaged one does not open again until a recovery or a flush succeeds.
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
    unflushed: str = ""


class CrashRecovery:
    """Recovers an index that may be damaged.  After `recover`, `statistics` holds the results.

    Args:
        directory: The directory of the index.
        config: Settings to use if only the log of the index is left.
        strict: Raise `DamageError` instead of dropping damaged data.
    """

    index_type = Shardex

    def __init__(self, directory: Path | str, config: Config | None = None, *, strict: bool = False) -> None:
        self.directory = Path(directory)
        self.config = config
        self.strict = strict
        self.statistics = RecoveryStatistics()

    # ---- detection

    def detect_crash(self) -> tuple[str, ...]:
        """Look for signs of a crash or damage, without changing anything.

        Cost: reads the manifests and about the last 32 MiB of the log.

        Returns:
            A message for each finding.  The tuple is empty if the index is intact and was closed cleanly, or is in use.

        Raises:
            DirectoryError: The directory has neither an index nor a log, or a newer version wrote it.
        """
        found = []
        try:
            work = read_crashed_activity(self.directory)
            if work is None:
                return ()
            if work:
                found.append(f"a process crashed while it was {work} the index")
            found += self._check_manifests()
            found += [f"{damage.file} is damaged: {damage.reason}" for damage in self._find_recent_damage()]
        except OSError as error:
            raise explain_os_error(self.directory, error) from error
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

    def _check_manifests(self) -> tuple[str, ...]:
        try:
            return read_manifest(self.directory)[1]
        except DamageError as error:
            return (str(error),)
        except DirectoryError:
            if not self._has_only_log():
                raise
            return (f"{self.directory} has a log, but no {FILES[0]}",)

    def _has_only_log(self) -> bool:
        """Return whether the directory has a log, but no manifest and no shards."""
        missing = not any((self.directory / name).exists() for name in FILES)
        return missing and bool(find_segments(self.directory / LOG)) and not has_shards(self.directory)

    # ---- recovery

    def recover(self, progress: Progress | None = None) -> Shardex:
        """Recover the index.  A missing index is an error, because it may be a lost one.

        Args:
            progress: Called with (phase, done, total).

        Returns:
            The index, open for writing.

        Raises:
            BusyError: Another process is writing to the index or recovering it.
            DirectoryError: There is no index, or the directory cannot be used.
            DamageError: The index is damaged and `strict` is set, or nothing can be saved.
            UnknownOutcomeError: The disk failed.  Try again.
        """
        done = self.statistics = RecoveryStatistics()
        with self._time_phase("manifest"):
            self._restore_manifest()
        with self._time_phase("replay"):
            index = self.index_type.recovered(self.directory, strict=self.strict, progress=progress, work="recovering")
        try:
            report = index.log_report
            done.segments, done.torn = report.segments, str(report.torn or "")
            done.unchecked += () if report.marked else (describe_missing_mark(self.directory),)
            done.replayed, done.skipped, done.lost = index.replayed, index.skipped, index.given_up
            with self._time_phase("validate"):
                wrong = self._find_inconsistencies(index, progress, again=False)
            if wrong and self.strict:
                raise DamageError(f"{self.directory} is inconsistent: {wrong[0]}")  # noqa: TRY301  # closed in one place
            with self._time_phase("flush"):
                self._flush_replayed(index)
            done.completed, done.consistent = not done.unflushed, not wrong
        except BaseException:
            index.close()
            raise
        return index

    def _flush_replayed(self, index: Shardex) -> None:
        """Flush the replayed transactions.  On a full disk they stay in the log, and the index is still readable."""
        try:
            index.flush()
        except UnknownOutcomeError:
            raise
        except StorageError as error:
            self.statistics.unflushed = str(error)

    def _restore_manifest(self) -> None:
        """Create an empty manifest if only the log is left, so that the whole log is replayed."""
        if self._has_only_log() and not self.strict:
            if self.config is None:
                raise DirectoryError(f"{self.directory} has a log, but no {FILES[0]}: pass its original `config` or --vector-size")
            try:
                lock = Lock(self.directory, "recovering")
                try:
                    if self._has_only_log():
                        make_directory(self.directory / SHARDS)
                        write_manifest(self.directory, Manifest(self.config))
                        self.statistics.unchecked += ("the manifest was made anew, so transactions that were only in shards may be lost",)
                finally:
                    lock.restore()
            except OSError as error:
                raise explain_os_error(self.directory, error) from error

    @contextmanager
    def _time_phase(self, phase: str) -> Iterator[None]:
        began = perf_counter()
        try:
            yield
        finally:
            self.statistics.seconds[phase] = perf_counter() - began

    # ---- validation

    def validate_consistency(self, index: Shardex, progress: Progress | None = None) -> tuple[str, ...]:
        """Read every file of an open index again, and check that they are consistent.

        Each shard must match its filter and centroid, no posting may appear twice, and the log must match the manifest.  Losses that were
        already reported do not count.

        Returns:
            A message for each problem, or an empty tuple.
        """
        try:
            log = Verifier(self.directory).check_log(index.manifest)[0]
        except (OSError, LogDamageError) as error:
            log = [str(error)]
        return (*log, *self._find_inconsistencies(index, progress, again=True))

    def _find_inconsistencies(self, index: Shardex, progress: Progress | None, *, again: bool) -> tuple[str, ...]:
        """Return the problems in the manifests and shards.  Unless `again` is set, do not reread shards that are fully in memory."""
        found = [*read_manifest(self.directory)[1], *check_shards(index.view, index.config, progress, again=again)]
        if index.transactions < index.manifest.applied:
            found.append(f"the last transaction is {index.transactions}, but shards have {index.manifest.applied}")
        return tuple(found)
