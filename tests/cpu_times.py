"""Note in the JUnit file that a test is too costly for every run of CI, so that CI can warn about it."""

import os

import pytest

MOST_CPU_SECONDS = 3.0
"""The ceiling is 2 s.  The rest allows for a slow or busy machine."""


def read_cpu_seconds():
    """Return the CPU time of this process and of the children that it has waited for."""
    return sum(os.times()[:4])


def _has_ceiling(item):
    if item.path.match("test_*_invariants.py"):  # the explorations of the bundled systems
        return False
    return not any(item.get_closest_marker(name) for name in ("smoke", "nightly"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    __tracebackhide__ = True
    began = read_cpu_seconds()
    result = yield
    seconds = read_cpu_seconds() - began
    if seconds > MOST_CPU_SECONDS and _has_ceiling(item):
        item.user_properties.append(("too_costly", f"{seconds:.1f}"))
    return result
