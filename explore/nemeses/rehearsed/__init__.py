"""Nemeses that rehearse a recovery or a write in a live run, and then repeat it with a fault at one of its steps.

`rehearsal.py` watches the steps, `recovery.py` and `late_write.py` play the rounds, and `nemesis.py` has the entry points.
"""
