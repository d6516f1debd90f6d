"""`pytest -k invariants` imports only the explorations, and no matching test can hide from it."""

import os
import shutil
import subprocess
import sys

import pytest
from project_files import ROOT

pytestmark = pytest.mark.medium

STRAYS = """
import pytest

def test_invariants_by_name(): ...

@pytest.mark.parametrize("word", ["In" + "variants", "other"])
def test_by_id(word): ...

@pytest.mark.invariants
def test_by_marker(): ...
"""


@pytest.fixture
def run(tmp_path):
    shutil.copy(ROOT / "conftest.py", tmp_path)
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = tests\n")
    (tmp_path / "tests/store").mkdir(parents=True)
    (tmp_path / "tests/store/test_store_invariants.py").write_text("def test_it(): ...")

    def run(*arguments):
        command = [sys.executable, "-m", "pytest", "-p", "_killpoint_pytest", *arguments]
        environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout

    return run


@pytest.mark.smoke
def test_only_the_plain_command_leaves_other_modules_unimported(run, tmp_path):
    (tmp_path / "tests/test_other.py").write_text("1 / 0")
    assert "= 1 passed in" in run("-k", "invariants")
    assert "ZeroDivisionError" in run("-k", "invariants or other")
    assert "ZeroDivisionError" in run("-k", "invariants", "tests")


def test_a_matching_test_in_another_module_fails(run, tmp_path):
    (tmp_path / "tests/test_strays.py").write_text(STRAYS)
    output = run()
    assert "3 failed, 2 passed" in output
    assert "which collects only test_*_invariants.py" in output


@pytest.mark.parametrize(
    ("arguments", "jobs"),
    [("-k invariants", "auto"), ("-k invariants --killpoint-jobs=3", "3"), ("-k invariants -o killpoint_jobs=1", None), ("", None)],
    ids=["plain", "option", "setting", "all-tests"],
)
def test_only_the_plain_command_takes_all_cores(run, tmp_path, arguments, jobs):
    source = f"def test_it(pytestconfig): assert pytestconfig.option.killpoint_jobs == {jobs!r}"
    (tmp_path / "tests/store/test_store_invariants.py").write_text(source)
    assert "= 1 passed in" in run(*arguments.split())
