"""The benchmark of the marker distinguishes its four results, and resumes."""

import subprocess
import sys

import pytest

from benchmarks import ROOT

SUITE = """
import os, pytest, sys

NAME = os.uname().nodename

@pytest.fixture(scope="session")
def dies_if_marked():
    if "marked" in sys.argv:
        os._exit(1)

def test_equal(): pass
def test_broken(): assert False
def test_refused(capfd): pass
def test_failed(): assert os.uname().nodename == NAME
def test_dies(dies_if_marked): pass
def test_after_the_death(): pass
"""


@pytest.mark.slow
def test_each_result_is_counted_once(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    command = [sys.executable, "-m", "benchmarks.simulator.suites", tmp_path, "--examples", "2"]
    first, again = (subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True) for _ in "ab")
    assert f"| {tmp_path.name} | 6 | 5 | 2 | 1 | 1 | 1 |" in first.stdout
    assert (again.stdout, again.stderr) == (first.stdout, "")
