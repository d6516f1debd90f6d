"""Several tables of postings under one numbering, without copying them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .postings import Rows, Vectors, rows_per_portion

__all__ = ["Numbers", "PostingPool"]

Numbers = NDArray[np.intp]


class PostingPool:
    """A collection of posting tables that numbers all their postings consecutively from 0, without copying them."""

    def __init__(self) -> None:
        self._tables: list[Rows] = []
        self._starts = [0]

    def add(self, rows: Rows) -> Numbers:
        """Keep a reference to a table, and return the numbers of its postings."""
        self._tables.append(rows)
        self._starts.append(self._starts[-1] + len(rows))
        return np.arange(self._starts[-2], self._starts[-1])

    def take(self, numbers: Numbers) -> Rows:
        """Return a copy of these postings, in this order."""
        return Rows(*self._gather_columns(numbers, ("documents", "spans", "vectors", "names")))

    def take_vectors(self, numbers: Numbers) -> Vectors:
        """Return a copy of the vectors of these postings."""
        vectors: Vectors = self._gather_columns(numbers, ("vectors",))[0]
        return vectors

    def scan_vectors(self, numbers: Numbers, width: int = 0) -> Iterator[Vectors]:
        """Yield the vectors of these postings in batches of about 1 MiB.

        If the caller computes `width` values from each vector, the batches are small enough for those results too.
        """
        step = rows_per_portion(max(width, self._tables[0].vectors.shape[1]))
        for start in range(0, len(numbers), step):
            yield self.take_vectors(numbers[start : start + step])

    def _gather_columns(self, numbers: Numbers, columns: tuple[str, ...]) -> list[Any]:
        owners = np.searchsorted(self._starts, numbers, side="right") - 1
        used = np.flatnonzero(np.bincount(owners)).tolist() or [0]
        if len(used) == 1:
            return [getattr(self._tables[used[0]], column)[numbers - self._starts[used[0]]] for column in columns]
        models = [getattr(self._tables[0], column) for column in columns]
        gathered = [np.empty((len(numbers), *model.shape[1:]), model.dtype) for model in models]
        for owner in used:
            places = np.flatnonzero(owners == owner)
            for column, result in zip(columns, gathered, strict=True):
                result[places] = getattr(self._tables[owner], column)[numbers[places] - self._starts[owner]]
        return gathered
