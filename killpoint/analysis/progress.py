"""Show a sample's progress on one line.

rich's progress bars need ipywidgets in a notebook and leave nothing readable in a stored one.  So this updates a plain display in a
notebook, and writes to standard error elsewhere.
"""

import sys
import time
from typing import Any

from ..explore.support.throttle import LOG_INTERVAL

__all__ = ["Progress"]

REFRESH = 0.2
"""Seconds between two updates of a line that is overwritten."""

BAR = 20


class Progress:
    """The progress of `total` runs.  If not `shown`, it only counts."""

    def __init__(self, label: str, total: int, *, shown: bool) -> None:
        self._label = label
        self._total = total
        self._shown = shown
        self._done = self._failed = 0
        self._started = self._updated = time.monotonic()
        self._display = _notebook_display(self._line()) if shown else None
        self._overwrites = self._display is not None or sys.stderr.isatty()

    def advance(self, *, failed: bool) -> None:
        """Count one finished run."""
        self._done += 1
        self._failed += failed
        if time.monotonic() - self._updated >= (REFRESH if self._overwrites else LOG_INTERVAL):
            self._show(self._line())

    def close(self) -> None:
        """Show the final count."""
        self._show(self._line() + ("" if self._done == self._total else ", stopped early"), last=True)

    def _line(self) -> str:
        filled = BAR * self._done // self._total
        counts = f"{self._done:,}/{self._total:,} runs, {self._failed:,} failed"
        return f"{self._label} [{'#' * filled:-<{BAR}}] {counts}, {time.monotonic() - self._started:.0f} s"

    def _show(self, line: str, *, last: bool = False) -> None:
        self._updated = time.monotonic()
        if self._display is not None:
            self._display.update({"text/plain": line}, raw=True)
        elif self._shown:
            sys.stderr.write(("\r" if self._overwrites else "") + line + ("\n" if last or not self._overwrites else ""))
            sys.stderr.flush()


def _notebook_display(line: str) -> Any:
    """Display a line in the current notebook cell and return its handle.  Return None outside a notebook."""
    ipython = sys.modules.get("IPython")
    if ipython is None or getattr(ipython.get_ipython(), "kernel", None) is None:
        return None
    return ipython.display.display({"text/plain": line}, raw=True, display_id=True)
