"""C's `rand` and the kernel's release depend only on the schedule."""

import ctypes
import os
import platform
import sys

import pytest

from killpoint import Scenario, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems keep their release, and a separate state for `rand`")

LIBC = ctypes.CDLL(None)


def call_in_host(function, seed=0):
    results = []

    async def program(host):
        results.append(function())

    run(Schedule("one", seed, ()), type("One", (Scenario,), {"hosts": {"a": program}, "run_for": 0.1, "calm": 0.1}))
    return results[0]


def test_rand_follows_the_seed_and_continues_outside_runs():
    LIBC.srand(5)
    expected = LIBC.rand(), LIBC.rand()
    LIBC.srand(5)
    before = LIBC.rand()
    assert call_in_host(LIBC.rand) == call_in_host(LIBC.rand) != call_in_host(LIBC.rand, seed=1)
    assert (before, LIBC.rand()) == expected


def test_only_hosts_see_the_fixed_release():
    def read():
        return os.uname().release, platform.release(), platform.platform().split("-")[1]

    real = read()
    assert call_in_host(read) == ("6.1.0",) * 3
    assert read() == real
