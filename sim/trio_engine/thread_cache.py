"""Connect `trio.to_thread` and `trio.from_thread` to a host's threads, of which only one runs at a time."""

import sys
import threading
from _thread import get_ident
from collections.abc import Callable
from types import FrameType
from typing import Any, ClassVar

import outcome
import trio
from trio import _file_io, _path, _threads
from trio._core import _thread_cache
from trio._core._run import GLOBAL_RUN_CONTEXT

from ..engines import driving as running
from ..engines import host_threads as threads
from ..engines.patches import Patch, for_hosts_with_real
from .timers import get_deadlines

__all__ = ["PATCHES", "host_threads"]


class HostThreads:
    """A replacement for trio's thread cache.  See `sim/engines/host_threads.py`."""

    _idle_workers: ClassVar[dict[object, object]] = {}  # trio clears this after a fork
    thread = 0
    """The thread that drives a world."""

    def __init__(self) -> None:
        self.context: dict[str, Any] = {}
        """The driving thread's `GLOBAL_RUN_CONTEXT` as a dictionary, which is several times faster to read."""

    def start_thread_soon(
        self, call: Callable[[], object], deliver: Callable[[outcome.Outcome[object]], object], name: str | None = None
    ) -> None:
        """Run `call` until it blocks or returns, and pass its outcome to `deliver` when it finishes."""
        machine = running.machine()
        if machine is None and get_ident() != self.thread:
            _usual_threads.start_thread_soon(call, deliver, name)  # another thread runs trio, too
            return
        if machine is None or _only_files(sys._getframe(1)):
            deliver(outcome.capture(call))
        elif not hasattr(GLOBAL_RUN_CONTEXT, "runner"):  # `start_thread_soon` needs no event loop
            threading.Thread(target=lambda: deliver(outcome.capture(call)), name=name, daemon=True).start()
        else:
            threads.start(machine, get_deadlines(GLOBAL_RUN_CONTEXT.runner).slow_job(call), deliver, name)


def _only_files(frame: FrameType | None) -> bool:
    """Return True if the thread is for one of trio's file or path operations.  Those run inline on a simulated disk."""
    while frame is not None and frame.f_code.co_filename == _THREADS_FILE:
        frame = frame.f_back
    return frame is not None and frame.f_code.co_filename in _FILE_FILES


_usual_threads = _thread_cache.THREAD_CACHE
_THREADS_FILE = _threads.__file__
_FILE_FILES = (_path.__file__, _file_io.__file__)

host_threads = HostThreads()


class _Answer:
    """A one-item queue on which a host thread waits for the event loop's reply."""

    def __init__(self, thread: threads.HostThread) -> None:
        self._thread = thread
        self._there = trio.Event()
        self._answer: outcome.Outcome[Any] | None = None

    def put_nowait(self, answer: outcome.Outcome[Any]) -> None:
        """Store the reply and wake the thread."""
        self._answer = answer
        self._there.set()

    def get(self) -> outcome.Outcome[Any]:
        """Wait for the reply and return it."""
        self._thread.wait(self._there.wait)
        assert self._answer is not None
        return self._answer


def _send_message(_machine: object, real: Callable[..., Any], trio_token: Any, message_to_trio: Any) -> Any:
    """Send a call of `trio.from_thread` to the event loop.  A host thread waits for the reply in virtual time."""
    thread = threads.current()
    if thread is not None:
        object.__setattr__(message_to_trio, "queue", _Answer(thread))
    return real(trio_token, message_to_trio)


PATCHES = (Patch(_threads, "_send_message_to_trio", _send_message, for_hosts_with_real),)
