"""A scenario that pins `hash_seed` gets that seed from the command line, and a clear error elsewhere."""

import os
import subprocess
import sys

import pytest

from killpoint import Scenario, Session
from killpoint.cli import main
from killpoint.sim.scenario import ScenarioError

SCENARIO = """
from killpoint import Scenario, operation

class Hashed(Scenario):
    hash_seed = 77
    hosts = {"a": lambda host: host.observe(hashed=hash("text"))}

    @operation()
    def call(self, client):
        return hash("text")

class Failing(Hashed):
    def call(self, client):
        raise ValueError(hash("text"))
"""


def killpoint(*arguments: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, "PYTHONHASHSEED": "5"}
    return subprocess.run([sys.executable, "-m", "killpoint", *arguments], env=env, capture_output=True, text=True, check=False)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    (tmp_path / "hashed_scenario.py").write_text(SCENARIO)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path
    sys.modules.pop("hashed_scenario", None)


@pytest.mark.slow
def test_a_failure_is_found_confirmed_and_replayed_under_the_pinned_seed(folder, capsys):
    command = [sys.executable, "-c", "print(hash('text'))"]
    expected = subprocess.check_output(command, env={**os.environ, "PYTHONHASHSEED": "77"}, text=True).strip()
    found = killpoint("explore", "hashed_scenario.py:Failing", "--examples", "2")
    assert found.returncode == 1, found.stderr
    assert expected in found.stdout
    assert "confirmed in a fresh process" in found.stdout
    (saved,) = folder.glob(".killpoint/*.json")
    assert main(["replay", str(saved)]) == 1
    assert expected in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.usefixtures("folder")
def test_the_determinism_check_keeps_the_pinned_seed():
    checked = killpoint("determinism", "hashed_scenario.py:Hashed", "--seeds", "2")
    assert checked.returncode == 0, checked.stdout + checked.stderr
    assert "under the scenario's hash seed 77" in checked.stdout


@pytest.mark.parametrize(("seed", "message"), [(77, "start Python or pytest with PYTHONHASHSEED=77"), ("0", "is a whole number from 0")])
def test_a_seed_that_cannot_be_used_is_an_error(seed, message):
    with pytest.raises(ScenarioError, match=message):
        Session(type("Hashed", (Scenario,), {"hash_seed": seed, "hosts": {"a": print}}))


@pytest.mark.medium
@pytest.mark.parametrize(("pin", "code", "message"), [("None", 1, "NoCrash fails"), ("77", 3, "or pytest with PYTHONHASHSEED=77")])
def test_an_interpreter_that_cannot_restart_itself_needs_only_a_pinned_seed(folder, pin, code, message):
    (folder / "sitecustomize.py").write_text("import os, sys\nsys.executable = os.devnull\n")
    (folder / "hashed_scenario.py").write_text(SCENARIO.replace("77", pin))
    env = {**os.environ, "PYTHONPATH": str(folder), "PYTHONHASHSEED": ""}
    command = [sys.executable, "-m", "killpoint", "explore", "hashed_scenario.py:Failing", "--examples=2", "--jobs=1"]
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    assert "Python cannot restart itself" in done.stderr
    assert message in done.stdout + done.stderr
