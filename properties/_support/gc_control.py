"""When Python looks for garbage: switches of the whole process, put back as they were.

Histories are made of values, which are immutable and so never part of a cycle; but there are millions of them, and each collection
looks at all again.  While one is read, and while it is judged, that takes a third of the time.
"""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

__all__ = ["settled", "uncollected"]


@contextmanager
def uncollected() -> Iterator[None]:
    """No collections, for a while in which nothing with cycles is thrown away."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            gc.enable()


@contextmanager
def settled() -> Iterator[None]:
    """No collection looks at what there is already, only at what comes."""
    freezing = gc.get_freeze_count() == 0  # else somebody has, and thaws it when he likes
    if freezing:
        gc.freeze()
    try:
        yield
    finally:
        if freezing:
            gc.unfreeze()
