"""The behaviour of a test created by `machine`, without the pytest plugin."""

import re
import sys
import unittest
from pathlib import Path

import msgspec
import pytest
from explore_scenarios import Forgetful, Leaky, OneServer, Silent
from replicated_register import ReplicatedRegister

from killpoint import faults
from killpoint.explore.catalog import reference_to
from killpoint.explore.findings.finding import save
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.report.text import failing_lines
from killpoint.sim import codec
from killpoint.sim.codec import ScheduleError
from killpoint.sim.record import Record
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.testing.machines.scenario_machine import PropertyFailedError, ScenarioMachine, machine

STALE = Schedule(
    "replicated_register.py:ReplicatedRegister",
    seed=1,
    actions=(
        Inject(0.1, faults.Partition(target="n1", duration=1.0)),
        Call(0.2, "c1", "write", {"value": 1}),
        Call(0.3, "c2", "read"),
        Call(0.3, "c3", "read"),
    ),
)
"""A read from a backup replica returns None after an acknowledged write."""


@pytest.fixture(autouse=True)
def short_shrinking(monkeypatch: pytest.MonkeyPatch) -> None:
    """Limit shrinking, because these tests check the failure report and not its size."""
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 150)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def outcome(kind: type[ScenarioMachine], options: ExploreOptions) -> unittest.TestResult:
    result = unittest.TestResult()
    with use(options):
        kind.TestCase("runTest").run(result)
    return result


def failure(kind: type[ScenarioMachine], options: ExploreOptions) -> PropertyFailedError:
    with use(options), pytest.raises(PropertyFailedError) as caught:
        kind.TestCase("runTest").runTest()
    return caught.value


def stale_read() -> Record:
    """Return a failing run, by trying seeds until a client asks a stale replica.  It has the reference that a machine would save."""
    schedule = STALE.replace(scenario=reference_to(ReplicatedRegister))
    runs = (run(schedule.replace(seed=seed), ReplicatedRegister) for seed in range(20))
    return next(record for record in runs if record.failure is not None)


@pytest.mark.medium
def test_a_correct_system_passes_with_as_many_schedules_as_asked_for() -> None:
    options = ExploreOptions(examples=12)
    result = outcome(machine(OneServer), options)
    assert result.wasSuccessful()
    assert result.testsRun == 1
    pattern = r"12 schedules, [\d,]+ virtual seconds, [\d,]+ faults injected( \([\d,]+ changed nothing\))?(, extra faults: [a-z -]+)?"
    assert re.fullmatch(pattern, options.notes["summary"])
    assert "doubts" not in options.notes


@pytest.mark.medium
@pytest.mark.parametrize(("nemesis", "is_noted"), [("late-messages", True), ("poisson", False)])
def test_background_faults_are_noted(nemesis: str, *, is_noted: bool) -> None:
    options = ExploreOptions(examples=3, seed=1, nemesis=nemesis)
    outcome(machine(OneServer), options)
    assert options.notes.get("background", "").endswith("set `extra_faults = False`.") is is_noted


@pytest.mark.smoke
@pytest.mark.slow
def test_a_planted_bug_fails_the_test_with_the_shrunk_schedule_only() -> None:
    failed = failure(machine(ReplicatedRegister), ExploreOptions(seed=1))
    lines = str(failed).splitlines()
    assert lines[0].startswith("Linearizable(Register) fails: ")
    (middle,) = [place for place, line in enumerate(lines) if line.startswith("Shrunk from ")]
    limit = r"(; reached the run limit, continue with `killpoint shrink`)?"  # the limit is low in these tests
    pattern = rf"Shrunk from \d+ actions to [234] \(\d+ runs, \d+\.\d s{limit}\), confirmed in a fresh process; no random delays:"
    assert re.fullmatch(pattern, lines[middle])
    (story,) = [place for place, line in enumerate(lines) if line.startswith("Timeline, from")]
    assert f" actions to {len(lines[middle + 1 : story])} (" in lines[middle]
    assert lines[-4] == f"Replay:   killpoint replay {failed.path}"
    assert lines[-3] == f"Look:     killpoint replay {failed.path} --html run.html"
    assert lines[-2] == f"Ask:      killpoint ask {failed.path} trace"
    assert lines[-1] == "Seed:     --killpoint-seed=1"
    assert failed.__cause__ is None
    assert not hasattr(failed, "__notes__")


