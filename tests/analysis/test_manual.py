"""The program of docs/how-to/analyze-runs.md runs."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = Path(__file__).resolve().parents[2] / "examples/guides/ticket_analysis.py"


@pytest.mark.slow
def test_the_examples_run_in_an_empty_folder(tmp_path: Path) -> None:
    (tmp_path / "tickets.py").write_text(
        PROGRAM.read_text(encoding="utf-8") + "    print(killpoint.check(run.history, tickets_rise))", encoding="utf-8"
    )
    command, environment = [sys.executable, "tickets.py"], {**os.environ, "MPLBACKEND": "agg"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "30/30 runs" in done.stderr
    assert re.search(r"confirmed as the duplicate \d+ in", done.stdout)
    assert "tickets_rise fails: a later ticket is not higher" in done.stdout
    assert sorted(path.name for path in tmp_path.glob("*.png")) == ["duplicate.png", "failures.png", "latency.png"]
