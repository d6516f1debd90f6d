"""Handle standard streams that are closed, full or a broken pipe.

If a program starts with a stream closed (`>&-`), Python sets that stream to None.  The next opened file then reuses the descriptor and
receives the stream's output.  Closed streams are therefore reopened first.  Writing to a reopened standard output fails, as on a full disk,
so the user learns that the result is lost.

At exit, Python retries unwritten output and prints an error.  `abandon_output` prevents that.
"""

import io
import os
import sys
from contextlib import suppress
from typing import IO

__all__ = ["abandon_output", "open_closed", "output_fails", "write_unbuffered"]


def open_closed() -> None:
    """Reopen closed standard streams.  Input is empty, writing output fails, and error messages are discarded."""
    # Each open takes the lowest free descriptor, so the order matters.
    if sys.stdin is None:
        sys.stdin = os.fdopen(os.open(os.devnull, os.O_RDONLY), encoding="utf-8")
    if sys.stdout is None:
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w", encoding="utf-8")
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w", encoding="utf-8")


def output_fails() -> bool:
    """Return True if writing a newline to standard output and flushing it fails."""
    try:
        sys.stdout.write("\n")
        sys.stdout.flush()
    except OSError:
        return True
    return False


def abandon_output() -> None:
    """Redirect standard output to the null device."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.stdout.fileno())
    os.close(nowhere)


def write_unbuffered(stream: IO[str], text: str) -> None:
    """Write from a signal handler, past the stream's buffer, whose lock the interrupted code may hold.  Ignore a broken stream."""
    with suppress(OSError, ValueError):
        try:
            descriptor = stream.fileno()
        except io.UnsupportedOperation:  # a stream in memory, which has no lock
            stream.write(text)
        else:
            os.write(descriptor, text.encode(getattr(stream, "encoding", "utf-8"), "backslashreplace"))
