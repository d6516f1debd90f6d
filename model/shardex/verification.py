"""Check every file of an index without changing or locking it."""

from collections.abc import Iterator
from pathlib import Path

import msgspec
import numpy as np

from ..wal.examining import read_log
from ..wal.reading import find_segments
from ..wal.report import DamageError as LogDamageError
from .changes import Changes
from .creation import has_used_shards
from .errors import BusyError, DamageError, DirectoryError, ShardexError
from .filters import may_hold
from .index import explain_os_error
from .log_checks import LOG, describe_missing_mark, find_damage, open_mark
from .manifest import FILES, Lost, Manifest, check_manifests
from .placement import centroid
from .postings import Rows
from .replay import Progress, Replay
from .search import Part, View
from .settings import Config

__all__ = ["Verification", "Verifier", "check_shards"]

ATTEMPTS = 5
"""Maximum number of attempts to verify an index whose writer keeps replacing files."""

_WITHOUT_MANIFEST = ("the log and the shards, because only a manifest says what they must hold",)


class Verification(msgspec.Struct, frozen=True):
    """The result of verifying an index.  The counts cover the readable part.

    Attributes:
        wrong: A message for each problem found.
        unchecked: A message for each check that was not possible.
        lost: The data that earlier recoveries dropped.
        postings: The number of live postings.
        shards: The number of shards.
        transactions: The number of the last transaction.
    """

    wrong: tuple[str, ...]
    unchecked: tuple[str, ...] = ()
    lost: tuple[Lost, ...] = ()
    postings: int = 0
    shards: int = 0
    transactions: int = 0


class Verifier:
    """Verifies the index in a directory.  Another process may write to it meanwhile."""

    def __init__(self, directory: Path | str) -> None:
        self.directory = Path(directory)

    def run(self, progress: Progress | None = None) -> Verification:
        """Check the manifests, the log and all shards, and return the result.  The normal effects of a crash are not problems.

        Args:
            progress: Called with (phase, done, total).

        Raises:
            DirectoryError: There is no index, it cannot be read, or a newer version wrote it.
            BusyError: A writer replaced files during every attempt.
        """
        for _ in range(ATTEMPTS):
            try:
                manifest, damaged, _ = check_manifests(self.directory)
            except DamageError as error:
                return Verification((str(error),), _WITHOUT_MANIFEST)
            except DirectoryError:
                remains = find_segments(self.directory / LOG) or has_used_shards(self.directory)
                if not remains or any((self.directory / name).exists() for name in FILES):
                    raise
                return Verification(tuple(f"{self.directory / name} is missing" for name in FILES), _WITHOUT_MANIFEST)
            try:
                found = self._verify_manifest(manifest, damaged, progress)
            except OSError as error:
                raise explain_os_error(self.directory, error) from error
            except LogDamageError as error:  # a newer version wrote it
                raise DirectoryError(str(error)) from error
            if not found.wrong or check_manifests(self.directory)[0].generation == manifest.generation:
                return found
        raise BusyError(f"the index in {self.directory} changed during each of {ATTEMPTS} attempts: verify it when no process writes")

    def check_log(self, manifest: Manifest) -> tuple[list[str], list[str], list[tuple[int, bytes]]]:
        """Return the log's problems, the checks that were not possible, and its readable records."""
        report, records = read_log(self.directory / LOG, open_mark(self.directory))
        wrong = [str(damage) for damage in find_damage(self.directory, manifest, report)]
        return wrong, [] if report.marked else [describe_missing_mark(self.directory)], list(records)

    def _verify_manifest(self, manifest: Manifest, damaged: tuple[str, ...], progress: Progress | None) -> Verification:
        wrong, unchecked, records = self.check_log(manifest)
        if not wrong and not find_segments(self.directory / LOG):  # creating the index stopped, perhaps between the two manifests
            damaged = ()
        replay = Replay(self.directory, manifest, Changes(manifest.config.vector_size), strict=True, progress=progress)
        try:
            replay.take_in(records, len(records))
        except DamageError as error:
            wrong = wrong or [str(error)]  # if the log has a gap, this error would only repeat that finding
        view = replay.view
        wrong += check_shards(view, manifest.config, progress, again=True)
        sentences = tuple(dict.fromkeys([*damaged, *wrong]))
        return Verification(sentences, tuple(unchecked), manifest.lost, view.size, len(view.parts), replay.number)


def check_shards(view: View, config: Config, progress: Progress | None, *, again: bool) -> list[str]:
    """Return the problems in the shards of a view.  Unless `again` is set, do not reread shards that are fully in memory."""
    found: list[str] = []
    keys = [view.pending_rows().keys()]
    for number, (part, center) in enumerate(zip(view.parts, view.centroids, strict=True), 1):
        try:
            read = part if part.shard.is_fully_loaded and not again else Part(part.shard.check(), part.removed)
            found += _check_shard(read, center, config)
            keys.append(read.rows().keys())
        except FileNotFoundError:
            found.append(f"{part.shard.path} is missing: restore it from a copy, or give it up with `shardex recover`")
        except (ShardexError, OSError) as error:
            found.append(str(error))
        if progress:
            progress("validate", number, len(view.parts))
    all_keys = np.concatenate(keys)
    twice = len(all_keys) - len(np.unique(all_keys))
    if twice:
        found.append(f"{twice} postings are there twice")
    return found


def _check_shard(part: Part, center: np.ndarray, config: Config) -> Iterator[str]:
    """Yield the problems in a shard whose checksums are valid."""
    rows: Rows = part.rows()
    name = part.shard.path
    if not may_hold(part.shard.filter, rows.documents).all():
        yield f"{name}: its filter misses documents that it has"
    lengths = np.einsum("ij,ij->i", rows.vectors, rows.vectors)
    if not (np.abs(lengths - 1) < 1e-3).all():
        yield f"{name}: it has vectors whose length is not 1"
    if len(rows) > config.shard_size:
        yield f"{name}: it has {len(rows)} postings, and {config.shard_size} are allowed"
    if len(rows) and part.removed is None and np.abs(centroid(rows.vectors) - center).max() > 1e-3:
        yield f"{name}: its centroid is not that of its postings"
