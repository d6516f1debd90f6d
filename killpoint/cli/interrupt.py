"""Handle Ctrl-C and SIGTERM without losing results.  The first signal requests a stop, and the second aborts.

An exception at an arbitrary bytecode would run the clean-up code of the hosts' trio programs at a point that no schedule describes.  The
handler therefore only sets a flag, which campaigns and the shrinker check between runs.  `explore/campaign/abandon.py` also ends a slow run
that is in progress.
"""

import os
import signal
import sys
import threading
from types import FrameType, TracebackType
from typing import Self

from ..explore.campaign.abandon import SHOW_CURSOR
from ..explore.support.limits import Limits, is_interrupted
from .arguments import INTERRUPTED
from .streams import write_unbuffered

__all__ = ["Interruptible", "is_interrupted"]


class Interruptible:
    """A context manager that sets `requested` on Ctrl-C or SIGTERM, and restores the previous handlers on exit.

    A request also stops a property check that has run for more than half a second.
    """

    def __init__(self) -> None:
        self._limits = Limits()
        self._stderr = sys.stderr  # a run redirects it
        self._before: dict[signal.Signals, object] = {}

    @property
    def requested(self) -> bool:
        """True after the first signal."""
        return self._limits.reason is not None

    def __bool__(self) -> bool:
        return self.requested

    def __call__(self) -> bool:
        """Return `requested`, so that the object can be passed as a `stop` callback."""
        return self.requested

    def __enter__(self) -> Self:
        self._limits.__enter__()
        if threading.current_thread() is threading.main_thread():
            self._before = {number: signal.signal(number, self._handle_signal) for number in (signal.SIGINT, signal.SIGTERM)}
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._limits.__exit__()
        for number, before in self._before.items():
            signal.signal(number, before)  # type: ignore[arg-type]  # returned by signal.signal

    def _handle_signal(self, _number: int, _frame: FrameType | None) -> None:
        if self.requested:
            # Exit without raising.  A host's program would receive the exception, and the run would count as its crash.
            write_unbuffered(self._stderr, f"{SHOW_CURSOR if self._stderr.isatty() else ''}aborted\n")
            os._exit(INTERRUPTED)
        self._limits.interrupt()
        write_unbuffered(self._stderr, "\nstopping; Ctrl-C again aborts\n")
