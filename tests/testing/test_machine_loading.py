"""A file runs the test that creates its machine only if the caller has not chosen the scenario."""

import subprocess
import sys
from pathlib import Path

import pytest

import killpoint
from killpoint.explore.catalog import find_scenario
from killpoint.sim.session import PLAYERS

SCENARIO = """
from killpoint import Scenario

async def wait(host):
    await host.receive()

class Idle(Scenario):
    hosts = {"n1": wait}
"""

TEST = """
from pathlib import Path
from hypothesis import Phase, settings
from hypothesis.stateful import invariant, run_state_machine_as_test
from killpoint import ClusterMachine
from idle_scenario import Idle

def test_idle():
    Path("ran").touch()

    class Failing(ClusterMachine):
        scenario = Idle

        @invariant()
        def holds(self):
            assert False

    run_state_machine_as_test(Failing, settings=settings(phases=[Phase.generate]))
"""


def test_a_machine_is_refused_in_place_of_a_scenario():
    with pytest.raises(killpoint.ScenarioError, match="load takes a Scenario class"):
        killpoint.load("any.json", killpoint.ClusterMachine)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_given_scenario_keeps_a_file_from_running_its_test(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("idle_scenario.py").write_text(SCENARIO)
    Path("test_idle_machine.py").write_text(TEST)
    subprocess.run([sys.executable, "-m", "pytest", "--killpoint-seed=1"], check=False)
    (path,) = Path(".killpoint").glob("*.json")
    Path("ran").unlink()
    scenario = find_scenario("idle_scenario.py:Idle")
    try:
        with pytest.warns(UserWarning, match="holds is not checked"):
            record = killpoint.load(path, scenario).record
        assert record.status == "unknown"
        assert "call killpoint.load(FILE) without a scenario" in record.verdicts[0].reason
        assert not Path("ran").exists()

        assert killpoint.load(path).failure.name == "holds"
        Path("ran").unlink()

        assert killpoint.load(path, scenario).failure.name == "holds"  # the machine is known now
        assert not Path("ran").exists()
    finally:
        PLAYERS.pop(("test_idle_machine.py::test_idle", "Failing"))
