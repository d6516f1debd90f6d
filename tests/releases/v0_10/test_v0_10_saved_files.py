"""The files that 0.10.0 wrote for `project/` open whole and fail as they did, until the program is fixed."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"
FILES = sorted(str(path.relative_to(PROJECT)) for path in PROJECT.glob("tests/schedules/*.json"))

LOAD = """
import json, sys
import killpoint

runs = [killpoint.load(name) for name in sys.argv[1:]]
with open("loaded.txt", "w") as file:
    json.dump([[run.record.failure and run.record.failure.name, len(run.schedule.actions)] for run in runs], file)
"""


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


def copy_project(folder, *, is_fixed):
    copy = shutil.copytree(PROJECT, folder / "project")
    (copy / "vault.py").write_text((copy / "vault.py").read_text().replace("IS_FIXED = False", f"IS_FIXED = {is_fixed}"))
    return copy


def test_each_file_gives_its_failure(tmp_path):
    folder = copy_project(tmp_path, is_fixed=False)
    done = run_python(folder, "-c", LOAD, *FILES)
    assert done.returncode == 0, done.stderr
    saved = [json.loads((PROJECT / name).read_text()) for name in FILES]
    assert len(saved) == 3
    assert json.loads((folder / "loaded.txt").read_text()) == [[each["failure"]["property"], len(each["actions"])] for each in saved]


@pytest.mark.parametrize(("is_fixed", "summary"), [(False, " 3 failed"), (True, " 3 passed")])
def test_the_regression_folder_fails_each_test_until_the_fix(tmp_path, monkeypatch, is_fixed, summary):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    report = run_python(copy_project(tmp_path, is_fixed=is_fixed), "-m", "pytest", "vault_checks.py").stdout
    assert summary in report.splitlines()[-1], report


def test_a_history_with_a_class_of_its_own_equality_keeps_its_verdict(tmp_path):
    folder = copy_project(tmp_path, is_fixed=False)
    code = """
import vault
from killpoint import check
from killpoint.properties import Register
from killpoint.properties.readers import read_history
history = read_history("saved/labels.jsonl")
assert history.operations[0].argument == vault.Label("GOLD"), history.operations[0]
assert check(history, Register()).status == "valid"
"""
    done = run_python(folder, "-c", code)
    assert done.returncode == 0, done.stderr
