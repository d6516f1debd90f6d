"""Views of an index, and nearest-neighbour search on them.  The only I/O is the lazy loading of shards.

A **view** is an immutable snapshot of an index.  The writer builds a new view and installs it with a single assignment.  Readers in other
threads therefore never wait, and never see half a transaction.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from .cells import Cells, CellTable
from .postings import Mask, Rows, Vectors, join_document_id
from .shard import Shard

__all__ = ["Found", "Part", "View", "search_view"]

PORTIONS = 8
"""The first step of an approximate search covers this fraction (1/N) of the `slop` budget.  Each later step doubles the total."""

ALIKE = 0.5
"""A cell counts as about as near as the nearest cell if its cosine exceeds this fraction of the nearest cell's."""

REMOVED = -3
"""The score given to removed postings.  It is below every cosine."""

AT_ONCE = 256
"""Vectors per matrix product, few enough that numpy uses a single thread."""


class Found(NamedTuple):
    """One search result.  `score` is the cosine between the posting's vector and the query, where 1 means the same direction."""

    document: int
    start: int
    length: int
    score: float
    name: str


class Part(NamedTuple):
    """A shard, with a mask of the postings that were removed since it was written.  The mask is None if there are none."""

    shard: Shard
    removed: Mask | None = None

    @property
    def live_count(self) -> int:
        """The number of postings that were not removed."""
        return len(self.shard) - (0 if self.removed is None else int(np.count_nonzero(self.removed)))

    def documents(self) -> NDArray[np.uint64]:
        """Return the document id of each remaining posting."""
        return self.shard.documents if self.removed is None else self.shard.documents[~self.removed]

    def rows(self) -> Rows:
        """Return the remaining postings."""
        rows = self.shard.rows()
        return rows if self.removed is None else rows.take(~self.removed)


class View(NamedTuple):
    """An immutable snapshot of an index: its shards with their centroids and cells, and the pending postings from the log."""

    parts: tuple[Part, ...]
    centroids: Vectors
    cells: CellTable
    pending: Rows
    removed: Mask | None = None
    """A mask of the removed postings in `pending`."""

    @classmethod
    def from_shards(cls, parts: tuple[Part, ...], centroids: Vectors) -> View:
        """Return a view of these shards, without pending postings."""
        return cls(parts, centroids, CellTable([part.shard for part in parts]), Rows.empty(centroids.shape[1]))

    @property
    def pending_count(self) -> int:
        """The number of live postings that are only in the log."""
        return len(self.pending) - (0 if self.removed is None else int(np.count_nonzero(self.removed)))

    @property
    def size(self) -> int:
        """The total number of live postings."""
        return self.pending_count + sum(part.live_count for part in self.parts)

    def pending_rows(self) -> Rows:
        """Return the live postings that are only in the log."""
        return self.pending if self.removed is None else self.pending.take(~self.removed)


def cosines(vectors: Vectors, vector: Vectors) -> NDArray[np.float32]:
    """Return the dot product of each of `vectors` with `vector`, computed in small batches.

    numpy splits larger products across threads that wait for each other.  On a busy machine, that takes a whole time slice instead of a
    fraction of a millisecond.
    """
    scores = np.empty(len(vectors), np.float32)
    for start in range(0, len(vectors), AT_ONCE):
        np.dot(vectors[start : start + AT_ONCE], vector, out=scores[start : start + AT_ONCE])
    return scores


