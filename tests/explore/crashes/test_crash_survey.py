"""A sweep finds the bugs planted in the guide's store, and its forked runs equal replays from the start."""

from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import pytest
from crash_runs import NAMELESS, READ_NOT_SYNCED, STORE, TWICE, WRONG, Written, failed, surveyed

from killpoint.explore.crash_points.chooser import CrashChooser
from killpoint.explore.crash_points.dedupe import CoveredStates
from killpoint.explore.crash_points.points import KILL, Crash, CrashOutcome, Point
from killpoint.explore.crashes import sweep as survey
from killpoint.explore.crashes.sweep import CrashSweep, sample_crashes, schedule_with
from killpoint.explore.crashes.workload import workload
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim import codec
from killpoint.sim.session import run


@pytest.mark.smoke
@pytest.mark.slow
def test_the_corrected_store_survives_every_crash(written: Written) -> None:
    outcomes = surveyed(written("store", STORE), 10)
    assert len(outcomes) > 15
    assert failed(outcomes) == set()


@pytest.mark.slow
@pytest.mark.parametrize("text", [WRONG, NAMELESS], ids=["answers before the sync", "name not synced"])
def test_an_acknowledged_unsynced_write_is_found(written: Written, text: str) -> None:
    assert "Durable(put)" in failed(surveyed(written("store", text), 10))


@pytest.mark.slow
def test_a_missing_sync_in_recovery_is_found_by_a_second_crash(written: Written) -> None:
    scenario = written("store", READ_NOT_SYNCED)
    assert failed(surveyed(scenario, 8, seed=3)) == set()
    assert failed(surveyed(scenario, 8, seed=3, again=True)) == {"Linearizable(KeyValue)"}


@pytest.mark.medium
def test_noise_duplicates_messages(written: Written) -> None:
    scenario = written("store", TWICE)
    record = run(workload(scenario, 100, noise=True), scenario)
    assert record.failure is not None
    assert record.failure.name == "Linearizable(KeyValue)"


@pytest.mark.slow
@pytest.mark.parametrize("again", [False, True])
def test_forked_runs_equal_replays_from_the_start(written: Written, again: bool) -> None:
    scenario = written("store", WRONG)
    calls = workload(scenario, 6)
    outcomes = surveyed(scenario, 6, again=again)
    patient = [outcome for outcome in outcomes if outcome.digest]
    assert {len(outcome.crashes) for outcome in patient} == ({1, 2} if again else {1})
    for outcome in patient[::3]:
        record = run(schedule_with(calls, outcome.crashes, outcome.calls), scenario)
        assert record.digest == outcome.digest
        assert [strike.effect for strike in record.strikes] == ["struck"] * len(outcome.crashes)


@pytest.mark.slow
def test_outcomes_do_not_depend_on_jobs_or_forking(written: Written, monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = written("store", WRONG)
    outcomes = surveyed(scenario, 4, again=True, jobs=3)
    assert surveyed(scenario, 4, again=True, jobs=1) == outcomes
    monkeypatch.setattr(survey, "fork_is_safe", lambda: False)
    assert surveyed(scenario, 4, again=True) == outcomes


@pytest.mark.slow
@pytest.mark.parametrize(("text", "seed"), [(WRONG, 0), (NAMELESS, 0), (STORE, 1)])
def test_skipped_crashes_find_nothing_new(written: Written, monkeypatch: pytest.MonkeyPatch, text: str, seed: int) -> None:
    def ways(outcomes: Sequence[CrashOutcome]) -> set[tuple[str, str]]:
        return {(outcome.property, outcome.kind) for outcome in outcomes if outcome.verdict == "invalid"}

    scenario = written("store", text)
    few = surveyed(scenario, 5, seed=seed, samples=0)
    monkeypatch.setattr(CoveredStates, "new", lambda *arguments: arguments[-1])
    every = surveyed(scenario, 5, seed=seed, samples=0)
    assert len(every) > 2 * len(few)
    assert ways(every) == ways(few)


@pytest.mark.slow
def test_a_shortened_recovery_phase_gives_the_same_verdict(written: Written, monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = written("store", WRONG)
    early = surveyed(scenario, 8, samples=0)
    assert any(not outcome.digest for outcome in early)
    monkeypatch.setattr(CrashChooser, "patient", lambda _self, _crash: True)
    late = surveyed(scenario, 8, samples=0)
    assert all(outcome.digest for outcome in late)
    assert [(each.verdict, each.property, each.kind) for each in early] == [(each.verdict, each.property, each.kind) for each in late]


def test_schedules_in_which_all_hosts_crash_can_be_read_again(written: Written, tmp_path: Path) -> None:
    scenario = written("store", NAMELESS)
    calls = workload(scenario, 5, together=True)
    crash = Crash(Point("db", "send", 3, 0.0), "none", together=True)
    schedule = schedule_with(calls, (crash,), 5)
    codec.write(tmp_path / "all.json", schedule)
    assert codec.read(tmp_path / "all.json", scenario.fitted(schedule.settings)).schedule == schedule
    (strike,) = run(schedule, scenario).strikes
    assert (strike.effect, strike.hosts) == ("struck", ("db",))


def test_sampling_keeps_rare_crashes_and_spreads_the_others_evenly() -> None:
    common = [Crash(Point("db", "send", place, 0.0), KILL) for place in range(1, 91)]
    rare = [Crash(Point("db", "disk:rename", place, 0.0), KILL) for place in range(1, 4)]
    assert sample_crashes([*common, *rare], None) == tuple(range(93))
    assert sample_crashes([*common, *rare], 13) == (*range(0, 90, 9), 90, 91, 92)
    assert sample_crashes([*common, *rare], 0) == ()


@pytest.mark.slow
def test_crashes_that_differ_only_in_internal_messages_are_sampled() -> None:
    calls = workload(CivicTrust, 60)
    every, some = (CrashSweep(CivicTrust, calls, exhaustive=exhaustive).plan().crashes for exhaustive in (True, False))
    assert set(some) < set(every)
    assert len(some) < 0.9 * len(every)
    events = {crash.point.event for crash in every}
    assert {crash.point.event for crash in some} == events


@pytest.mark.medium
def test_a_host_is_crashed_after_each_new_acknowledgement(written: Written) -> None:
    scenario = written("store", STORE)
    schedule = workload(scenario, 200)
    plan = CrashSweep(scenario, schedule, samples=0).plan()
    puts = [operation for operation in run(schedule, scenario).history.operations if operation.function == "put"]
    assert len(puts) > 80
    crashes = [crash.point.time for crash in plan.crashes]
    for put, following in pairwise(puts):
        assert put.completed_at is not None
        assert any(put.completed_at <= time <= following.completed_at + 0.01 for time in crashes)
