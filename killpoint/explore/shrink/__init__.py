"""Shrink a failing schedule to the few actions that matter.

`shrinker.py` applies the passes in `passes/`.  The other modules propose candidates, and `runner.py` runs them.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .shrinker import BUDGET, Shrinker, Shrunk, shrink

__all__ = ["BUDGET", "Shrinker", "Shrunk", "shrink"]


def __getattr__(name: str) -> object:
    """Import a public name on first use, so that importing a small module of this package does not load the rest."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(".shrinker", __name__), name)
