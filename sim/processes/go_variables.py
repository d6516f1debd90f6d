"""Find the caller's environment variables that a Go executable names.  `library/variables.c` hides the others from it."""

import mmap
import os
import re

__all__ = ["names_variable"]

_PREFIX = b"KILLPOINT"
_BARE_PREFIX = re.compile(_PREFIX + rb"(?!_[A-Z0-9]{2})")
"""A prefix from which a program builds names.  Go's strings have no terminator, so any text may follow."""
_EXPANDS = b"os.Expand"
"""Without this function, `$NAME` is part of a command for a child, which gets all variables."""

_answers: dict[tuple[object, ...], bool] = {}


def names_variable(descriptor: int, name: bytes) -> bool:
    """Return True if an open executable has the name of a variable, and close it.  Cost: linear in its size, once for each name."""
    try:
        status = os.fstat(descriptor)
        key = status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns, name
        if key not in _answers:
            with mmap.mmap(descriptor, 0, access=mmap.ACCESS_READ) as content:
                _answers[key] = _search(content, name)
        return _answers[key]
    finally:
        os.close(descriptor)


def _search(content: mmap.mmap, name: bytes) -> bool:
    place = -1
    while (place := content.find(name, place + 1)) >= 0:
        if content[place - 1] != ord("$") or content.find(_EXPANDS) >= 0:
            return True
    return name.startswith(_PREFIX) and _BARE_PREFIX.search(content) is not None
