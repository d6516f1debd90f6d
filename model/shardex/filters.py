"""Bloom filters of document ids, which let a removal skip the shards that cannot hold a document.

A filter has no false negatives.  Double hashing (Kirsch and Mitzenmacher, 2006) derives all bit positions from two hashes.
"""

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

__all__ = ["Filters", "may_hold", "new_filter"]

HASHES = 7
"""Bit positions per document.  Seven is optimal for 10 bits per document."""

AT_ONCE = 256
"""Documents to look up in one batch.  With more, the intermediate results do not fit into the CPU cache."""


def _mix_splitmix64(numbers: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """Apply the SplitMix64 finalizer, which spreads out consecutive ids."""
    numbers = (numbers ^ (numbers >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    numbers = (numbers ^ (numbers >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return numbers ^ (numbers >> np.uint64(31))


def _hash_documents(documents: NDArray[np.uint64]) -> tuple[NDArray[np.uint64], NDArray[np.uint64]]:
    """Return the first bit position and the stride for each document."""
    first = _mix_splitmix64(documents[:, 1] + _mix_splitmix64(documents[:, 0]))
    return first, _mix_splitmix64(first + np.uint64(0x9E3779B97F4A7C15)) | np.uint64(1)


def new_filter(documents: NDArray[np.uint64], bits_each: int) -> NDArray[np.uint8]:
    """Build a Bloom filter for `documents`, with `bits_each` bits per document."""
    size = max(len(documents) * bits_each, 64)
    marks = np.zeros(-(-size // 8) * 8, np.uint8)
    first, step = _hash_documents(documents)
    for number in range(HASHES):
        marks[(first + np.uint64(number) * step) % np.uint64(len(marks))] = 1
    return np.packbits(marks)


class Filters:
    """The Bloom filters of several shards, queried together."""

    def __init__(self, filters: Sequence[NDArray[np.uint8]]) -> None:
        sizes = np.array([len(one) for one in filters], np.uint64)
        self._bytes = np.concatenate([*filters, np.empty(0, np.uint8)])
        self._bits = (sizes * np.uint64(8))[:, None, None]
        self._starts = (np.cumsum(sizes) - sizes)[:, None, None].astype(np.uint64)

    def may_hold(self, documents: NDArray[np.uint64]) -> NDArray[np.bool_]:
        """Return a boolean matrix with a row per shard and a column per document.  False means that the document is not in the shard."""
        first, step = _hash_documents(documents)
        positions = first + np.arange(HASHES, dtype=np.uint64)[:, None] * step
        found = np.empty((len(self._bits), len(documents)), np.bool_)
        for start in range(0, len(documents), AT_ONCE):
            part = slice(start, start + AT_ONCE)
            at = positions[None, :, part] % self._bits
            marks = self._bytes[self._starts + (at >> np.uint64(3))] << (at & np.uint64(7)).astype(np.uint8)
            found[:, part] = (marks >= 128).all(axis=1)
        return found


def may_hold(filter_: NDArray[np.uint8], documents: NDArray[np.uint64]) -> NDArray[np.bool_]:
    """Return, for each document, whether the filter may contain it."""
    found: NDArray[np.bool_] = Filters([filter_]).may_hold(documents)[0]
    return found
