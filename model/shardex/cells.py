"""Cells: small clusters within each shard, which say where a search should look.

The postings of a shard are stored cell by cell.  A search compares its vector with the centers of all cells of all shards, and reads the
nearest ones, wherever they are.  For the same number of vectors it finds more than by reading whole shards, since neighbours at the border
of a shard are often in another one.  This is the inverted file of Jégou et al. (2011), without compression.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .filters import Filters
from .postings import Vectors

if TYPE_CHECKING:
    from .shard import Shard

__all__ = ["CELL", "CellTable", "Cells", "into_cells"]

CELL = 100
"""Postings of a cell on average: comparing with the centers then costs a hundredth of comparing with all."""

STEPS = 4
"""Steps of the clustering; more change little."""

_AT_ONCE = 10_000
"""Vectors that are compared with all centers in one product, whose size would otherwise be quadratic in the shard's."""


def into_cells(vectors: Vectors) -> tuple[NDArray[np.intp], NDArray[np.intp], Vectors]:
    """Cluster some vectors: their order by cell, where each cell begins in it (and the last ends), and the centers, of length 1.

    Cost: `STEPS` times a product of the vectors with a hundredth of themselves.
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
    """The cells of some shards in columns: center, number of the shard, number and first posting there, and how many postings."""

    centers: Vectors
    owners: NDArray[np.int64]
    numbers: NDArray[np.int64]
    firsts: NDArray[np.int64]
    sizes: NDArray[np.int64]


class CellTable:
    """The cells and the filters of some shards.  They are read when somebody first asks for them."""

    def __init__(self, shards: Sequence[Shard]) -> None:
        self._shards = shards

    @cached_property
    def filters(self) -> Filters:
        """Which documents each of the shards may hold."""
        return Filters([shard.filter for shard in self._shards])

    @cached_property
    def columns(self) -> Cells:
        """All of them."""
        starts = [shard.starts.astype(np.int64) for shard in self._shards]
        counts = [len(start) - 1 for start in starts]
        return Cells(
            np.concatenate([shard.centers for shard in self._shards]),
            np.repeat(np.arange(len(counts)), counts),
            np.concatenate([np.arange(count) for count in counts]),
            np.concatenate([start[:-1] for start in starts]),
            np.concatenate([np.diff(start) for start in starts]),
        )
