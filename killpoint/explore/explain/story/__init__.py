"""Build the story of a failure: one table of typed rows, from which every view selects.

| module | job |
| --- | --- |
| `build.py` | make the runs |
| `context.py` | the failing run, and what the other modules derive from it |
| `facts.py`, `places.py`, `excerpt.py` | trace the code, and state where it raised or waited |
| `steps.py` | give each step of a host its cause, and its reason for being shown |
| `effects.py`, `roles.py`, `statements.py`, `swallowed.py`, `functions.py` | the parts of those steps |
| `details.py` | the steps that need no traced code |
| `timeline.py` | join equal steps, and rank them |
| `stalls.py` | end a stall with one failing call |
| `locks.py` | name the locks that are never released |
| `amnesia.py` | find a forgotten variable with which the run passes |
"""

from .build import build_story

__all__ = ["build_story"]
