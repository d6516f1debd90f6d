"""Choose the few moments of a failing run that show how the violation came about.

| module | job |
| --- | --- |
| `selection.py` | the `Candidate` rows, and the choice among them |
| `events.py` | candidates from the trace: faults, calls, roles, connections and messages |
| `reactions.py`, `details.py` | candidates from the changes, decisions, writes and messages of the hosts' code |
| `statements.py`, `requests.py`, `processes.py` | candidates from SQL and Redis, HTTP, and the scheduling points of process hosts |
| `facts.py`, `places.py` | trace the code, and list the requests and the functions at which to look |
| `steps.py`, `functions.py`, `timeline.py` | find the steps of the timeline, name their functions, and rank them |
| `locks.py` | name the locks that are never released |
| `amnesia.py` | find a forgotten variable with which the run passes |
| `build.py` | make the runs, and list the `SOURCES` of candidates |
"""

from .build import build_story

__all__ = ["build_story"]
