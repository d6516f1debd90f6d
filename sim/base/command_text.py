"""Give the program of `python -c` a file name of its own.

Python calls it `<string>`, like the code that `dataclasses` and others generate.  Owners are decided by file names, so the user's lines
would count as Python's, and would never be preempted.
"""

import _imp
import linecache
import sys
import threading

__all__ = ["COMMAND", "rename_command"]

COMMAND = "<command>"


def rename_command() -> None:
    """Rename the running text of `python -c` and all its functions to `COMMAND`.  Do nothing if Python was started in another way."""
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame is not None and frame.f_back is not None:
        frame = frame.f_back
    if frame is None or frame.f_code.co_filename != "<string>" or frame.f_globals.get("__name__") != "__main__":
        return
    lines = linecache._getlines_from_code(frame.f_code)  # type: ignore[attr-defined]
    linecache.cache[COMMAND] = sum(map(len, lines)), None, lines, COMMAND
    _imp._fix_co_filename(frame.f_code, COMMAND)  # type: ignore[attr-defined]
