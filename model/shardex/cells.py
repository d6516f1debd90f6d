"""Cells: small clusters within each shard, which narrow down a search.

A shard stores its postings cell by cell.  A search compares the query with the centers of all cells in all shards, and reads the nearest
cells.  That gives better recall than reading whole shards with as many vectors, because neighbours near a shard's border are often in
another shard.  This is the inverted file of Jégou et al. (2011), without compression.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .filters import Filters
from .postings import Vectors

if TYPE_CHECKING:
    from .shard import Shard

__all__ = ["CELL", "CellTable", "Cells", "cluster_into_cells"]

CELL = 100
"""Average number of postings in a cell.  Scoring the centers then costs a hundredth of scoring all postings."""

STEPS = 4
"""Iterations of the clustering.  More make little difference."""

_AT_ONCE = 10_000
"""Vectors to score against all centers in one product.  Without batches, memory would be quadratic in the shard size."""


def cluster_into_cells(vectors: Vectors) -> tuple[NDArray[np.intp], NDArray[np.intp], Vectors]:
    """Cluster vectors into cells.

    Return the permutation that sorts them by cell, the start of each cell followed by the total count, and the centers as unit vectors.

    Cost: `STEPS` matrix products of all vectors with a hundredth as many centers.
    """
    count = len(vectors)
    centers = vectors[np.linspace(0, count - 1, max(round(count / CELL), 1)).astype(np.intp)]
    for _ in range(STEPS):
        nearest = np.concatenate([np.argmax(vectors[start : start + _AT_ONCE] @ centers.T, axis=1) for start in range(0, count, _AT_ONCE)])
        order = np.argsort(nearest, kind="stable")
        starts = np.flatnonzero(np.diff(nearest[order], prepend=-1))
        sums = np.add.reduceat(vectors[order], starts, axis=0)
        lengths = np.sqrt(np.einsum("ij,ij->i", sums, sums))[:, None]
        centers = np.where(lengths > 1e-6, sums / np.maximum(lengths, 1e-6), vectors[order[starts]])
    return order, np.append(starts, count), centers


class Cells(NamedTuple):
    """A table with one row per cell: center, shard index, cell index and first posting within that shard, and posting count."""

    centers: Vectors
    owners: NDArray[np.int64]
    numbers: NDArray[np.int64]
    firsts: NDArray[np.int64]
    sizes: NDArray[np.int64]


class CellTable:
    """The cells and Bloom filters of a set of shards, loaded on first use."""

    def __init__(self, shards: Sequence[Shard]) -> None:
        self._shards = shards

    @cached_property
    def filters(self) -> Filters:
        """The Bloom filters of all shards."""
        return Filters([shard.filter for shard in self._shards])

    @cached_property
    def columns(self) -> Cells:
        """The cells of all shards as one table."""
        starts = [shard.starts.astype(np.int64) for shard in self._shards]
        counts = [len(start) - 1 for start in starts]
        return Cells(
            np.concatenate([shard.centers for shard in self._shards]),
            np.repeat(np.arange(len(counts)), counts),
            np.concatenate([np.arange(count) for count in counts]),
            np.concatenate([start[:-1] for start in starts]),
            np.concatenate([np.diff(start) for start in starts]),
        )
