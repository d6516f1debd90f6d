"""Ordinary test functions as scenarios, for `@pytest.mark.killpoint`.

`body.py` runs a test and its fixtures inside a host, `scenario.py` declares that host, and `loading.py` finds the test of a saved schedule.
"""
