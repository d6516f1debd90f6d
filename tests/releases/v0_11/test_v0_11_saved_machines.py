"""The files that 0.11.0 wrote for `machines/` open whole and fail as they did, until the program is fixed."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "machines"
FILES = sorted(str(path.relative_to(PROJECT)) for path in PROJECT.glob("tests/schedules/*.json"))

LOAD = """
import json, sys
import killpoint

records = [killpoint.load(name).record for name in sys.argv[1:]]
with open("loaded.txt", "w") as file:
    json.dump([record.failure and record.failure.name for record in records], file)
"""


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


def copy_project(folder, *, is_fixed):
    copy = shutil.copytree(PROJECT, folder / "project")
    (copy / "journal.py").write_text((copy / "journal.py").read_text().replace("IS_FIXED = False", f"IS_FIXED = {is_fixed}"))
    return copy


@pytest.mark.parametrize("is_fixed", [False, True])
def test_each_file_gives_its_failure_until_the_fix(tmp_path, is_fixed):
    folder = copy_project(tmp_path, is_fixed=is_fixed)
    done = run_python(folder, "-c", LOAD, *FILES)
    assert done.returncode == 0, done.stderr
    saved = [json.loads((PROJECT / name).read_text()) for name in FILES]
    assert len(saved) == 2
    assert json.loads((folder / "loaded.txt").read_text()) == [None if is_fixed else each["failure"]["property"] for each in saved]


def test_the_regression_folder_fails_each_test(tmp_path, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    report = run_python(copy_project(tmp_path, is_fixed=False), "-m", "pytest", "journal_checks.py").stdout
    assert " 2 failed" in report.splitlines()[-1], report
