"""Plant each kind of bug on each runtime, and search for it with the default nemesis through pytest and through `killpoint explore`."""

import json
from pathlib import Path
from typing import NamedTuple

import detection_scenarios
import pytest
from hypothesis import Phase, settings

from killpoint import Noise, machine
from killpoint.cli import main
from killpoint.explore.generate import generate
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.report.campaigns.stats import as_json
from killpoint.sim.schedule import Inject
from killpoint.sim.session import run
from killpoint.testing.errors import PropertyFailedError


class Row(NamedTuple):
    """A kind of bug, the property and the kind of evidence that report it, and the kinds of fault that it needs."""

    bug: str
    property: str
    evidence: str
    faults: tuple[str, ...] = ()
    schedules: int = 8
    """The length of a search of the corrected program."""


ROWS = (
    Row("BackgroundError", "NoCrash", "crash:KeyError"),
    Row("Hang", "NoHang", "hang"),
    Row("LostAfterKill", "Durable(add)", "lost", ("kill",)),
    Row("LostAfterPowerLoss", "Durable(add)", "lost", ("power-loss",)),
    Row("DuplicateAfterRetry", "NoDuplicates(items)", "duplicate", ("partition",)),
    Row("StaleRead", "Linearizable(Register)", "cannot-be-placed", ("partition",)),
    Row("CutDependency", "Durable(add)", "lost", ("partition",), schedules=16),
    Row("MissingFraming", "NoCrash", "crash:AssertionError", schedules=25),
    Row("BadShutdown", "Durable(add)", "lost", ("graceful-stop",)),
    Row("StolenKey", "RevocationEnforced", "accepted-after-revocation", ("compromise-key", "kill")),
)

SEARCH_LIMIT = 100
"""The most schedules that may pass before a bug is found."""

each_runtime = pytest.mark.parametrize("runtime", detection_scenarios.RUNTIMES)
each_bug = pytest.mark.parametrize("row", ROWS, ids=lambda row: row.bug)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def build_test(name: str):
    """Return the test case that a user would declare for a scenario, without shrinking."""
    case = machine(getattr(detection_scenarios, name)).TestCase
    case.settings = settings(phases=[Phase.generate], database=None, deadline=None)
    return case("runTest")


def explore(name: str, schedules: int, capsys: pytest.CaptureFixture[str]):
    """Return the exit code and the result of `killpoint explore`."""
    code = main(["explore", f"detection_scenarios:{name}", "--examples", str(schedules), "--json"])
    return code, json.loads(capsys.readouterr().out)


def assert_tested(row: Row, summary) -> None:
    """Assert that a search passed, that every property judged something, and that the faults of the bug changed something."""
    assert summary["verdict"] == "valid"
    assert summary["judged"].keys() - {"NoHang"} == summary["properties"].keys() - {"NoHang"}
    for name, judged in summary["judged"].items():
        assert judged["count"] > 0, name
    for name, outcomes in summary["operations"].items():
        assert outcomes.get("ok"), name
    for kind in row.faults:
        assert sum(summary["struck"][kind].values()) > summary["ineffective"].get(kind, 0), kind
    if row.bug == "MissingFraming":
        assert summary["conditions"]["a request arrives in pieces"] > 0


def pair_bugs_with_runtimes():
    """Yield each bug on each runtime.  Only one runtime per bug is a quick or medium test, and the runtimes take turns."""
    runtimes = list(detection_scenarios.RUNTIMES)
    for number, row in enumerate(ROWS):
        usual = () if number < len(runtimes) else pytest.mark.smoke
        for runtime in runtimes:
            marks = usual if runtime == runtimes[number % len(runtimes)] else pytest.mark.slow
            yield pytest.param(row, runtime, id=f"{row.bug}-{runtime}", marks=marks)


@pytest.mark.parametrize(("row", "runtime"), list(pair_bugs_with_runtimes()))
def test_pytest_finds_the_bug(row: Row, runtime: str) -> None:
    with use(ExploreOptions(examples=SEARCH_LIMIT)), pytest.raises(PropertyFailedError) as raised:
        build_test(f"{row.bug}On{runtime}").runTest()
    record = raised.value.record
    assert record.failure.signature == (row.property, row.evidence)
    assert run(record.schedule, getattr(detection_scenarios, f"{row.bug}On{runtime}Corrected")).failure is None


@each_runtime
@pytest.mark.parametrize("row", [row for row in ROWS if row.faults], ids=lambda row: row.bug)
def test_the_faults_expose_the_bug_without_noise(row: Row, runtime: str) -> None:
    """A lost packet can cause the same timeout as a partition, so finding a bug does not show that the fault works."""
    scenario = getattr(detection_scenarios, f"{row.bug}On{runtime}")
    records = (run(generate(scenario, 0, number).replace(noise=Noise()), scenario) for number in range(SEARCH_LIMIT))
    record = next(record for record in records if record.failure is not None)
    assert record.failure.signature == (row.property, row.evidence)
    assert set(row.faults) <= {strike.fault for strike in record.strikes if strike.struck and strike.effective}
    others = tuple(action for action in record.schedule.actions if not isinstance(action, Inject) or action.fault.kind() not in row.faults)
    assert run(record.schedule.replace(actions=others), scenario).failure is None


@pytest.mark.slow
@each_runtime
@each_bug
def test_explore_finds_the_bug(row: Row, runtime: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    code, result = explore(f"{row.bug}On{runtime}", SEARCH_LIMIT, capsys)
    assert code == 1
    failure = result["failure"]
    assert (failure["property"], failure["kind"]) == (row.property, row.evidence)
    assert failure["confirmed"], failure["confirmation"]


@pytest.mark.slow
@each_runtime
@each_bug
def test_pytest_passes_the_corrected_program(row: Row, runtime: str) -> None:
    test = build_test(f"{row.bug}On{runtime}Corrected")
    with use(ExploreOptions(examples=row.schedules, seed=1)):
        test.runTest()
    assert_tested(row, json.loads(as_json(test.killpoint_machine.tally)))


@pytest.mark.slow
@each_runtime
@each_bug
def test_explore_passes_the_corrected_program(row: Row, runtime: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, result = explore(f"{row.bug}On{runtime}Corrected", row.schedules, capsys)
    assert code == 0, result["failure"]
    assert_tested(row, result["summary"])
