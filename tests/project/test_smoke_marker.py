"""The marker `smoke` chooses the slow tests of every CI run, and a wrong id is an error."""

import shutil
import subprocess
import sys

import pytest
from project_files import ROOT

pytestmark = pytest.mark.medium

SOURCE = """
import pytest

@pytest.mark.slow
@pytest.mark.smoke(*{ids!r})
@pytest.mark.parametrize("fault", ["kill", "pause", "partition"])
def test_fault(fault):
    assert fault != "partition"
"""


def write_suite(folder, *ids):
    """Create a suite with this project's settings and one slow test, which fails for `partition`."""
    (folder / "tests").mkdir()
    for name in (
        "pyproject.toml",
        "tests/conftest.py",
        "tests/cpu_times.py",
        "tests/extras.py",
        "tests/late_rewriting.py",
        "tests/records.py",
    ):
        shutil.copy(ROOT / name, folder / name)
    (folder / "tests" / "test_faults.py").write_text(SOURCE.format(ids=ids), encoding="utf-8")


def run_pytest(folder, *arguments):
    command = [sys.executable, "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def test_the_other_parameters_run_only_nightly(tmp_path):
    write_suite(tmp_path, "kill", "pause")
    assert "2 passed, 1 deselected" in run_pytest(tmp_path, "-m", "not nightly").stdout


def test_a_wrong_id_is_an_error_even_beside_a_right_one(tmp_path):
    write_suite(tmp_path, "kill", "puase")
    result = run_pytest(tmp_path, "-m", "not nightly")
    assert result.returncode != 0
    assert "test_fault has no parameters with the id 'puase'" in result.stdout


@pytest.mark.nightly
def test_a_nightly_parameter_can_be_run_alone_and_retried(tmp_path):
    write_suite(tmp_path, "kill")
    assert "1 failed" in run_pytest(tmp_path, "tests/test_faults.py::test_fault[partition]").stdout
    assert "1 failed" in run_pytest(tmp_path, "--last-failed").stdout