class _TopPostings:
    """The best `k` postings so far, plus any that tie with the last of them."""

    def __init__(self, k: int) -> None:
        self._k = k
        self._least = np.float32(-2)  # less than any cosine
        self._scores = np.empty(0, np.float32)
        self._owners = np.empty(0, np.int64)
        self._numbers = np.empty(0, np.int64)

    def score_shard(self, owner: int, rows: Shard | Rows, removed: Mask | None, vector: Vectors) -> None:
        """Score all postings of shard number `owner`, and keep the best.  The pending postings have the owner -1."""
        scores = cosines(rows.vectors, vector)
        if removed is not None:
            scores[removed] = REMOVED
        good = self.indices_reaching_threshold(scores)
        self.merge_candidates(scores[good], np.full(len(good), owner), good)

    def indices_reaching_threshold(self, scores: NDArray[np.float32]) -> NDArray[np.intp]:
        """Return the indexes of the scores that reach the current threshold."""
        return np.flatnonzero(scores >= self._least)

    def merge_candidates(self, scores: NDArray[np.float32], owners: NDArray[np.int64], numbers: NDArray[np.int64]) -> bool:
        """Merge candidates into the best postings, and return whether any candidate was kept."""
        before = len(self._scores)
        scores = np.concatenate([self._scores, scores])
        if len(scores) > self._k:
            self._least = -np.partition(-scores, self._k - 1)[self._k - 1]
        kept = scores >= self._least
        self._scores = scores[kept]
        self._owners = np.concatenate([self._owners, owners])[kept]
        self._numbers = np.concatenate([self._numbers, numbers])[kept]
        return bool(kept[before:].any())

    @property
    def is_full(self) -> bool:
        """Whether at least `k` postings were found."""
        return len(self._scores) >= self._k

    def to_results(self, view: View) -> list[Found]:
        """Return the best `k` postings as results, best first."""
        found = []
        for owner, number, score in zip(self._owners.tolist(), self._numbers.tolist(), self._scores.tolist(), strict=True):
            rows = view.pending if owner < 0 else view.parts[owner].shard
            start, length = rows.spans[number].tolist()
            found.append(Found(join_document_id(rows.documents[number]), start, length, score, rows.names[number]))
        found.sort(key=lambda one: (-one.score, one[:3]))
        return found[: self._k]


def search_view(view: View, vector: Vectors, k: int, slop: int | None) -> list[Found]:
    """Return the `k` postings nearest to a unit vector, best first.  Ties go to the smaller document id.

    The search scans the nearest cells, and doubles the amount until a step finds nothing better.  That test is weak if the next cells are
    about as near as the nearest one.  In that case the search covers at least as many postings as `slop` average shards hold.  If `slop` is
    None, it scans everything.  Pending postings are always scanned.
    """
    best = _TopPostings(k)
    best.score_shard(-1, view.pending, view.removed, vector)
    if slop is None:
        for owner, part in enumerate(view.parts):
            best.score_shard(owner, part.shard, part.removed, vector)
    elif view.parts:
        _scan_nearest_cells(view, vector, slop, best)
    return best.to_results(view)


def _scan_nearest_cells(view: View, vector: Vectors, slop: int, best: _TopPostings) -> None:
    """Scan cells from the nearest on, until the stopping rule of `search_view` is met."""
    cells = view.cells.columns
    near = cosines(cells.centers, vector)
    order = np.argsort(-near, kind="stable")
    seen = np.cumsum(cells.sizes[order])
    usual = int(seen[-1]) * slop / len(view.parts)
    done, portion = 0, 1
    while done < len(order):
        until = max(int(np.searchsorted(seen, usual * portion / PORTIONS)), done) + 1
        better = _scan_cells(view, vector, cells, order[done:until], best)
        if best.is_full and portion > 1 and not better:
            alike = until < len(order) and near[order[until]] > ALIKE * near[order[0]]
            if portion >= PORTIONS or not alike:
                return
        done, portion = until, portion * 2


def _scan_cells(view: View, vector: Vectors, cells: Cells, chosen: NDArray[np.intp], best: _TopPostings) -> bool:
    """Scan the `chosen` cells, and return whether any of their postings is among the best."""
    owners, firsts, sizes = cells.owners[chosen], cells.firsts[chosen], cells.sizes[chosen]
    ends = np.cumsum(sizes)
    scores = np.empty(int(ends[-1]), np.float32)
    end = 0
    for owner, number, first, size in zip(owners.tolist(), cells.numbers[chosen].tolist(), firsts.tolist(), sizes.tolist(), strict=True):
        shard, removed = view.parts[owner]
        start, end = end, end + size
        if size <= AT_ONCE:
            np.dot(shard.read_cell_vectors(number), vector, out=scores[start:end])
        else:
            scores[start:end] = cosines(shard.read_cell_vectors(number), vector)
        if removed is not None:
            scores[start:end][removed[first : first + size]] = REMOVED
    good = best.indices_reaching_threshold(scores)
    at = np.searchsorted(ends, good, side="right")
    return best.merge_candidates(scores[good], owners[at], firsts[at] + good - (ends - sizes)[at])
