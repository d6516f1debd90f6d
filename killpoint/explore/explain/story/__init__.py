"""Build the story of a failure: the rows that its views show, selected from the table of its events.

| module | job |
| --- | --- |
| `build.py` | make the runs |
| `context.py` | the failing run, and what the other modules derive from it |
| `facts.py`, `traced_run.py` | record the table of its events, and select the request trees |
| `places.py`, `excerpt.py` | state where the code raised or waited |
| `steps.py` | give each step of a host its cause, and its reason for being shown |
| `effects.py`, `roles.py`, `statements.py`, `swallowed.py`, `functions.py` | the parts of those steps |
| `details.py` | the steps that need no traced code |
| `needed.py` | mark the steps that are always shown |
| `timeline.py` | join equal steps, and rank them |
| `stalls.py` | end a stall with one failing call |
| `locks.py` | name the locks that are never released |
| `amnesia.py` | find a forgotten variable with which the run passes |
"""

from .build import build_story

__all__ = ["build_story"]
