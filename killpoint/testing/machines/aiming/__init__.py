"""Give the user's rules the single faults and the held steps that a search gives to a scenario's calls.  `aims.py` has the terms."""
