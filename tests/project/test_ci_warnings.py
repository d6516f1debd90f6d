"""CI retries only the tests that measure real time, and its final warnings name retries and skips."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from project_files import ROOT

pytestmark = pytest.mark.medium

SOURCE = """
import os, pathlib, pytest

@pytest.mark.real_time
def test_late():
    with open("tries", "a") as file:
        file.write("x")
    assert len(pathlib.Path("tries").read_text()) > int(os.environ["FAILURES"])

@pytest.mark.real_time
def test_punctual():
    pass

@pytest.mark.parametrize("number", [1, 2])
def test_trap(number):
    pytest.skip("cannot trap")

@pytest.mark.skipif("NEW" not in os.environ, reason="old Python")
def test_new():
    pass

@pytest.mark.xfail
def test_known():
    assert False
"""


def run_steps(folder, steps):
    """Run shell commands as `.ci/run` does, on a small suite."""
    (folder / "pytest.ini").write_text("[pytest]\nmarkers = real_time\naddopts = -p xdist.plugin\n")
    (folder / "test_some.py").write_text(SOURCE)
    (folder / "test_root.py").write_text("import pytest\npytest.skip('needs root', allow_module_level=True)\n")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = os.environ | {"root": str(ROOT), "scratch": str(folder), "PATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    script = f'set -euo pipefail; source "$root/.ci/warnings.sh"; {steps}; print_warnings'
    return subprocess.run(["bash", "-c", script], cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.smoke
def test_the_warnings_name_a_retry_and_the_tests_that_ran_nowhere(tmp_path):
    steps = "recorded pytest -m 'not real_time'; NEW=1 recorded pytest -k test_new; FAILURES=1 real_time_tests 'not nightly'"
    done = run_steps(tmp_path, steps)
    assert done.returncode == 0, done.stdout + done.stderr
    retry, module, capability = done.stderr.splitlines()
    assert retry == "WARNING: test_some::test_late failed at first, and was retried"
    assert re.match("WARNING: skipped test_root: .*needs root", module)
    assert capability == "WARNING: skipped test_some::test_trap[1] and 1 more: cannot trap"


COSTLY = """
import os, pytest

@pytest.mark.parametrize("seconds", [1, pytest.param(1, marks=pytest.mark.medium), pytest.param(9, marks=pytest.mark.medium)], ids="abc")
def test_cheap_or_not(seconds):
    os.times.seconds += seconds

@pytest.mark.smoke
def test_telling():
    os.times.seconds += 9

os.times = lambda: (0, 0, os.times.seconds, 0, 0)
os.times.seconds = 0
"""


def test_the_warnings_name_a_medium_test_above_the_ceiling(tmp_path):
    (tmp_path / "test_costly.py").write_text(COSTLY)
    done = run_steps(tmp_path, 'PYTHONPATH="$root/tests" recorded pytest -p cpu_times test_costly.py')
    assert done.stderr == "WARNING: test_costly::test_cheap_or_not[c] took 9.0 CPU s: make it cheaper, or list it with tests/tiers.py\n"


@pytest.mark.smoke
def test_a_second_failure_ends_the_run(tmp_path):
    assert run_steps(tmp_path, "FAILURES=2 real_time_tests 'not nightly'").returncode == 1
    assert (tmp_path / "tries").read_text() == "xx"


def test_no_module_is_retried_as_a_whole():
    marker = re.compile(rb"(?<!@)pytest\.mark\.real_time")
    assert [path for path in (ROOT / "tests").rglob("test_*.py") if marker.search(path.read_bytes())] == []
