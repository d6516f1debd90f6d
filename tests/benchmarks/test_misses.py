"""The probes of benchmarks/search/misses.py report their triggers, and do not change a run."""

import subprocess
import sys

import pytest

from benchmarks import ROOT


@pytest.mark.slow
def test_every_probe_passes_its_validation() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "benchmarks.search.misses", "--schedules", "1"], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    rows = done.stdout.splitlines()[2:]
    probed = {row.split("`")[1] for row in rows}
    assert {"unsynced-recovery", "reused-stamp", "fence-in-memory", "forgotten-vote"} <= probed
    assert not any(row.endswith("| held out |") for row in rows if row.startswith("| leases "))
