"""Keep, for each plain class, a copy of this process from before the class first ran."""

from __future__ import annotations

import atexit
from collections import deque
from collections.abc import Callable, Iterator

from ..._support.fork_server import ForkServer

__all__ = ["Origin", "find_origin"]

_MOST_ORIGINS = 16
"""The number of classes that keep their origin, each of which is a process.  The least recently used one loses it."""

_MOST_CALLS = 50_000
"""The number of recent calls that an origin remembers."""

_origins: dict[type, Origin] = {}


class Origin:
    """The process before a class ran in it, and the calls that the class has had since.

    Attributes:
        server: The copy of the process.
        replays: For each recent check, a function that makes its calls again.
        is_faulty: Whether the class is known to have state outside its instances.
    """

    server: ForkServer

    def __init__(self) -> None:
        self.replays: deque[Callable[[], Iterator[None]]] = deque()
        self.is_faulty = False
        self._sizes: deque[int] = deque()
        self._total = 0

    def remember(self, replay: Callable[[], Iterator[None]], calls: int) -> None:
        """Add the replay of a check with this number of calls, and forget the oldest ones."""
        while self.replays and self._total > _MOST_CALLS:
            self.replays.popleft()
            self._total -= self._sizes.popleft()
        self.replays.append(replay)
        self._sizes.append(calls + 1)
        self._total += calls + 1

    def renew(self) -> None:
        """Replace the copy with one of the process as it is now."""
        self.server.close()
        self.server = ForkServer()


def find_origin(kind: type) -> Origin:
    """Return the origin of a class.  The first call forks the process, so it must come before the class runs."""
    origin = _origins.pop(kind, None)
    if origin is not None:
        _origins[kind] = origin
        return origin
    if len(_origins) >= _MOST_ORIGINS:
        _origins.pop(next(iter(_origins))).server.close()
    origin = _origins[kind] = Origin()  # before the fork, so that the server's children start no server
    origin.server = ForkServer()
    return origin


@atexit.register
def _close_origins() -> None:
    while _origins:
        _origins.popitem()[1].server.close()
