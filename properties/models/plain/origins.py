"""Keep, for each plain class, a copy of this process from before the class first ran.

A class takes the oldest copy that has it.  So the classes of a test suite share one, in which none of them has run.
"""

import atexit
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count

from ..._support.fork_server import ForkServer, NoAnswerError, is_served

__all__ = ["Origin", "find_origin", "keep_origin", "renew_origin"]

_MOST_ORIGINS = 16
"""The number of origins, each of which is a process.  The least recently used one is closed."""

_MOST_CALLS, _CALLS_PER_CHECK = 30_000, 50
"""The number of recent calls that an origin remembers, and what each check adds to its own."""

_origins: list[Origin] = []
"""The open origins, oldest first."""

_uses = count()

_lock = threading.RLock()
"""Held while `_origins` changes, because threads may check histories at the same time."""


class Origin:
    """The process before some classes ran in it, and the calls that they have had since.

    Attributes:
        server: The copy of the process.
        kinds: The classes whose origin this is.
        faulty: Those that are known to have state outside their instances.
        replays: For each recent check, a function that makes its calls again.
        last_use: A number that rises with each use of any origin.
    """

    def __init__(self, kind: type) -> None:
        self.server = ForkServer()
        self.kinds = {kind}
        self.faulty: set[type] = set()
        self.replays: deque[Callable[[], Iterator[None]]] = deque()
        self.last_use = next(_uses)
        self._sizes: deque[int] = deque()
        self._total = 0

    def remember(self, replay: Callable[[], Iterator[None]], calls: int) -> None:
        """Add the replay of a check with this number of calls, and forget the oldest ones."""
        while self._total > _MOST_CALLS:
            self.replays.popleft()
            self._total -= self._sizes.popleft()
        self.replays.append(replay)
        self._sizes.append(calls + _CALLS_PER_CHECK)
        self._total += self._sizes[-1]

    def pack_replays(self) -> list[bytes]:
        """Return the replays that can be sent to a child."""
        packed = []
        for replay in self.replays:
            with suppress(NoAnswerError):
                packed.append(self.server.pack(replay))
        return packed


def keep_origin(kind: type) -> None:
    """Give a class an origin before it runs, unless this process is a child of one."""
    if not is_served():
        find_origin(kind)


def find_origin(kind: type) -> Origin:
    """Return the origin of a class.  Fork the process if no origin has the class."""
    with _lock:
        owning = (origin for origin in _origins if kind in origin.kinds)
        able = (origin for origin in _origins if origin.server.has_class(kind))
        origin = next(owning, None) or next(able, None) or _open_origin(kind)
        origin.kinds.add(kind)
        origin.last_use = next(_uses)
        return origin


def renew_origin(kind: type) -> None:
    """Give a class a copy of the process as it is now.  The other classes of its origin keep that."""
    with _lock:
        find_origin(kind).kinds.remove(kind)
        _open_origin(kind)


def _open_origin(kind: type) -> Origin:
    if len(_origins) >= _MOST_ORIGINS:
        unused = min(_origins, key=lambda origin: (bool(origin.kinds), origin.last_use))
        _origins.remove(unused)
        unused.server.close()
    _origins.append(Origin(kind))
    return _origins[-1]


def _replace_lock() -> None:
    """Give a forked process a free lock, because the thread that held the old one does not exist there."""
    global _lock  # noqa: PLW0603
    _lock = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_replace_lock)


@atexit.register
def _close_origins() -> None:
    while _origins:
        _origins.pop().server.close()
