"""A test's measured cost decides its tier, unless the marker `smoke` keeps it in every run of CI."""

import shutil
import subprocess
import sys

import pytest
import records
import tiers
from project_files import ROOT

pytestmark = pytest.mark.medium

SOURCE = """
import pytest

@pytest.mark.slow
@pytest.mark.smoke(*{ids!r})
@pytest.mark.parametrize("fault", ["kill", "pause", "partition"])
def test_fault(fault):
    assert fault != "partition"

@pytest.mark.slow
def test_cheap():
    pass

def test_unmarked():
    pass
"""
COSTS = {"test_fault[kill]": 9.0, "test_fault[pause]": 9.0, "test_fault[partition]": 9.0, "test_unmarked": 1.0}


def write_suite(folder, *ids):
    """Create a suite with this project's settings, and one costly test that fails for `partition`."""
    (folder / "tests").mkdir()
    shutil.copy(ROOT / "pyproject.toml", folder)
    for name in ("conftest", "cpu_times", "extras", "late_rewriting", "records", "tiers"):
        shutil.copy(ROOT / "tests" / f"{name}.py", folder / "tests")
    (folder / "tests" / "test_faults.py").write_text(SOURCE.format(ids=ids), encoding="utf-8")
    costs = "".join(f"tests/test_faults.py::{name} {seconds}\n" for name, seconds in COSTS.items())
    (folder / "tests" / "costs.txt").write_text(costs, encoding="utf-8")


def run_pytest(folder, *arguments):
    command = [sys.executable, "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def test_only_a_costly_test_without_smoke_is_left_out_of_ci(tmp_path):
    write_suite(tmp_path, "kill", "pause")
    run_pytest(tmp_path, "-m", "not nightly", "--record=record")
    ceilings = {test.partition("::")[2]: entry["ceiling"] for test, entry in records.read_records([tmp_path / "record"]).items()}
    assert ceilings == {
        "test_fault[kill]": None,
        "test_fault[pause]": None,
        "test_cheap": tiers.MOST_SECONDS,
        "test_unmarked": tiers.MOST_QUICK_SECONDS,
    }


def test_a_listed_test_without_a_marker_is_not_quick(tmp_path):
    write_suite(tmp_path)
    assert "5 deselected" in run_pytest(tmp_path, "-m", "not slow").stdout


def test_a_record_updates_only_the_costs_of_its_passed_tests():
    def measure(cpu, wall, ceiling=2.0, result="passed"):
        return {"cpu": cpu, "wall": wall, "ceiling": ceiling, "result": result}

    costs = dict.fromkeys(["not run", "failed", "cheaper", "smoke"], 5.0)
    entries = {"failed": measure(0, 0, result="failed"), "cheaper": measure(1, 1), "smoke": measure(9, 9, None), "waits": measure(0, 3)}
    assert tiers.update_costs(costs, entries) == {"not run": 5.0, "failed": 5.0, "waits": 3}


def test_each_listed_test_exists():
    assert [test for test in tiers.read_costs() if not tiers.exists(test)] == [], "run `python tests/tiers.py`"


def test_a_wrong_id_is_an_error_even_beside_a_right_one(tmp_path):
    write_suite(tmp_path, "kill", "puase")
    result = run_pytest(tmp_path, "-m", "not nightly")
    assert result.returncode != 0
    assert "test_fault has no parameters with the id 'puase'" in result.stdout


def test_a_nightly_parameter_can_be_run_alone_and_retried(tmp_path):
    write_suite(tmp_path, "kill")
    assert "1 failed" in run_pytest(tmp_path, "tests/test_faults.py::test_fault[partition]").stdout
    assert "1 failed" in run_pytest(tmp_path, "--last-failed").stdout
