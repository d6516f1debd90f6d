"""The benchmark of process bugs distinguishes a bug from its correction."""

import subprocess
import sys

import pytest

from benchmarks import ROOT


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="process hosts need Linux")
def test_a_bug_is_found_and_its_correction_passes():
    pytest.importorskip("gunicorn")
    command = [sys.executable, "-m", "benchmarks.search.process_pairs", "--schedules", "30", "--clean", "2", "mtime_cache"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "| `mtime_cache` | found at schedule" in result.stdout
    assert "by Linearizable(Register)" in result.stdout
    assert "Bugs: 1 found, 0 missed, 0 unknown" in result.stdout
    assert "Corrections: 0 false alarms, 1 valid, 0 unknown (2 schedules" in result.stdout
