"""`civictrust serve` keeps its promises under faults and the operators' commands."""

import runpy
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint.properties import Status
from killpoint.sim import codec
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
SCENARIO = EXAMPLES / "bundled/civictrust_cluster.py"
SCHEDULES = sorted(EXAMPLES.glob("schedules/civictrust-*.json"))


@pytest.fixture(scope="module")
def operated():
    return runpy.run_path(str(SCENARIO))["Operated"]


@pytest.mark.smoke
@pytest.mark.parametrize("path", SCHEDULES, ids=lambda path: path.stem)
def test_a_fixed_failure_stays_fixed(operated, path):
    record = run(codec.read(path).schedule, operated)
    assert [str(verdict) for verdict in record.verdicts if verdict.status is not Status.VALID] == []
    assert {strike.effect for strike in record.strikes} == {"struck"}
    assert all(call.ok for call in record.history.operations if call.function == "inspect")


@pytest.mark.smoke("2")
@pytest.mark.parametrize("examples", [2, 30])
def test_a_search_passes(tmp_path, examples):
    command = [sys.executable, "-m", "killpoint", "explore", f"{SCENARIO}:Operated", f"--examples={examples}", "--jobs=1"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
