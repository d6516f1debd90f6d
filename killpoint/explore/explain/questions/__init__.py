"""Answer questions about a schedule, each with one replay.  `question.py` has the contract."""
