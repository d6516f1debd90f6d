"""Mark the released programs from outside, because their files never change."""

import pytest


def pytest_itemcollected(item):
    if not item.path.name.startswith("test_v"):
        return
    item.add_marker(pytest.mark.long_runs)  # a user's search has them
    if item.path.stem.endswith("watchdog"):
        item.add_marker("real_time")
        item.add_marker("smoke")
    else:
        item.add_marker("medium")
