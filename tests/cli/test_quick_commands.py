"""A replay takes less time than importing the search or the explanations, so a command imports only those that it uses."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

import killpoint.run
from killpoint import Call, Schedule
from killpoint.explore.catalog import find_scenario
from killpoint.sim.session import run

SCENARIO = """
from killpoint import Scenario, operation
from killpoint.properties import Linearizable, Register

async def server(host):
    while True:
        (await host.receive()).reply("never written")

class Quick(Scenario):
    hosts = {"db": server}
    properties = [Linearizable(Register())]

    @operation()
    async def read(self, client):
        return await client.request("db", "read", timeout=1.0)
"""
MACHINE = "from killpoint import machine\nTestQuick = machine(Quick).TestCase\n"

JOBS = {
    "replay": "from killpoint.cli import main; assert main(['replay', 'failure.json']) == 1",
    "ask": "from killpoint.cli import main; assert main(['ask', 'failure.json', 'traffic']) == 0",
    "load": "import killpoint; assert killpoint.load('failure.json').identical",
}
SEARCH = ("explore.campaign.loop", "explore.campaign.results", "explore.shrink.shrinker", "explore.determinism", "explore.findings")
EXPLANATIONS = ("explore.explain.failure", "explore.explain.story", "report.diagrams", "networkx")
FOR_MACHINES = ("hypothesis", "pytest", "testing", "explore.generate", "explore.nemeses.default")


def list_imported(job: str, source: str, folder: Path) -> set[str]:
    """Save a failure of the scenario, and return the modules that a job on it imports in a new process."""
    name = f"quick_{folder.name}"
    (folder / f"{name}.py").write_text(SCENARIO)
    scenario = find_scenario(f"{folder / name}.py:Quick")
    schedule = Schedule(scenario=f"{name}.py:Quick", seed=0, actions=(Call(0.1, "c1", "read"),))
    killpoint.run.Run(run(schedule, scenario), scenario).save(folder / "failure.json")
    (folder / f"{name}.py").write_text(source)
    program = f"{JOBS[job]}; import json, sys; print(json.dumps(list(sys.modules)))"
    output = subprocess.check_output([sys.executable, "-c", program], cwd=folder, text=True)
    return {module.removeprefix("killpoint.") for module in json.loads(output.splitlines()[-1])}


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("has_machine", [False, True], ids=["scenario", "machine"])
def test_a_replay_imports_no_search_and_explains_only_for_its_report(job, has_machine, tmp_path):
    imported = list_imported(job, SCENARIO + MACHINE * has_machine, tmp_path)
    assert imported.isdisjoint(SEARCH)
    assert imported.intersection(EXPLANATIONS) == set(EXPLANATIONS if job == "replay" else ())
    assert imported.intersection(FOR_MACHINES) <= set(FOR_MACHINES if has_machine else ())


@pytest.mark.parametrize("name", killpoint.run.__all__)
def test_each_name_of_the_run_package_can_be_imported(name):
    assert getattr(killpoint.run, name).__name__ == name


@pytest.mark.slow
def test_a_machine_runs_while_a_fixture_hides_the_package(tmp_path):
    fixture = """
import sys, pytest

@pytest.fixture(autouse=True)
def hidden(monkeypatch):
    monkeypatch.setattr(sys.modules["killpoint.testing.machines.cases"], "__path__", [])
"""
    (tmp_path / "test_quick.py").write_text(SCENARIO + MACHINE + fixture)
    command = [sys.executable, "-m", "pytest", "-q", "--killpoint-seed=1", "--killpoint-examples=3"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "Linearizable(Register) fails" in ended.stdout
