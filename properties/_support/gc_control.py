"""Context managers that limit garbage collection for the whole process and restore it afterwards.

A history holds millions of immutable values.  They cannot form cycles, but each full collection scans them again.  Without these limits,
collection takes a third of the time to read and check a history.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType

__all__ = ["gc_disabled", "gc_frozen", "import_without_gc"]


@contextmanager
def gc_disabled() -> Iterator[None]:
    """Disable garbage collection inside the block.  Use it only for code that discards no reference cycles."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            gc.enable()


@contextmanager
def gc_frozen() -> Iterator[None]:
    """Freeze existing objects inside the block, so that the garbage collector scans only new ones."""
    freezing = gc.get_freeze_count() == 0  # if other code has frozen objects, leave the unfreezing to it
    if freezing:
        gc.freeze()
    try:
        yield
    finally:
        if freezing:
            gc.unfreeze()


def import_without_gc(name: str, package: str | None) -> ModuleType:
    """Import one of Killpoint's modules without garbage collection, whose passes over new classes and functions would find nothing."""
    # A run disables the collector, and finds its hosts' objects in the youngest generation.
    may_age = gc.isenabled() and gc.get_freeze_count() == 0
    with gc_disabled():
        module = import_module(name, package)
        if may_age:
            gc.freeze()
            gc.unfreeze()  # all objects are now in the oldest generation, so the next collections skip them too
    return module
