"""Several tables of postings under one numbering, without copying them."""

from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .postings import Rows, Vectors, rows_per_portion

__all__ = ["Numbers", "PostingPool"]

Numbers = NDArray[np.intp]


class PostingPool:
    """A collection of posting tables that numbers all their postings consecutively from 0, without copying them.

    Of the tables that can be loaded again, only the one that was used last stays in memory.
    """

    def __init__(self) -> None:
        self._tables: list[Rows | Callable[[], Rows]] = []
        self._starts = [0]
        self._loaded: dict[int, Rows] = {}
        self._empty = Rows.empty(0)

    def add(self, rows: Rows) -> Numbers:
        """Keep a reference to a table, and return the numbers of its postings."""
        self._tables.append(rows)
        return self._number_last_table()

    def add_stored(self, load: Callable[[], Rows]) -> Numbers:
        """Add a table that `load` returns whenever it is needed, and return the numbers of its postings."""
        self._tables.append(load)
        return self._number_last_table()

    def _number_last_table(self) -> Numbers:
        rows = self._get_table(len(self._tables) - 1)
        if len(self._tables) == 1:
            self._empty = rows.take(np.empty(0, np.intp))
        self._starts.append(self._starts[-1] + len(rows))
        return np.arange(self._starts[-2], self._starts[-1])

    def _get_table(self, owner: int) -> Rows:
        table = self._tables[owner]
        if isinstance(table, Rows):
            return table
        if owner not in self._loaded:
            self._loaded.clear()
            self._loaded[owner] = table()
        return self._loaded[owner]

    def keep_in_memory(self, numbers: Numbers) -> Numbers:
        """Return numbers for the same postings that need no loading.  Copy the postings of stored tables to achieve that."""
        is_stored = np.array([not isinstance(table, Rows) for table in self._tables])
        stored = is_stored[self._find_owners(numbers)]
        kept = numbers.copy()
        if stored.any():
            kept[stored] = self.add(self.take(numbers[stored]))
        return kept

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
        step = rows_per_portion(max(width, self._empty.vectors.shape[1]))
        for start in range(0, len(numbers), step):
            yield self.take_vectors(numbers[start : start + step])

    def _find_owners(self, numbers: Numbers) -> Numbers:
        return np.searchsorted(self._starts, numbers, side="right") - 1

    def _gather_columns(self, numbers: Numbers, columns: tuple[str, ...]) -> list[Any]:
        owners = self._find_owners(numbers)
        used = np.flatnonzero(np.bincount(owners)).tolist()
        if len(used) == 1:
            return [getattr(self._get_table(used[0]), column)[numbers - self._starts[used[0]]] for column in columns]
        models = [getattr(self._empty, column) for column in columns]
        gathered = [np.empty((len(numbers), *model.shape[1:]), model.dtype) for model in models]
        for owner in used:
            places = np.flatnonzero(owners == owner)
            for column, result in zip(columns, gathered, strict=True):
                result[places] = getattr(self._get_table(owner), column)[numbers[places] - self._starts[owner]]
        return gathered
