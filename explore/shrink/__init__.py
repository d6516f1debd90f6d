"""Shrink a failing schedule to the few actions that matter.

`shrinker.py` applies the passes.  The other modules propose candidates, and `runner.py` runs them.
"""

from .shrinker import BUDGET, Shrinker, Shrunk, shrink

__all__ = ["BUDGET", "Shrinker", "Shrunk", "shrink"]
