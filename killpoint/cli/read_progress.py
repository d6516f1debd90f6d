"""Show the progress of reading a file on standard error: a bar after one second on a terminal, and occasional lines otherwise."""

import sys
import time
from types import TracebackType
from typing import Self

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn

from .console import ProgressLog, tell_progress

__all__ = ["ReadProgress"]

BAR_DELAY = 1.0

LONG = 5.0
"""If reading took more than this many seconds, tell the user that building the operations comes next."""

MEGABYTE = 1 << 20


class ReadProgress:
    """A progress callback for `read_history`, and a context manager that removes the bar on exit."""

    def __init__(self, *, quiet: bool) -> None:
        self._quiet = quiet
        self._shown = not quiet and sys.stderr.isatty()
        self._pulse = ProgressLog(quiet=quiet)
        self._began = time.monotonic()
        self._bar: Progress | None = None
        self._read = False

    def __call__(self, done: int, total: int) -> None:
        """Report that `done` of `total` bytes have been read."""
        if done >= total and not self._read:
            self._read = True
            if not self._quiet and time.monotonic() - self._began > LONG:
                self._close()
                tell_progress(f"{total // MEGABYTE:,} MB read; building the operations")
                return
        self._pulse.tell("reading, MB", done // MEGABYTE, total // MEGABYTE, "")
        if not self._shown:
            return
        if done >= total:
            self._close()
        elif self._bar is not None:
            self._bar.update(self._bar.task_ids[0], completed=done)
        elif time.monotonic() - self._began > BAR_DELAY:
            columns = (TextColumn("reading"), BarColumn(bar_width=24), DownloadColumn(), TimeRemainingColumn())
            self._bar = Progress(*columns, console=Console(file=sys.stderr, highlight=False), transient=True)
            self._bar.add_task("", total=total, completed=done)
            self._bar.start()

    def _close(self) -> None:
        if self._bar is not None:
            self._bar.stop()
            self._bar = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._close()
