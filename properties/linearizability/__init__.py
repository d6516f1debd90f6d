"""Check linearizability.

`checker.py` is the entry point.  It tries the log-linear checkers in `specialized/` first, and then the general search in `search.py`.
"""
