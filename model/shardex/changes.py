"""Apply a transaction to a view in memory.  The result is a new view, and the old one is unchanged."""

import numpy as np
from numpy.typing import NDArray

from .errors import DamageError
from .postings import Mask, Rows
from .search import Part, View
from .shard import Shard

__all__ = ["Changes"]


class Changes:
    """Applies transactions, in order, to the views of one index.

    Pending postings are stored in columns with spare capacity.  A view sees only the rows that were filled when it was created.  Later
    postings are appended after those rows, so a transaction need not copy the columns.

    Each rule is a small method, so that a planted bug can override it.
    """

    def __init__(self, size: int) -> None:
        self._room = Rows.empty(size)

    def apply(self, view: View, removed: NDArray[np.uint64], added: Rows) -> View:
        """Return the view after removing the documents `removed` and then adding the postings `added`.

        Cost: checks each shard's Bloom filter, and reads the document ids of the shards that match.

        Raises:
            DamageError, StorageError: A matching shard cannot be read.
        """
        view = self.mark_gone(view, removed, added)
        if not len(added):
            return view
        marks = None if view.removed is None else np.concatenate([view.removed, np.zeros(len(added), np.bool_)])
        return view._replace(pending=self._append_pending(view.pending, added), removed=marks)

    def mark_gone(self, view: View, removed: NDArray[np.uint64], added: Rows) -> View:
        """Return the view without the postings that a transaction removes or replaces.  See `apply` for cost and errors."""
        try:
            parts = self._update_parts(view, removed, added) if view.parts else ()
        except FileNotFoundError as error:
            raise DamageError(
                f"{error.filename} is missing: restore it from a copy, or drop its postings with `shardex recover`"
            ) from error
        return view._replace(parts=parts, removed=_merge_masks(view.removed, _mask_removed_rows(view.pending, removed, added)))

    def _append_pending(self, pending: Rows, added: Rows) -> Rows:
        count, end = len(pending), len(pending) + len(added)
        if end > len(self._room):
            self._room = Rows.concatenate([pending, Rows.allocate(max(end, 64), added.vectors.shape[1])])
        for column in ("documents", "spans", "vectors", "names"):
            getattr(self._room, column)[count:end] = getattr(added, column)
        return self._room.take(slice(end))

    def _update_parts(self, view: View, removed: NDArray[np.uint64], added: Rows) -> tuple[Part, ...]:
        """Return the view's shards, with the postings that a transaction removes or replaces marked as removed.

        A shard is read only if its Bloom filter may contain one of the transaction's documents.
        """
        likely = view.cells.filters.may_hold(np.concatenate([removed, added.documents]))
        parts = list(view.parts)
        for at in np.flatnonzero(likely.any(axis=1)).tolist():
            gone, again = likely[at, : len(removed)], likely[at, len(removed) :]
            parts[at] = self.without(parts[at], removed[gone], added.take(again))
        return tuple(parts)

    def without(self, part: Part, removed: NDArray[np.uint64], added: Rows) -> Part:
        """Return `part` with the postings of removed documents, and those that `added` replaces, marked as removed."""
        marks = _mask_removed_rows(part.shard, removed, added)
        return part if marks is None else part._replace(removed=_merge_masks(part.removed, marks))


def _merge_masks(marks: Mask | None, more: Mask | None) -> Mask | None:
    return more if marks is None else marks if more is None else marks | more


def _mask_removed_rows(rows: Rows | Shard, removed: NDArray[np.uint64], added: Rows) -> Mask | None:
    """Return a mask of the rows that a transaction removes or replaces, or None if there are none."""
    marks = np.zeros(len(rows), np.bool_)
    if len(rows) and len(removed):
        marks |= np.isin(_pack_ids(rows.documents), _pack_ids(removed))
    if len(rows) and len(added):
        halves, wanted = rows.documents[:, 1], added.documents[:, 1]  # compare the low halves first, which is cheap and rarely matches
        same = np.flatnonzero(halves == wanted[0] if len(wanted) == 1 else np.isin(halves, wanted))
        if len(same):
            keys = Rows(rows.documents[same], rows.spans[same], np.empty((0, 0), np.float32), np.empty(0, object)).keys()
            marks[same] |= np.isin(keys, added.keys())
    return marks if marks.any() else None


def _pack_ids(documents: NDArray[np.uint64]) -> NDArray[np.void]:
    """Return each document id as one 16-byte value."""
    return np.ascontiguousarray(documents.astype(">u8")).view("S16").reshape(-1)
