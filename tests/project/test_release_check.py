"""The release check runs an earlier commit's own tests against the checkout, and demands a reason for each difference."""

import os
import shutil
import subprocess
import sys

import pytest
from project_files import ROOT

pytestmark = pytest.mark.medium

RELEASE = {
    "pyproject.toml": "[project.entry-points.pytest11]\nkillpoint = 'old_plugin'\n",
    "tests/sim/test_plugin.py": """
from importlib.metadata import entry_points

def test_module():
    assert entry_points(group="pytest11")["killpoint"].value == "old_plugin"
""",
    "killpoint/__init__.py": "LIMIT = 1\n",
    "examples/limit.py": "from killpoint import LIMIT\nassert LIMIT == 1\n",
    "tests/sim/servers/test_limit.py": """
import runpy
from killpoint import LIMIT

class TestExample:
    def test_runs(self):
        runpy.run_path("examples/limit.py")

def test_positive():
    assert LIMIT > 0

def test_never_passed():
    assert False
""",
    "tests/sim/test_internal.py": "import killpoint\ndef test_limit():\n    assert killpoint.LIMIT == 1\n",
    "tests/releases/differences.toml": "",
}
EXAMPLE = "tests/sim/servers/test_limit.py::TestExample::test_runs"


@pytest.fixture
def commit(tmp_path):
    for name, text in RELEASE.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "pytest.ini").touch()
    settings = "-c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false"
    script = f"git init -q && git add . && git {settings} commit -qm release && git rev-parse HEAD"
    return subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True).strip()


def check(folder, *arguments):
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, folder / ".ci/release_check.py", *arguments]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def state_reason(folder, commit, kind):
    entry = f"[[difference]]\ncommits = ['{commit[:8]}']\nkind = '{kind}'\nreason = 'One was wrong.'\ntests = ['{EXAMPLE}']\n"
    (folder / "tests/releases/differences.toml").write_text(entry)


@pytest.mark.nightly
def test_editing_the_example_hides_no_break_and_a_reason_accepts_it(tmp_path, commit):
    assert check(tmp_path, commit)[0] == 0
    (tmp_path / "killpoint/__init__.py").write_text("LIMIT = 2\n")
    (tmp_path / "examples/limit.py").write_text("")
    code, output = check(tmp_path, commit)
    assert code == 1
    assert f"unexplained: {EXAMPLE}" in output
    assert "1 same, 0 explained, 1 unexplained, 1 not compared" in output
    logs = {path: path.stat().st_mtime_ns for path in tmp_path.glob("build/**/*.log")}
    state_reason(tmp_path, "another commit", "corrected result")
    assert check(tmp_path, commit)[0] == 1
    state_reason(tmp_path, commit, "corrected result")
    assert check(tmp_path, commit)[0] == 0
    assert {path: path.stat().st_mtime_ns for path in logs} == logs != {}


@pytest.mark.parametrize("source", ["", "import os; os._exit(0)", "import pytest; pytest.skip('gone', allow_module_level=True)"])
def test_a_module_that_no_longer_runs_differs_in_each_test(tmp_path, commit, source):
    (tmp_path / "killpoint/__init__.py").write_text(source)
    code, output = check(tmp_path, commit)
    assert code == 1
    assert "2 unexplained" in output


def test_the_release_runs_with_its_own_entry_points(tmp_path, commit):
    assert "1 unexplained, 0 not compared" in check(tmp_path, commit, "tests/sim/test_plugin.py")[1]


def test_an_upgrade_step_is_not_a_reason(tmp_path, commit):
    state_reason(tmp_path, commit, "upgrade step")
    code, output = check(tmp_path, commit)
    assert code == 2
    assert "undo any other break" in output


@pytest.mark.parametrize("arguments", [["nothing"], ["HEAD", "tests/nothing"], ["HEAD", "-m", "nothing"]], ids=["commit", "path", "marker"])
def test_a_check_that_compares_nothing_fails(tmp_path, commit, arguments):
    code, output = check(tmp_path, *arguments)
    assert code == 2
    assert "Traceback" not in output
