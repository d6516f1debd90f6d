"""The generated histories of `checkers.py`.  Each module but `case.py` has one family, in its table `CASES`."""
