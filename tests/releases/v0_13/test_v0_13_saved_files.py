"""The schedules and histories that 0.13.0 wrote for `project/` give the same runs and verdicts, until the program is fixed.

The thief of `rob.json` presents all four keys in each round, and `disk:write` in `interrupt.json` leaves out the append before it.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"


def run_killpoint(folder, *arguments, is_fixed=False):
    copy = shutil.copytree(PROJECT, folder / "project")
    (copy / "gate.py").write_text((copy / "gate.py").read_text().replace("IS_FIXED = False", f"IS_FIXED = {is_fixed}"))
    return subprocess.run([sys.executable, "-m", "killpoint", *arguments], cwd=copy, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", ["saved/rob.json", "saved/interrupt.json"])
def test_a_schedule_gives_the_same_run(tmp_path, name):
    done = run_killpoint(tmp_path, "replay", name)
    assert done.returncode == 1, done.stdout + done.stderr
    assert json.loads((PROJECT / name).read_text())["failure"]["digest"] in done.stdout
    assert "the identical run" in done.stdout


def test_the_theft_passes_after_the_fix(tmp_path):
    done = run_killpoint(tmp_path, "replay", "saved/rob.json", is_fixed=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("status", "code"), [("valid", 0), ("invalid", 1)])
def test_a_history_keeps_its_verdict(tmp_path, status, code):
    done = run_killpoint(tmp_path, "check", f"saved/{status}.jsonl", "--model", "register")
    assert done.returncode == code, done.stdout + done.stderr
