"""Explain a race as an interleaving of source lines.

One more replay records each line that the hosts execute, with its thread or task and the variables that it accesses.

| module | job |
| --- | --- |
| `variables.py`, `names.py` | identify the variable that an instruction accesses, and name it; `sim/cpython/` reads its operands |
| `instructions.py`, `actors.py`, `recorder.py` | record a run as a `timeline.Timeline` for each process |
| `conflicts.py`, `excerpts.py` | find the accesses that conflict across a disturbance, and choose the lines to show |
| `explain.py` | build the report |
"""

from .explain import explain_races

__all__ = ["explain_races"]
