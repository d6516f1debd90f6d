"""Look at the hosts' code while it runs, without calling any of it.

| module | job |
| --- | --- |
| `statements.py` | find the variables that a statement may change, from its source |
| `snapshots.py`, `standard_types.py`, `places.py` | copy and describe values, and find variables |
| `tracer.py`, `identities.py` | trace a run for a listener, and number its calls and objects |
"""
