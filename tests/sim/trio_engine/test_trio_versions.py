"""The simulator accepts the declared version of trio, and names it when it refuses another version."""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import trio

from killpoint.sim.base.platform import UnsupportedPlatformError
from killpoint.sim.base.trio_versions import TRIO, require_trio

ROOT = Path(__file__).resolve().parents[3]
MINOR = TRIO[1]
VERSION = f"0.{MINOR}"
REFUSAL = f"the simulator needs trio {VERSION}, and this is trio 9.0.0: run `pip install"

# A sitecustomize module.  The refusal must come before any use of a private name.
FUTURE_TRIO = """
import trio
trio.__version__ = "9.0.0"
del trio._core._run.Runner, trio._core._run.Task, trio._socket._resolver
"""
MARKED = """
import pytest

@pytest.mark.killpoint
def test_marked():
    pass
"""


@pytest.fixture
def run_python(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(FUTURE_TRIO)
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))}

    def run(*arguments):
        return subprocess.run([sys.executable, *arguments], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run


def test_the_package_and_the_manual_state_the_accepted_version():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    assert f"trio>=0.{MINOR},<0.{MINOR + 1}" in project["dependencies"]
    assert f"| trio | {VERSION}" in (ROOT / "docs/reference/compatibility.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("version", [f"0.{MINOR}.0", f"0.{MINOR}.9", f"0.{MINOR}.0+dev"])
def test_every_patch_release_is_accepted(monkeypatch, version):
    monkeypatch.setattr(trio, "__version__", version)
    require_trio()


@pytest.mark.parametrize("version", [f"0.{MINOR - 1}.9", f"0.{MINOR + 1}.0rc1", f"1.{MINOR}.0", "0.3.0", "unknown"])
def test_any_other_version_is_refused(monkeypatch, version):
    monkeypatch.setattr(trio, "__version__", version)
    with pytest.raises(UnsupportedPlatformError, match=f"needs trio {VERSION}, and this is trio {version}:"):
        require_trio()


@pytest.mark.smoke
@pytest.mark.slow
def test_the_command_refuses_to_simulate_but_checks_a_history(run_python, tmp_path):
    done = run_python("-m", "killpoint", "explore", "civictrust")
    assert (done.returncode, done.stderr.count("\n")) == (3, 1), done.stderr
    assert REFUSAL in done.stderr

    (tmp_path / "history.edn").write_text("{:process 0, :type :invoke, :f :read}\n{:process 0, :type :ok, :f :read, :value 1}\n")
    done = run_python("-m", "killpoint", "check", "history.edn", "--model", "register")
    assert (done.returncode, done.stderr) == (1, "")


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("statement", ["from killpoint import Scenario", "import killpoint.sim.interpose.network.trio_sockets"])
def test_importing_the_simulator_names_the_version(run_python, statement):
    assert REFUSAL in run_python("-c", statement).stderr


@pytest.mark.smoke
@pytest.mark.slow
def test_pytest_names_the_version_only_if_a_test_needs_the_simulator(run_python, tmp_path):
    (tmp_path / "test_plain.py").write_text("def test_plain(): pass")
    (tmp_path / "test_marked.py").write_text(MARKED)
    done = run_python("-m", "pytest")
    assert done.returncode == 1, done.stdout + done.stderr
    assert f"_\nkillpoint: {REFUSAL}" in done.stdout
    assert "1 passed, 1 error" in done.stdout
