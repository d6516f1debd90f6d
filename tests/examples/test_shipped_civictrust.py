"""`civictrust serve` keeps its promises under faults and the operators' commands."""

import runpy
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint import Call, Inject, Schedule, faults
from killpoint.explore.catalog import find_scenario
from killpoint.properties import Status
from killpoint.sim import codec
from killpoint.sim.fault import Fault
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
SCENARIO = EXAMPLES / "bundled/civictrust_cluster.py"
SCHEDULES = sorted(EXAMPLES.glob("schedules/civictrust-*.json"))


@pytest.fixture(scope="module")
def operated():
    return runpy.run_path(str(SCENARIO))["Operated"]


@pytest.mark.smoke
@pytest.mark.parametrize("path", SCHEDULES, ids=lambda path: path.stem)
def test_a_fixed_failure_stays_fixed(operated, path):
    record = run(codec.read(path).schedule, operated)
    assert [str(verdict) for verdict in record.verdicts if verdict.status is not Status.VALID] == []
    assert {strike.effect for strike in record.strikes} == {"struck"}
    assert all(call.ok for call in record.history.operations if call.function == "inspect")


@pytest.mark.parametrize("examples", [2, 30])
def test_a_search_passes(tmp_path, examples):
    command = [sys.executable, "-m", "killpoint", "explore", f"{SCENARIO}:Operated", f"--examples={examples}", "--jobs=1"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def issue(at, number):
    return Call(at, "c1", "issue", {"request": f"lot-{number}"})


def run_bundled(name, actions, calm_at=0.0):
    reference = f"{EXAMPLES}/bundled/civictrust_mutants.py:{name}"
    schedule = Schedule(reference, 1, tuple(actions), budget="unlimited", repeatable=True, persistence="posix", calm_at=calm_at)
    return run(schedule, find_scenario(reference))


def assert_only_the_mutant_fails(scenario, mutant, actions, complaint, calm_at=0.0):
    record = run_bundled(scenario, actions, calm_at)
    assert [str(verdict) for verdict in record.verdicts if verdict.status is not Status.VALID] == []
    assert {strike.effect for strike in record.strikes} == {"struck"}
    assert complaint in run_bundled(mutant, actions, calm_at).failure.evidence.lines[0]
    return "\n".join(line.text for line in record.logs)


def test_an_old_node_cannot_undo_a_restore():
    find_scenario(f"{EXAMPLES}/bundled/civictrust_mutants.py:Restored")  # This registers the fault.
    elections = [Inject(at, faults.Kill(target="leader", duration=0.1)) for at in (0.1, 0.6)]
    restore = Inject(1.5, Fault.registry["restore"](target="n3", duration=1.5))
    restarts = [Inject(2.9, faults.Kill(target="n1", duration=0.1)), Inject(2.9, faults.Kill(target="n2", duration=1.0))]
    actions = [*elections, issue(1.1, 1), restore, issue(2.2, 2), *restarts]
    output = assert_only_the_mutant_fails("Restored", "OldNodeAccepted", actions, "lot-2 was acknowledged")
    assert "n3 state mode=outdated" in output


@pytest.mark.smoke("RevocationsLost")
@pytest.mark.parametrize(
    ("mutant", "complaint"),
    [
        pytest.param("RevocationsLost", "the suspect document is VALID again", id="RevocationsLost"),
        pytest.param("OldMajorityIgnored", "although the old majority answers", id="OldMajorityIgnored"),
        pytest.param("OldMajorityAnchored", "the old majority got lot-1 anchored", id="OldMajorityAnchored"),
    ],
)
def test_a_fault_of_a_restore_is_caught(mutant, complaint):
    actions = [Call(0.1, "c1", "move"), Call(3.0, "c1", "issue_on_old_node", {"request": "lot-1"})]
    assert [str(verdict) for verdict in run_bundled("Moved", actions).verdicts if verdict.status is not Status.VALID] == []
    assert complaint in "\n".join(run_bundled(mutant, actions).failure.evidence.lines)


def test_status_fails_while_a_repair_is_interrupted():
    actions = [
        Inject(0.1, faults.DiskLoss(target="n2", duration=0.1)),
        Inject(0.3, faults.SlowDisk(target="n2", seconds=0.05, duration=2.0)),
        Inject(1.15, faults.Kill(target="n2", duration=3.0)),
        Call(2.1, "c1", "check_members"),
    ]
    assert_only_the_mutant_fails("Monitored", "MissingMemberHidden", actions, "only ['n1', 'n3'] serve")


def test_status_fails_while_writes_keep_failing():
    stalls = [Inject(0.1, faults.SlowDisk(target=name, seconds=1.5, duration=20.0)) for name in ("n1", "n2", "n3")]
    assert_only_the_mutant_fails("Monitored", "FailedWritesHidden", [*stalls, issue(0.2, 1)], "status passed after each", calm_at=12.0)


@pytest.mark.parametrize("reference", ["civictrust_restore.py:Restored", "civictrust_move.py:Moved", "civictrust_monitoring.py:Monitored"])
def test_a_search_of_recoveries_passes(tmp_path, reference):
    command = [sys.executable, "-m", "killpoint", "explore", f"{EXAMPLES}/bundled/{reference}", "--examples=10", "--jobs=1"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