@pytest.mark.slow
def test_the_failing_schedule_is_saved_under_the_names_of_test_and_run() -> None:
    failed = failure(machine(ReplicatedRegister), ExploreOptions(seed=1, test="TestStale"))
    filed = codec.read(failed.path, ReplicatedRegister)
    assert filed.failure is not None
    assert failed.path == Path(".killpoint") / f"TestStale-{filed.failure.digest[:8]}.json"
    assert run(filed.schedule, ReplicatedRegister).digest == filed.failure.digest
    assert list(Path(".killpoint").glob("*.json")) == [failed.path]


@pytest.mark.slow
def test_the_seed_decides_what_is_drawn() -> None:
    def found(seed: int, folder: str) -> Schedule:
        return codec.read(failure(machine(ReplicatedRegister), ExploreOptions(seed=seed, folder=Path(folder))).path).schedule

    first = found(1, "a")
    assert found(1, "b") == first
    assert found(2, "c") != first


@pytest.mark.slow
def test_a_failure_that_is_known_fails_at_once_and_again() -> None:
    kind = machine(ReplicatedRegister)
    first = failure(kind, ExploreOptions(seed=1))
    again = failure(kind, ExploreOptions(seed=2, examples=1))
    assert again.path == first.path
    assert f"Has failed before: {first.path}; no random delays:" in str(again)


@pytest.mark.slow
def test_a_failure_saved_by_the_command_line_fails_the_test_too() -> None:
    path = save(stale_read(), ReplicatedRegister, Path(".killpoint"), ReplicatedRegister.label())
    failed = failure(machine(ReplicatedRegister), ExploreOptions(examples=1, test="TestStale"))
    assert failed.path == path
    assert f"Has failed before: {path}; no random delays:" in str(failed)
    other = next(budget for budget in ("quorum-safe", "unlimited") if budget != codec.header(path).budget)
    assert "Has failed before" not in str(failure(machine(ReplicatedRegister, budget=other), ExploreOptions(seed=1)))


@pytest.mark.medium
def test_a_saved_failure_that_no_longer_fits_is_skipped() -> None:
    record = stale_read()
    save(record, ReplicatedRegister, Path(".killpoint"), "TestOneServer")
    Path(".killpoint/TestOneServer-0.json").write_text("{")
    assert outcome(machine(OneServer), ExploreOptions(examples=3)).wasSuccessful()


def test_a_duplicate_property_is_reported_once() -> None:
    record = stale_read()
    twice = msgspec.structs.replace(record, verdicts=(*record.verdicts, *record.verdicts))
    assert failing_lines(twice) == failing_lines(record) != []


@pytest.mark.medium
def test_a_replay_runs_this_schedule_and_nothing_else() -> None:
    record = stale_read()
    path = save(record, ReplicatedRegister, Path("elsewhere"), "x")
    options = ExploreOptions(replay=path, node="test_it.py::TestIt")
    failed = failure(machine(ReplicatedRegister), options)
    assert f"Replayed: {path}; no random delays:" in str(failed)
    assert f"Replay:   pytest test_it.py::TestIt --killpoint-replay={path}" in str(failed)
    assert options.notes["summary"] == f"replayed {path}"
    codec.write(path, STALE.replace(actions=STALE.actions[:2]))
    assert outcome(machine(ReplicatedRegister), options).wasSuccessful()


def test_a_replay_of_another_scenarios_schedule_is_refused() -> None:
    codec.write(Path("x.json"), STALE)
    with use(ExploreOptions(replay=Path("x.json"))), pytest.raises(ScheduleError, match=r"x\.json is not a schedule of OneServer"):
        machine(OneServer).TestCase("runTest").runTest()


@pytest.mark.medium
def test_the_corpus_is_replayed_before_anything_is_explored() -> None:
    record = stale_read()
    path = save(record, ReplicatedRegister, Path("corpus"), "found-in-march")
    codec.write(Path("corpus/another-scenario.json"), STALE.replace(scenario="civictrust", actions=()))
    failed = failure(machine(ReplicatedRegister), ExploreOptions(corpus=Path("corpus"), examples=1))
    assert failed.path == path
    assert f"A schedule of the regression corpus: {path}" in str(failed)
    assert outcome(machine(OneServer), ExploreOptions(corpus=Path("corpus"), examples=3)).wasSuccessful()


