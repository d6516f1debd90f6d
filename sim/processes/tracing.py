"""Decide whether the notes of a command show everything that it has read."""

import re
from collections.abc import Callable, Iterable
from pathlib import Path

from .runtimes import read_runtime

__all__ = ["is_trace_complete"]

_HEADER_BYTES = 1 << 16
_UNTRACED_CALLS = re.compile(rb"\0(?:scandirat|glob|n?ftw|fts_open|fts64_open|wordexp)(?:64)?\0")
"""Functions that open files inside the C library, as names in the symbol table at the start of an executable."""


def is_trace_complete(notes: Iterable[tuple[str, str]], list_real_paths: Callable[[str], Iterable[str]]) -> bool:
    """Return False if a command may have read a file that its notes do not name."""
    for kind, text in notes:
        if "\ufffd" in text:  # a name that is not UTF-8
            return False
        if kind == "program" and any(_reads_unseen(Path(path)) for path in list_real_paths(text)):
            return False
    return True


def _reads_unseen(program: Path) -> bool:
    """Return True for an executable that bypasses the preloaded library, wholly or in some functions."""
    if program.name.startswith("ldconfig"):  # ctypes runs it to find a library
        return False
    try:
        with program.open("rb") as file:
            header = file.read(_HEADER_BYTES)
    except FileNotFoundError, NotADirectoryError, IsADirectoryError:
        return False
    except OSError:
        return True
    if not header.startswith(b"\x7fELF"):
        return False
    return read_runtime(program) is not None or _UNTRACED_CALLS.search(header) is not None
