"""Signal handlers of the process that simulates: CPython calls them in the midst of whatever its main thread does, a host's code too.

What they do is nobody's program: Ctrl-C has something to say on the real terminal, and may end the real process.  So while a world is
driven from the main thread each handler is called as if from outside.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]  # `signal` makes enumerations of everything, which takes ten times as long
import signal
from collections.abc import Callable
from functools import wraps
from types import FrameType
from typing import Any

from . import current as running

__all__ = ["Handlers"]

_NAMES = ("SIGINT", "SIGTERM", "SIGALRM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGVTALRM", "SIGPROF", "SIGCHLD", "SIGWINCH")
_NUMBERS = tuple(int(getattr(signal, name)) for name in _NAMES if hasattr(signal, name))

Handler = Callable[[int, FrameType | None], Any]


def _from_outside(handler: Handler) -> Handler:
    @wraps(handler)
    def handle(number: int, frame: FrameType | None) -> Any:
        with running.outside():
            return handler(number, frame)

    return handle


class Handlers:
    """While entered, handlers are called as if no host's code were running."""

    __slots__ = ("_changed",)

    def __enter__(self) -> None:
        self._changed: list[tuple[int, Handler, Handler]] = []
        if not running.in_main_thread():
            return
        for number in _NUMBERS:
            handler = _signal.getsignal(number)
            if callable(handler) and handler is not signal.default_int_handler:
                ours = _from_outside(handler)
                _signal.signal(number, ours)
                self._changed.append((number, handler, ours))

    def __exit__(self, *_: object) -> None:
        for number, handler, ours in self._changed:
            if _signal.getsignal(number) is ours:  # else one of them has set another, which stays
                _signal.signal(number, handler)
