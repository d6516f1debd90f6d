"""Decide which states keep their instances and fingerprints, so that memory grows with the calls and not also with the size of a state.

A search refers to every state that it has reached.  Only the latest ones stay whole, and the *checkpoints*.  Any other is forgotten, and
is recalled by replaying the calls since its checkpoint.  A state with n items is about n / `_ITEMS_PER_CALL` calls from it, so a recall
costs a few copies.
"""

from collections import deque
from collections.abc import Callable

from .replays import Snapshot

__all__ = ["Retention"]

_ITEMS_PER_CALL = 16
"""The items of checkpoints that each call may add.  Every smaller state is a checkpoint."""

RECENT_ITEMS, RECENT_STATES = 200_000, 16
"""The latest states stay whole up to this many items, which take about 40 MB, but at least this many of them."""


class Retention:
    """The states of one runner that may be forgotten.  `recall` makes a forgotten state whole again."""

    def __init__(self, recall: Callable[[Snapshot], None]) -> None:
        self._recall = recall
        self._recent: deque[tuple[Snapshot, int]] = deque()
        self._items = 0

    def add(self, snapshot: Snapshot, before: Snapshot) -> None:
        """Take a new state that follows `before`."""
        base = before.base or before
        if snapshot.instance is None:  # a class that cannot be copied is replayed from its start
            is_checkpoint = snapshot.size <= _ITEMS_PER_CALL
        else:
            is_checkpoint = not snapshot.placeholders and snapshot.size <= _ITEMS_PER_CALL * (snapshot.depth - base.depth)
        if not is_checkpoint:
            snapshot.base = base
            self.renew(snapshot)

    def renew(self, snapshot: Snapshot) -> None:
        """Count a whole state as the latest, and forget the oldest ones."""
        self._recent.append((snapshot, snapshot.size))
        self._items += snapshot.size
        while self._items > RECENT_ITEMS and len(self._recent) > RECENT_STATES:
            oldest, size = self._recent.popleft()
            self._items -= size
            oldest.forget(self._recall)
