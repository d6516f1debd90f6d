"""The benchmark of the passes finds the pass that a failure needs."""

import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks import ROOT


@pytest.mark.slow
def test_switching_off_a_needed_pass_leaves_a_larger_schedule(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "benchmarks.search.shrinker", "--keep", tmp_path, "test-delayed-recovery"]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert "test-delayed-recovery: load 2 to 1, worse without: delete_delays\n" in output
    assert "| `delete_delays` | 1 | 1 | 1 | 1 | 1 | +1 |" in output
