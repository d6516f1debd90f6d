"""Put each test into the tier of its measured cost.

`costs.txt` has the seconds of each test that is too costly for the markers in its source.  To update it from the records of a CI run:

    python tests/tiers.py .git/ci-nightly/{readme,tests-*,real-time}.jsonl
"""

import argparse
import re
from functools import cache
from pathlib import Path

import pytest
import records

COSTS = Path(__file__).with_name("costs.txt")
MOST_QUICK_SECONDS = 0.2
"""A quick test should take a tenth of a second.  The rest allows for the imports that the first test of a module pays for."""
MOST_SECONDS = 2.0
"""A costlier `medium` or `slow` test runs only at night, unless it has the marker `smoke`."""


@cache
def read_costs():
    """Return the listed seconds of each test, by its id."""
    lines = COSTS.read_text(encoding="utf-8").splitlines()
    return {test: float(seconds) for test, _, seconds in (line.rpartition(" ") for line in lines if line)}


def find_ceiling(item):
    """Return the seconds that the markers in a test's source allow, or None if they decide its tier whatever it costs."""
    names = {mark.name for mark in item.iter_markers()}
    if "nightly" in names or _is_smoke_test(item) or item.path.match("test_*_invariants.py"):
        return None
    return MOST_SECONDS if names & {"medium", "slow", "real_time", "smoke"} else MOST_QUICK_SECONDS


def update_costs(costs, entries):
    """Return the costs after a run with these entries in its record."""
    updated = dict(costs)
    for test, entry in entries.items():
        if entry["result"] == "passed":
            updated.pop(test, None)
            seconds = _measure(entry)
            if entry["ceiling"] is not None and seconds > entry["ceiling"]:
                updated[test] = seconds
    return updated


def _measure(entry):
    """Return a test's CPU seconds, or its wall seconds if it has waited long, as for a server.  A short wait may be a busy machine's."""
    return round(max(entry["cpu"], entry["wall"]) if entry["wall"] > MOST_SECONDS else entry["cpu"], 1)


def exists(test):
    """Return True if the module of a test id defines its function."""
    path, *_, name = test.partition("[")[0].split("::")
    module = COSTS.parent.parent / path
    return module.exists() and re.search(rf"\b{name}\b", module.read_text(encoding="utf-8")) is not None


@pytest.hookimpl(tryfirst=True)  # before `-m` selects by marker
def pytest_collection_modifyitems(items):
    for item in items:
        _add_markers(item)


def _add_markers(item):
    names = {mark.name for mark in item.iter_markers()}
    item.stash[records.CEILING] = ceiling = find_ceiling(item)
    seconds = 0.0 if ceiling is None else read_costs().get(item.nodeid, 0.0)
    if names & {"slow", "real_time"} and "medium" not in names:
        item.add_marker(pytest.mark.long_runs)
    if seconds > MOST_SECONDS and ceiling == MOST_SECONDS:  # an unmarked test may have paid for the size of the README's process
        item.add_marker(pytest.mark.nightly)
    elif seconds:
        item.add_marker(pytest.mark.medium)
    if seconds or names & {"real_time", "medium", "smoke", "nightly"}:
        item.add_marker(pytest.mark.slow)


def _is_smoke_test(item):
    """Return True if a test has the marker `smoke`, without arguments or with the id of its parameters."""
    mark = item.get_closest_marker("smoke")
    if mark is None:
        return False
    return not mark.args or _get_parameter_id(item) in mark.args


def _get_parameter_id(item):
    """Return the part of a test's name between the brackets."""
    return item.name.partition("[")[2].removesuffix("]")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(collector, name):
    """Fail if an id in a `smoke` marker names no parameters, because the intended test could silently run only at night.

    This hook sees all parameters of a function.  Later hooks see only those that a node id or `--last-failed` selects.
    """
    items = yield
    if not isinstance(items, list):  # not a test function
        return items
    unmatched = set()
    for item in items:
        for mark in item.iter_markers("smoke"):
            unmatched.update(mark.args)
    unmatched.difference_update(map(_get_parameter_id, items))
    if unmatched:
        raise collector.CollectError(f"{name} has no parameters with the id {min(unmatched)!r}; correct its marker `smoke`")
    return items


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("paths", nargs="*", type=Path, metavar="RECORD")
    paths = parser.parse_args().paths
    if missing := [path for path in paths if not path.is_file()]:
        parser.error(f"there is no record {missing[0]}; .ci/run writes to .git/ci/, and at night to .git/ci-nightly/")
    updated = update_costs(read_costs(), records.read_records(paths))
    COSTS.write_text("".join(f"{test} {updated[test]}\n" for test in sorted(updated) if exists(test)), encoding="utf-8")
