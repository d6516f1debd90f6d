"""Record the result and the cost of each test, and leave out the tests that an earlier command has passed.

A record has one JSON object on each line.  A line is written when its test ends, so an interrupted session keeps its results.
"""

import json
import time
from pathlib import Path

import pytest
from cpu_times import read_cpu_seconds

CEILING = pytest.StashKey[float | None]()
"""The seconds that a test's markers allow."""
_RESULT = pytest.StashKey[str]()


def pytest_addoption(parser):
    parser.addoption("--record", type=Path, metavar="FILE", help="append the result and the cost of each test to a file")
    parser.addoption("--passed-in", type=Path, action="append", default=[], metavar="FILE", help="deselect the tests that passed there")


def read_records(paths):
    """Return the latest entry of each test, by its id.  A missing file has none."""
    lines = [line for path in paths if path.exists() for line in path.read_text(encoding="utf-8").splitlines()]
    return {entry["test"]: entry for entry in map(json.loads, lines)}


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    passed = {test for test, entry in read_records(config.getoption("passed_in")).items() if entry["result"] == "passed"}
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in passed])
    items[:] = [item for item in items if item.nodeid not in passed]


def pytest_sessionfinish(session, exitstatus):
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and read_records(session.config.getoption("passed_in")):
        session.exitstatus = pytest.ExitCode.OK  # all have passed before


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if not report.passed and item.stash[_RESULT] != "failed":
        item.stash[_RESULT] = report.outcome
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    item.stash[_RESULT] = "passed"
    cpu, wall = read_cpu_seconds(), time.monotonic()
    result = yield
    if path := item.config.getoption("record"):
        costs = {"cpu": round(read_cpu_seconds() - cpu, 2), "wall": round(time.monotonic() - wall, 2)}
        entry = {"test": item.nodeid, "result": item.stash[_RESULT], "ceiling": item.stash.get(CEILING, None), **costs}
        with (item.config.invocation_params.dir / path).open("a", encoding="utf-8") as file:  # a test may change the working directory
            file.write(json.dumps(entry) + "\n")
    return result