@pytest.mark.slow
def test_failures_of_a_scenario_of_the_same_name_in_another_file_are_not_replayed() -> None:
    record = stale_read()
    other = msgspec.structs.replace(record, schedule=record.schedule.replace(scenario="other.py:ReplicatedRegister"))
    Path("other.py").write_text("")
    save(other, ReplicatedRegister, Path(".killpoint"), "TestReplicatedRegister")
    save(other, ReplicatedRegister, Path("corpus"), "x")
    kind = machine(ReplicatedRegister)
    told = str(failure(kind, ExploreOptions(seed=1, corpus=Path("corpus"))))
    assert "Shrunk from " in told
    assert "Has failed before" not in told
    assert "regression corpus" not in told


@pytest.mark.medium
def test_a_corpus_works_from_any_working_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    source = sys.modules[ReplicatedRegister.__module__].__file__
    assert source is not None
    Path("project").mkdir()
    Path("project/replicated_register.py").symlink_to(source)
    record = stale_read()
    noted = msgspec.structs.replace(record, schedule=record.schedule.replace(scenario=STALE.scenario))
    path = save(noted, ReplicatedRegister, Path("project/schedules").absolute(), "x")
    Path("elsewhere").mkdir()
    monkeypatch.chdir("elsewhere")
    assert failure(machine(ReplicatedRegister), ExploreOptions(corpus=path.parent, examples=1)).path == path


def test_an_invalid_file_in_the_corpus_is_an_error() -> None:
    Path("corpus").mkdir()
    Path("corpus/rotten.json").write_text('{"format": ')
    (_, complaint), *_ = outcome(machine(OneServer), ExploreOptions(corpus=Path("corpus"), examples=1)).errors
    assert "rotten.json, line 1: the file is cut off here" in complaint


@pytest.mark.medium
def test_a_replay_that_fails_differently_reports_the_change() -> None:
    record = stale_read()
    codec.write(Path("x.json"), record.schedule, failure=codec.Failure("NoCrash", "crash", "", ""))
    failed = failure(machine(ReplicatedRegister), ExploreOptions(replay=Path("x.json")))
    assert "Replayed (it failed differently when it was saved: NoCrash): x.json" in str(failed)


@pytest.mark.slow
def test_a_mutant_is_explored_and_its_schedules_are_its_own() -> None:
    failed = failure(machine(OneServer, mutant="deaf"), ExploreOptions(seed=5))
    assert codec.read(failed.path, OneServer).schedule.mutant == "deaf"
    with use(ExploreOptions(replay=failed.path)), pytest.raises(ScheduleError, match="not a schedule of OneServer"):
        machine(OneServer).TestCase("runTest").runTest()


def test_an_unknown_mutant_is_refused_when_the_machine_is_made() -> None:
    with pytest.raises(ScenarioError, match="has no mutant 'nonsense'"):
        machine(OneServer, mutant="nonsense")


@pytest.mark.medium
def test_a_test_in_which_nothing_succeeded_fails_and_says_so() -> None:
    options = ExploreOptions(examples=5)
    ((_, told),) = outcome(machine(Silent), options).failures
    assert re.search(
        r"NothingSucceededError: unknown \[nothing-ok\]: The system never served a client: none of \d+ operations was ok", told
    )
    assert "No ask was ok" in options.notes["doubts"]
    assert "compromise-key was never injected" in options.notes["doubts"]


@pytest.mark.slow
def test_a_failure_that_a_fresh_process_misses_is_reported_as_unconfirmed() -> None:
    failed = failure(machine(Leaky), ExploreOptions(seed=1))
    assert "NOT confirmed: in a fresh process it passes, so runs differ (see `killpoint determinism`)" in str(failed)


@pytest.mark.slow
def test_arguments_come_from_their_strategies() -> None:
    failed = failure(machine(Forgetful), ExploreOptions(seed=3))
    calls = [a for a in codec.read(failed.path, Forgetful).schedule.actions if isinstance(a, Call) and a.operation == "write"]
    assert calls
    assert all(a.arguments["value"] in range(1, 10) for a in calls)


@pytest.mark.medium
def test_budget_holds_for_every_run() -> None:
    kind = machine(OneServer, budget="unlimited", examples=3)
    budgets: list[str] = []

    class Watched(kind):  # type: ignore[misc, valid-type]
        def teardown(self) -> None:
            budgets.append(self.cluster.schedule.budget)

    assert outcome(Watched, ExploreOptions()).wasSuccessful()
    assert budgets == ["unlimited"] * 3
