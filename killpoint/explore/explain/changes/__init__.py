"""Record what the hosts' code changes and decides during one more run of a schedule.

| module | job |
| --- | --- |
| `statements.py` | find the variables that a statement may change, from its source |
| `snapshots.py`, `standard_types.py`, `places.py` | copy and describe values, and find variables, without calling the program's code |
| `windows.py` | choose the events to record in a long run |
| `tracer.py`, `identities.py` | trace a run for a listener, and number its calls and objects |
| `recorder.py` | the listener for a story: compare those variables around each statement |
"""

from .recorder import Change, Effect, Recording, record_changes
from .snapshots import MISSING, describe_change, format_snapshot

__all__ = ["MISSING", "Change", "Effect", "Recording", "describe_change", "format_snapshot", "record_changes"]
