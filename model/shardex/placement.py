"""Assign postings to shards.  This module does no I/O.

Each shard has a centroid, which is the direction of the sum of its vectors.  A new posting goes to the shard with the nearest centroid.  An
oversized shard is split in two by clustering.  After a split, postings that are nearer to another centroid move there.  That can overfill
another shard, so the process repeats for a few rounds.  No shard ever ends above the size limit.

Postings are moved by number and not copied, and existing shards are loaded one at a time, so placement needs little extra memory.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

import numpy as np

from .pool import Numbers, PostingPool
from .postings import Mask, Rows, Vectors

__all__ = ["arrange", "centroid", "halves"]

ROUNDS = 6
"""Maximum rounds of splitting shards and moving postings."""

STEPS = 8
"""Maximum iterations of the clustering that splits a shard.  More make little difference."""

SAMPLE = 2**15
"""Maximum number of vectors to cluster.  A larger group is split along the direction found for a sample."""

_PRIME = 2_654_435_761
"""A prime whose multiples are distinct and scattered modulo any smaller number."""


def centroid(vectors: Vectors) -> Vectors:
    """Return the normalized sum of `vectors`, or the first vector if they cancel out."""
    total = vectors.sum(axis=0, dtype=np.float64)
    length = float(np.sqrt(total @ total))
    direction: Vectors = (total / length).astype(np.float32) if length > 1e-9 else vectors[0]
    return direction


def halves(vectors: Vectors) -> Mask:
    """Split vectors into two clusters with at least a quarter of them each.  Return a mask of the second cluster.

    The clustering is deterministic, and starts from two vectors that are far apart.
    """
    return _mask_upper_half(vectors @ _find_direction(vectors))


def _find_direction(vectors: Vectors) -> Vectors:
    """Return the direction from the first of two clusters to the second."""
    left = vectors[int(np.argmin(vectors @ centroid(vectors)))]
    right = vectors[int(np.argmin(vectors @ left))]
    second = np.zeros(len(vectors), np.bool_)
    for _ in range(STEPS):
        direction: Vectors = right - left
        before, second = second, _mask_upper_half(vectors @ direction)
        if (before == second).all():
            break
        left, right = centroid(vectors[~second]), centroid(vectors[second])
    return direction


def _mask_upper_half(leaning: Vectors) -> Mask:
    """Return a mask of the highest scores: the positive ones, adjusted to between a quarter and three quarters of all scores."""
    count = len(leaning)
    size = int(np.clip(np.count_nonzero(leaning > 0), max(count // 4, 1), count - max(count // 4, 1)))
    second = np.zeros(count, np.bool_)
    second[np.argsort(-leaning, kind="stable")[:size]] = True
    return second


def arrange(
    centroids: Vectors, load: Callable[[int], Rows], loose: Rows | Sequence[Rows], size: int, touched: Sequence[int] = ()
) -> Mapping[int, Rows]:
    """Assign the `loose` postings to shards, and return the new content of each changed shard by its index.

    Indexes from `len(centroids)` on are new shards.  `load` returns the current content of a shard, and may be called repeatedly.  The
    shards in `touched` are always rewritten.  The returned mapping builds a shard's rows on each look-up.
    """
    placement = _ShardPlacement(centroids, load, size, touched)
    placement.place([loose] if isinstance(loose, Rows) else loose)
    return placement


class _ShardPlacement(Mapping[int, Rows]):
    """Maps the index of each changed shard to its rows.  It stores only `PostingPool` numbers, and builds the rows on each look-up."""

    def __init__(self, centroids: Vectors, load: Callable[[int], Rows], size: int, touched: Sequence[int]) -> None:
        self._pool = PostingPool()
        self._load, self._size = load, size
        self._centers = list(centroids)
        self._members = {number: self._add_shard(number) for number in touched}

    def _add_shard(self, number: int) -> Numbers:
        return self._pool.add_stored(partial(self._load, number))

    def __getitem__(self, number: int) -> Rows:
        return self._pool.take(self._members[number])

    def __iter__(self) -> Iterator[int]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def place(self, sources: Sequence[Rows]) -> None:
        loose = np.concatenate([self._pool.add(rows) for rows in sources])
        if len(loose) and not self._centers:
            self._centers.append(self._find_center(loose))
            self._members[0] = loose
        elif len(loose):
            table = np.stack(self._centers).T
            self._assign_to_shards(
                loose, np.concatenate([np.argmax(part @ table, axis=1) for part in self._pool.scan_vectors(loose, len(self._centers))])
            )
        for _ in range(ROUNDS):
            fresh = self._split_large_shards()
            if not fresh:
                break
            self._move_to_nearer_shards(fresh)
        self._split_large_shards()

    def _assign_to_shards(self, postings: Numbers, targets: Numbers) -> None:
        for number in np.unique(targets).tolist():
            content = self._members[number] if number in self._members else self._add_shard(number)
            self._members[number] = np.concatenate([content, postings[targets == number]])

    def _move_to_nearer_shards(self, fresh: Sequence[int]) -> None:
        """Move the postings of these shards that are nearer to another centroid."""
        table = np.stack(self._centers).T
        moves = []
        for number in fresh:
            members = self._members[number]
            scores = self._pool.take_vectors(members) @ table
            nearest = np.argmax(scores, axis=1)
            leaving = scores[np.arange(len(scores)), nearest] > scores[:, number] + 1e-6
            if leaving.any() and not leaving.all():
                # Otherwise each target would load every shard that it has postings from.
                moves.append((self._pool.keep_in_memory(members[leaving]), nearest[leaving]))
                self._members[number] = members[~leaving]
        for postings, targets in moves:
            self._assign_to_shards(postings, targets)
        for number, members in self._members.items():
            if len(members):
                self._centers[number] = self._find_center(members)

    def _split_large_shards(self) -> list[int]:
        """Split shards until none is too large.  Return the resulting shards."""
        fresh: list[int] = []
        waiting = [number for number in sorted(self._members) if len(self._members[number]) > self._size]
        while waiting:
            number = waiting.pop()
            members = self._members[number]
            second = self._halve_shard(members)
            self._centers.append(self._centers[number])
            for target, part in ((number, members[~second]), (len(self._centers) - 1, members[second])):
                self._members[target] = part
                if len(part) > self._size:
                    waiting.append(target)
                else:
                    self._centers[target] = self._find_center(part)
                    fresh.append(target)
        return sorted(fresh)

    def _halve_shard(self, members: Numbers) -> Mask:
        sample = self._sample_vectors(members)
        if len(sample) == len(members):
            return halves(sample)
        direction = _find_direction(sample)
        return _mask_upper_half(np.concatenate([part @ direction for part in self._pool.scan_vectors(members)]))

    def _find_center(self, members: Numbers) -> Vectors:
        return centroid(self._sample_vectors(members))

    def _sample_vectors(self, members: Numbers) -> Vectors:
        """Return the vectors of these postings, or of `SAMPLE` of them.  A regular stride could follow a pattern in the input."""
        if len(members) > SAMPLE:
            members = members[np.sort(np.arange(SAMPLE, dtype=np.int64) * _PRIME % len(members))]
        return self._pool.take_vectors(members)
