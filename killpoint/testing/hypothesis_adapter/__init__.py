"""Every use of Hypothesis's private names, data formats and message texts.

Hypothesis has no upper bound in `pyproject.toml`, because it is released every few days.  Instead, importing `internals` checks that the
installed version has the parts that are used here.  `tests/project/test_tidy.py` lists the other modules that need one.
"""
