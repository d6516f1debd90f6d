"""A regression file that no test checks is named, and fails a strict session."""

import json
import subprocess
import sys

import pytest

MODULE = """
from hypothesis import Phase, settings
from hypothesis.stateful import invariant
from killpoint import ClusterMachine, Scenario

async def wait(host):
    await host.receive()

class Idle(Scenario):
    hosts = dict(n1=wait)
    run_for = 1
"""
MACHINE = """
@settings(phases=[Phase.explicit])
class {0}(ClusterMachine):
    scenario = Idle

    @invariant()
    def {1}(self):
        pass

Test{0} = {0}.TestCase
"""


def run_strictly(tmp_path, options=()):
    saved = {"reference": "test_idle.py:Older", "name": "Older", "check": "held_once"}
    path = tmp_path / "tests" / "schedules" / "kept.json"
    path.parent.mkdir(parents=True)
    path.write_text(json.dumps({"format": "killpoint.schedule/4", "scenario": "test_idle.py:Idle", "seed": 1, "machine": saved}))
    command = [sys.executable, "-m", "pytest", "--killpoint-strict", *options]
    return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.smoke("renamed", "deselected")
@pytest.mark.parametrize(
    ("has_owner", "options"),
    [(False, []), (False, ["-n1"]), (False, ["test_idle.py"]), (True, []), (True, ["-k", "Newer"])],
    ids=["renamed", "xdist", "one file", "kept", "deselected"],
)
def test_the_file_of_a_missing_machine_fails_a_strict_session(tmp_path, has_owner, options):
    owner = MACHINE.format("Older", "held_once") if has_owner else ""
    (tmp_path / "test_idle.py").write_text(MODULE + MACHINE.format("Newer", "holds") + owner)
    ended = run_strictly(tmp_path, options)
    assert ended.returncode == (0 if has_owner else 1), ended.stdout
    assert ("kept.json was not checked, because no test runs its machine Older" in ended.stdout) != has_owner


@pytest.mark.slow
def test_a_module_that_conftest_ignores_keeps_its_files(tmp_path):
    (tmp_path / "test_idle.py").write_text(MODULE + MACHINE.format("Older", "held_once"))
    (tmp_path / "test_plain.py").write_text("def test_plain(): pass")
    (tmp_path / "conftest.py").write_text("collect_ignore = ['test_idle.py']")
    ended = run_strictly(tmp_path)
    assert ended.returncode == 0, ended.stdout
