"""Nemeses that rehearse a recovery or a call in a live run, and then repeat it with a fault at one of its sites.

A **site** is an injection point, described so that it can be recognized when it recurs.
`rehearsal.py` watches the sites, and `nemesis.py` has the entry points.  `steps.py` lists the steps of calls, and `holds.py` chooses the
faults that hold a message.  The other modules play the rounds.
"""
