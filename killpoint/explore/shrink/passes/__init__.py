"""The passes of the shrinker.  A pass is a function that gives candidates to a `CandidateRunner`.  `table.py` puts them in order."""
