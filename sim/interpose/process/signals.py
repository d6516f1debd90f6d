"""Keep the real process's signal handlers outside the simulation.

CPython can call a handler in the middle of a host's code.  The handler must still get the real terminal and process, for example on Ctrl-C.
While the main thread drives a world, each handler is therefore wrapped to run outside every host.  If an exception of the handler
ends the host that it interrupted, the run raises it and reports no crash.
"""

import _signal  # type: ignore[import-not-found]  # `signal` converts to enums, which is ten times slower
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial, wraps
from types import FrameType
from typing import Any

from ...base.frames import FOREIGN
from ...cpython.tracing import callback_depth
from ...threaded.context import as_real_thread
from .. import current as running

__all__ = ["UNTRACED_EVENT", "Handlers", "hide_from_tracers"]

_NAMES = ("SIGINT", "SIGTERM", "SIGALRM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGVTALRM", "SIGPROF", "SIGCHLD", "SIGWINCH")
_NUMBERS = tuple(int(getattr(signal, name)) for name in _NAMES if hasattr(signal, name))

Handler = Callable[[int, FrameType | None], Any]

UNTRACED_EVENT = "killpoint.signal"
"""The audit event for which the hook in `escapes.py` calls a signal handler."""


def _from_outside(handler: Handler) -> Handler:
    @wraps(handler)
    def handle(number: int, frame: FrameType | None) -> Any:
        try:
            with running.outside(), as_real_thread():
                return handler(number, frame)
        except BaseException as error:
            vars(error)[FOREIGN] = True
            raise

    return handle


class _UntracedHandler(partial[None]):
    """A signal handler without a Python frame.  Wrapping it in a function would give tracers something to see."""


def hide_from_tracers(handler: Handler) -> Handler:
    """Return a signal handler that calls `handler` outside every host, unseen by trace, profile and monitoring functions.

    A Python function cannot hide itself, because its call is reported before its first line.  But CPython suspends all such reports
    during an audit hook.  So the result is `sys.audit` itself, and the hook that `escapes.watch` installs makes the call.

    A signal is dropped if it interrupts a tracer, a debugger or the handler itself, or if the stack is nearly used up.
    """
    depth = callback_depth() + 1  # the hook counts as a callback
    handle_outside = _from_outside(handler)

    def handle(number: int, frame: FrameType | None) -> None:
        with suppress(RecursionError):
            if callback_depth() <= depth and not running.stopped_by_debugger(own_callbacks=1):
                handle_outside(number, frame)

    return _UntracedHandler(sys.audit, UNTRACED_EVENT, handle)


class Handlers:
    """A context manager that makes signal handlers run outside every host."""

    __slots__ = ("_changed",)

    def __enter__(self) -> None:
        self._changed: list[tuple[int, Handler, Handler]] = []
        if not running.in_main_thread():
            return
        for number in _NUMBERS:
            handler = _signal.getsignal(number)
            if type(handler) is _UntracedHandler:
                continue
            if callable(handler) and handler is not signal.default_int_handler:
                ours = _from_outside(handler)
                _signal.signal(number, ours)
                self._changed.append((number, handler, ours))

    def __exit__(self, *_: object) -> None:
        for number, handler, ours in self._changed:
            if _signal.getsignal(number) is ours:  # keep a handler that was installed meanwhile
                _signal.signal(number, handler)
