"""The files that 0.8.0 wrote for `project/` open whole and fail as they did, until the program is fixed."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"
FILES = sorted(str(path.relative_to(PROJECT)) for path in PROJECT.rglob("*.json"))
FAILURES = [name for name in FILES if "never-ok" not in name]
(DOUBT,) = set(FILES) - set(FAILURES)

LOAD = """
import json, sys
import killpoint

results = {}
for name in sys.argv[1:]:
    run = killpoint.load(name)
    failure, schedule = run.record.failure, run.record.schedule
    results[name] = {
        "failure": failure and [failure.name, failure.reason],
        "actions": len(schedule.actions),
        "outcomes": sorted({each.outcome for each in run.history.operations if each.function == "refund"}),
    }
with open("loaded.txt", "w") as file:
    json.dump(results, file)
"""


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


def copy_project(factory, *, is_fixed):
    folder = shutil.copytree(PROJECT, factory.mktemp("saved") / "project")
    for path in folder.glob("*.py"):
        path.write_text(path.read_text().replace("IS_FIXED = False", f"IS_FIXED = {is_fixed}"))
    return folder


def load_all(folder):
    done = run_python(folder, "-c", LOAD, *FILES)
    assert done.returncode == 0, done.stderr
    return json.loads((folder / "loaded.txt").read_text())


@pytest.fixture(scope="module")
def broken(tmp_path_factory):
    return copy_project(tmp_path_factory, is_fixed=False)


@pytest.fixture(scope="module")
def fixed(tmp_path_factory):
    return copy_project(tmp_path_factory, is_fixed=True)


def test_each_file_gives_its_failure(broken):
    loaded = load_all(broken)
    for name in FILES:
        saved = json.loads((PROJECT / name).read_text())
        assert loaded[name]["actions"] == len(saved["actions"]), name
        assert loaded[name]["failure"] == (saved["failure"] and [saved["failure"]["property"], saved["failure"]["reason"]]), name
    assert "fail" in loaded[DOUBT]["outcomes"]
    assert "ok" not in loaded[DOUBT]["outcomes"]


def test_each_file_passes_after_the_fix(fixed):
    loaded = load_all(fixed)
    assert {name: result["failure"] for name, result in loaded.items()} == dict.fromkeys(FILES)
    assert "ok" in loaded[DOUBT]["outcomes"]


def test_the_regression_folder_fails_each_test(broken, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    report = run_python(broken, "-m", "pytest", "shop_checks.py").stdout
    assert " 4 failed in " in report, report
    for error in ("Durable(order) fails", "the price is negative", "an order is lost", "an item is sold twice"):
        assert error in report


def test_the_regression_folder_passes_after_the_fix(fixed):
    report = run_python(fixed, "-m", "pytest", "shop_checks.py").stdout
    assert " 4 passed in " in report, report
