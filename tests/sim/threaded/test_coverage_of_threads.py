"""Each tracer of coverage.py reports exactly the lines that simulated threads ran, and changes no run."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytest.importorskip("coverage")

PROGRAMS = 40 if os.environ.get("MORE_CASES") else 3


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["greenlet", "real"])
@pytest.mark.parametrize("core", ["ctrace", "pytrace", "sysmon"])
def test_coverage_reports_the_lines_that_generated_programs_ran(core, carrier, tmp_path):
    command = [sys.executable, "-W", "error", Path(__file__).with_name("measured_threads.py"), tmp_path, core, str(PROGRAMS)]
    result = subprocess.run(command, env=os.environ | {"KILLPOINT_THREADS": carrier}, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    differences = json.loads(result.stdout)
    assert differences.pop("lines") > 20 * PROGRAMS
    assert differences == {"missed": [], "invented": [], "changed": []}
