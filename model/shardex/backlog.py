"""Measure the transactions that are only in the log, and decide when they need a flush.

The number of live pending postings is not enough: updates of the same postings and removals lengthen the log without raising it.
"""

from .search import View
from .settings import Config

__all__ = ["Backlog"]

FEWEST_CHANGES = 1000
FEWEST_BYTES = 2**20
"""The lowest limits.  A flush rewrites whole shards, which costs more than replaying so short a log."""

KEY_BYTES = 24
"""The size in the log of a posting's document, start and length."""


class Backlog:
    """The size of the log since the last flush.

    Bytes bound the log's disk space and memory.  Changes bound the time of a replay, and the space that removed postings keep in shards.
    The limit on bytes is twice the size of `config.pending` postings, so that new postings with short names do not reach it.
    """

    def __init__(self, config: Config) -> None:
        self._bytes = 0
        self._changes = 0
        self._byte_limit = max(2 * config.pending * (KEY_BYTES + 4 * config.vector_size), FEWEST_BYTES)
        self._change_limit = max(config.pending, FEWEST_CHANGES)
        self._due_at = 1.0

    @property
    def is_due(self) -> bool:
        """Whether the log needs a flush."""
        return self._fullness >= self._due_at

    @property
    def _fullness(self) -> float:
        return max(self._bytes / self._byte_limit, self._changes / self._change_limit)

    def count_transaction(self, size: int, documents: int, before: View, after: View) -> None:
        """Count a transaction of `size` bytes that removes `documents` documents, and turned the view `before` into `after`."""
        added = len(after.pending) - len(before.pending)
        removed = 0
        if documents:  # counting the postings visits every shard
            removed = before.size + added - after.size
        self._bytes += size
        self._changes += max(added, removed, documents)

    def postpone(self) -> None:
        """If a flush is due, wait for another quarter of a limit.  Otherwise every transaction would repeat a failing flush."""
        if self.is_due:
            self._due_at = self._fullness + 0.25
