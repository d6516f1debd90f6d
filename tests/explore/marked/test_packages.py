"""A marked test finds the races of the installed packages that `preempt_packages` selects."""

import sys
from pathlib import Path
from types import ModuleType

import pytest
from marked_search import find_failure, run_together

from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import make_scenario

LIBRARY = """\
import threading
class Counter:
    def __init__(self):
        self.count, self.lock = 0, threading.Lock()
    def add_after_the_lock(self):
        with self.lock:
            count = self.count
        self.count = count + 1
    def add_around_a_call(self):
        self.count = increment(self.count)
    def add_under_the_lock(self):
        with self.lock:
            self.count = increment(self.count)
def increment(count):
    return count + 1
"""
library = {}
exec(compile(LIBRARY, "/env/lib/site-packages/counters/plain.py", "exec"), library)


@pytest.mark.parametrize(
    ("method", "packages", "fails"),
    [
        ("add_after_the_lock", ["counters"], True),
        ("add_after_the_lock", None, True),
        ("add_after_the_lock", [], False),
        ("add_around_a_call", ["counters"], True),
        ("add_under_the_lock", ["counters"], False),
    ],
)
def test_a_race_in_a_package_is_found(method, packages, fails, monkeypatch):
    def test():
        counter = library["Counter"]()
        run_together(getattr(counter, method), getattr(counter, method))
        assert counter.count == 2

    monkeypatch.setitem(sys.modules, "counters", ModuleType("counters"))
    scenario = make_scenario(Body(test, {}), "test.py::test", Path(__file__), {"loop": "asyncio", "preempt_packages": packages})
    assert (find_failure(scenario, 15) is not None) == fails
