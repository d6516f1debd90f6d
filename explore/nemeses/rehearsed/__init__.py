"""Nemeses that rehearse a recovery or a write in a live run, and then repeat it with a fault at one of its sites.

A **site** is an injection point, described so that it can be recognized when it recurs.
`rehearsal.py` watches the sites, and `nemesis.py` has the entry points.  The other modules play the rounds.
"""
