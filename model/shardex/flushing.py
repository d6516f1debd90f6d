"""Write a view's postings to shard files, and build the manifest that lists them."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from .errors import ShardexError
from .manifest import Entry, Lost, Manifest
from .placement import arrange, centroid
from .postings import Rows, Vectors
from .replay import SHARDS, Progress
from .search import Part, View
from .settings import Config
from .shard import Shard, write_shard

__all__ = ["Flush"]


class Flush:
    """One flush.  It never modifies existing files, so the index stays intact if the flush fails.

    Each rule is a small method, so that a planted bug can override it.
    """

    def __init__(self, directory: Path, config: Config, generation: int, progress: Progress | None = None) -> None:
        self._progress = progress or (lambda _phase, _done, _total: None)
        self._folder = directory / SHARDS
        self._config = config
        self._generation = generation
        self._written: list[Path] = []
        self.extra: list[Rows] = []
        """The postings to place in addition to the view's."""

    def run(self, view: View, number: int, sequence: int, lost: Sequence[Lost]) -> tuple[Manifest, View]:
        """Write the shards that change.  Return the new manifest, which the caller must write, and the matching view.

        `number` is the view's last transaction.  `sequence` is the first log record that may hold a later one.  A nearly empty shard is
        dropped, and its postings move to other shards.  A shard with many removed postings is rewritten.

        Raises:
            OSError, DamageError: A shard cannot be written or read.  The new shards are removed.
        """
        try:
            return self._write_changes(view, number, sequence, lost)
        except OSError, ShardexError:
            self.discard()
            raise

    def discard(self) -> None:
        """Remove the shards that this flush has written.  No manifest may list them."""
        for path in self._written:
            with suppress(OSError):  # the next opening removes it
                path.unlink()

    def _write_changes(self, view: View, number: int, sequence: int, lost: Sequence[Lost]) -> tuple[Manifest, View]:
        size = self._config.vector_size
        loose = [view.pending_rows(), *self.extra]
        stay: list[Part] = []
        centers: list[Vectors] = []
        touched = []
        for part, center in zip(view.parts, view.centroids, strict=True):
            alive = part.live_count
            if not alive or alive < min(self._config.shard_size // 8, len(part.shard) // 2):
                loose.append(self.rest(part))
                continue
            if alive < len(part.shard) * 3 // 4:
                touched.append(len(stay))
            stay.append(part)
            centers.append(center if part.removed is None else centroid(part.rows().vectors))
        table = np.array(centers, np.float32).reshape(len(centers), size)
        self._progress("place postings", 0, 1)
        old = tuple(stay)  # the placement loads them again while `stay` receives the new shards
        changed = arrange(table, lambda at: old[at].rows(), loose, self._config.shard_size, touched)
        self._progress("place postings", 1, 1)
        for written, at in enumerate(sorted(changed)):
            self._progress("write shards", written, len(changed))
            path = self._folder / f"{self._generation:08d}-{at:05d}.shard"
            rows = changed[at]
            if len(rows):
                self._written.append(path)
                self.write_shard(path, rows)
            new = Part(Shard(path, len(rows), size))
            center = centroid(rows.vectors) if len(rows) else np.zeros(size, np.float32)
            if at < len(stay):
                stay[at], centers[at] = new, center
            else:
                stay.append(new)
                centers.append(center)
        self._progress("write shards", len(changed), len(changed))
        left = [at for at, part in enumerate(stay) if len(part.shard)]
        parts = tuple(stay[at] for at in left)
        table = np.array([centers[at] for at in left], np.float32).reshape(len(left), size)
        entries = tuple(self.entry(part, center) for part, center in zip(parts, table, strict=True))
        manifest = Manifest(self._config, self._generation, number, sequence, entries, tuple(lost))
        return manifest, View.from_shards(parts, table)

    def rest(self, part: Part) -> Rows:
        """Return the remaining postings of a nearly empty shard that is being dropped.  They move to other shards."""
        return part.rows()

    def write_shard(self, path: Path, rows: Rows) -> None:
        """Write a shard durably.  This must precede writing the manifest that lists it."""
        write_shard(path, rows, self._config.filter_bits)

    def entry(self, part: Part, center: Vectors) -> Entry:
        """Return the manifest entry for a shard."""
        removed = b"" if part.removed is None else np.packbits(part.removed).tobytes()
        return Entry(part.shard.path.name, len(part.shard), removed, center.astype("<f4").tobytes())
