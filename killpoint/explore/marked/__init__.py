"""Ordinary test functions as scenarios, for `@pytest.mark.killpoint`.

`body.py` runs a test and its fixtures inside a host, `scenario.py` declares that host, and `loading.py` finds the test of a saved schedule.
`waiting.py` runs it to its end.  `schedules.py`, `garbage_plans.py` and `server_plans.py` number its schedules, and `mocks.py` suspends its
mocks.  `gaps.py` says what a passing test has not checked, with the help of `overlap.py` and `unfinished.py`.
"""
