"""Record the result and the cost of each test, and leave out the tests that an earlier command has passed.

A record has one JSON object on each line.  A line is written when its test ends, so an interrupted session keeps its results.
"""

import json
import time
from contextlib import suppress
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
    """Return the latest entry of each test, by its id.  A missing file has none, and neither has a line that a crash has cut."""
    entries = {}
    for path in filter(Path.exists, paths):
        for line in path.read_text(encoding="utf-8").splitlines():
            with suppress(json.JSONDecodeError):
                entry = json.loads(line)
                entries[entry["test"]] = entry
    return entries


def list_passed(entries):
    """Return the tests that need not be repeated.  A failed teardown may belong to an earlier test's fixture, so its module has none."""
    broken = tuple(test.partition("::")[0] for test, entry in entries.items() if entry["result"] == "failed in teardown")
    return {test for test, entry in entries.items() if entry["result"] == "passed" and not test.startswith(broken)}


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    passed = list_passed(read_records(config.getoption("passed_in")))
    if items and all(item.nodeid in passed for item in items):
        passed.remove(items[0].nodeid)  # a session without tests would fail
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in passed])
    items[:] = [item for item in items if item.nodeid not in passed]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and report.when == "teardown":
        item.stash[_RESULT] = "failed in teardown"
    elif not report.passed and item.stash[_RESULT] != "failed":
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
