"""The schedules and histories that 0.12.0 wrote for `project/` open whole and fail as they did, until the program is fixed."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"
FILES = sorted(str(path.relative_to(PROJECT)) for path in PROJECT.rglob("*.json"))

LOAD = """
import json, sys
import killpoint

records = [killpoint.load(name).record for name in sys.argv[1:]]
with open("loaded.txt", "w") as file:
    json.dump([[record.failure and record.failure.reason, len(record.schedule.actions)] for record in records], file)
"""


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


def copy_project(folder, *, is_fixed):
    copy = shutil.copytree(PROJECT, folder / "project")
    (copy / "depot.py").write_text((copy / "depot.py").read_text().replace("IS_FIXED = False", f"IS_FIXED = {is_fixed}"))
    return copy


def load_all(folder):
    done = run_python(folder, "-c", LOAD, *FILES)
    assert done.returncode == 0, done.stderr
    return json.loads((folder / "loaded.txt").read_text())


def test_each_schedule_gives_its_failure(tmp_path):
    saved = [json.loads((PROJECT / name).read_text()) for name in FILES]
    assert len(saved) == 5
    assert load_all(copy_project(tmp_path, is_fixed=False)) == [[each["failure"]["reason"], len(each["actions"])] for each in saved]


def test_each_schedule_passes_after_the_fix(tmp_path):
    assert [reason for reason, _ in load_all(copy_project(tmp_path, is_fixed=True))] == [None] * len(FILES)


def test_the_regression_folder_fails_each_test(tmp_path, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    report = run_python(copy_project(tmp_path, is_fixed=False), "-m", "pytest", "depot_checks.py").stdout
    assert " 4 failed" in report.splitlines()[-1], report
    for error in ("Durable(store) fails", "no courier is fast enough", "a parcel is lost", "a place is reserved twice"):
        assert error in report


@pytest.mark.parametrize(("status", "code"), [("valid", 0), ("invalid", 1)])
@pytest.mark.parametrize("kind", ["plain", "typed"])
def test_a_history_keeps_its_verdict(tmp_path, kind, status, code):
    done = run_python(tmp_path, "-m", "killpoint", "check", PROJECT / f"saved/{kind}-{status}.jsonl", "--model", "register")
    assert done.returncode == code, done.stdout + done.stderr
    assert done.stdout.startswith("Linearizable(Register) " + ("fails" if code else "holds"))
