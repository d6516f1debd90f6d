"""`killpoint.sample`: its tables, the way back to a run, workers, load and interrupts."""

import os
import signal
from itertools import count
from typing import ClassVar

import pytest

pytest.importorskip("pandas")

import msgspec
import pandas as pd
from analysis_scenarios import Volatile

import killpoint
from killpoint import Client, Sample, operation, sample
from killpoint.analysis import sampling, statistics
from killpoint.analysis.progress import Progress
from killpoint.explore.generate import generate, generate_named
from killpoint.explore.support.workers import WorkerError
from killpoint.properties import graph_property
from killpoint.sim.recording.monitoring import PropertyError
from killpoint.sim.session import run

TABLES = ("runs", "operations", "faults", "verdicts", "failovers", "skipped")


@pytest.fixture(scope="module")
def sampled() -> Sample:
    return sample(Volatile, runs=20, seed=3, progress=False)


@pytest.mark.medium
def test_a_sample_runs_the_numbered_schedules_and_continues_after_failures(sampled: Sample) -> None:
    records = [run(generate(Volatile, 3, number), Volatile) for number in range(20)]
    assert sampled.runs["digest"].tolist() == [record.digest for record in records]
    assert sampled.runs["failed"].tolist() == [record.failure is not None for record in records]
    assert 1 < sampled.runs["failed"].sum() < 20
    assert len(sampled.operations) == sum(len(record.history.operations) for record in records)
    assert len(sampled.faults) == sum(len(record.strikes) for record in records)
    assert set(sampled.verdicts.query("status == 'invalid'")["run"]) == set(sampled.runs.query("failed")["run"])
    assert sampled.runs["property"].notna().equals(sampled.runs["status"] != "valid")
    assert "Linearizable(Register) fails (cannot-be-placed) in" in str(sampled)
    assert not sampled.interrupted


@pytest.fixture
def forked(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that receives the id of each forked process."""
    fork, pids = os.fork, []

    def record() -> int:
        pids.append(fork())
        return pids[-1]

    monkeypatch.setattr(os, "fork", record)
    return pids


def assert_all_ended(pids: list[int], count: int) -> None:
    assert len(pids) == count
    for pid in pids:
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)


@pytest.mark.medium
def test_workers_give_the_same_tables_for_a_scenario_that_cannot_be_imported(sampled: Sample, forked: list[int]) -> None:
    local = type("Volatile", (Volatile,), {"__module__": "a notebook cell"})
    parallel = sample(local, runs=20, seed=3, jobs=2, progress=False)
    for name in TABLES:
        pd.testing.assert_frame_equal(getattr(parallel, name), getattr(sampled, name))
    assert_all_ended(forked, 2)


def test_any_row_leads_back_to_its_run(sampled: Sample) -> None:
    row = sampled.faults.iloc[-1]
    digest = sampled.runs["digest"][row["run"]]
    rows = (row, row["run"], row.to_dict(), row[["run", "start"]].astype(float), [*sampled.faults.itertuples()][-1], sampled.faults.tail(1))
    assert {sampled.run(each).digest for each in rows} == {digest}
    with pytest.raises(LookupError, match="holds 20 runs"):
        sampled.run(sampled.runs)
    with pytest.raises(LookupError, match="no run 20"):
        sampled.run(20)
    with pytest.raises(TypeError, match="a row with a `run` column"):
        sampled.run(row[["start"]])


def test_a_nemesis_can_be_chosen_and_each_run_names_its_own(sampled: Sample) -> None:
    assert sampled.runs["nemeses"].tolist() == [", ".join(generate_named(Volatile, 3, number).nemeses) for number in range(20)]
    assert sampled.runs["nemesis"].nunique() > 1
    chosen = sample(Volatile, runs=5, nemesis="poisson", progress=False)
    assert set(chosen.runs["nemesis"]) == {"poisson"}
    assert chosen.run(4).schedule.actions == generate(Volatile, 0, 4, nemesis="poisson").actions


@pytest.mark.medium
def test_a_run_that_does_not_repeat_gives_a_warning() -> None:
    answers = iter(range(1000))  # runs cannot rewind it

    class Leaky(Volatile):
        properties: ClassVar = []

        @operation()
        async def read(self, client: Client) -> int:
            return next(answers)

    with pytest.warns(RuntimeWarning, match="run 0 differs from the sampled run"):
        sample(Leaky, runs=1, load=10, progress=False).run(0)


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_a_load_is_steady_and_keeps_the_faults() -> None:
    class Unchecked(Volatile):
        properties: ClassVar = []

    loaded = sample(Unchecked, runs=4, load=10, clients=2, duration=4, progress=False)
    for number, due in statistics.calls(loaded.operations, loaded.skipped).groupby("run"):
        assert sorted(due["time"]) == pytest.approx([step / 10 for step in range(max(len(due), 40))])
        schedules = loaded.run(number).schedule, generate(Unchecked, 0, number)
        with_load, generated = ([action for action in each.actions if isinstance(action, killpoint.Inject)] for each in schedules)
        assert with_load == generated
    assert len(loaded.skipped) > 0
    assert set(loaded.operations["process"].str[:2]) == {"c1", "c2"}


@pytest.mark.smoke("1-1")
@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
@pytest.mark.parametrize("presses", [1, 2])
def test_an_interrupt_returns_the_finished_runs(
    jobs: int, forked: list[int], presses: int, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    advance, calls = Progress.advance, count(1)

    def interrupting(self: Progress, *, failed: bool) -> None:
        advance(self, failed=failed)
        for _ in range(presses if next(calls) == 3 else 0):
            signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(Progress, "advance", interrupting)
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        partial = sample(Volatile, runs=100_000, jobs=jobs)
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, before)
    assert partial.interrupted
    assert 3 <= len(partial.runs) <= 2 + jobs
    assert f"{len(partial.runs)}/100,000 runs" in capsys.readouterr().err
    assert "of 100,000 (interrupted)" in str(partial)
    assert_all_ended(forked, jobs if jobs > 1 else 0)


@pytest.mark.medium
@pytest.mark.parametrize("jobs", [1, 2])
def test_an_error_in_a_property_names_the_run(jobs: int) -> None:
    class Broken(Volatile):
        properties: ClassVar = [graph_property(lambda graph: 1 / 0)]

    with pytest.raises(PropertyError, match=r"(?s)ZeroDivisionError.*Raised in run [01] of the sample"):
        sample(Broken, runs=4, jobs=jobs, progress=False)


@pytest.mark.medium
def test_a_dead_worker_is_an_error_and_not_a_shorter_table() -> None:
    class Fatal(Volatile):
        properties: ClassVar = [graph_property(lambda graph: os._exit(7))]

    with pytest.raises(WorkerError, match=r"for run [01] ended with exit code 7"):
        sample(Fatal, runs=4, jobs=2, progress=False)


@pytest.mark.medium
def test_results_that_cannot_leave_a_worker_say_why() -> None:
    class Answer(msgspec.Struct, frozen=True):
        value: int

    class Local(Volatile):
        properties: ClassVar = []

        @operation()
        async def read(self, client: Client) -> Answer:
            return Answer(1)

    with pytest.raises(WorkerError, match=r"cannot be sent between processes.*jobs=1"):
        sample(Local, runs=2, jobs=2, load=10, progress=False)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"runs": 0}, "runs must be a whole number"),
        ({"jobs": 1.5}, "jobs must be a whole number"),
        ({"jobs": 2}, "needs fork"),
        ({"load": float("nan")}, "load must be a finite number"),
        ({"clients": 3}, "Also pass `load`"),
        ({"budget": "big"}, "budget must be"),
        ({"mutant": "missing"}, "has no mutant"),
        ({"nemesis": "leader-churn"}, "does not apply"),
        ({"faults": "flood"}, "no faults of the kind"),
    ],
)
def test_bad_options_are_refused(options: dict, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sampling, "can_fork", lambda: False)
    with pytest.raises(ValueError, match=message):
        sample(Volatile, **options)


def test_failure_rates_count_runs_and_calls() -> None:
    runs = pd.DataFrame({"run": [0, 1, 2], "failed": [True, False, False]})
    rows = [(0, "kill", "struck", 1.0, 2.0), (0, "kill", "struck", 1.5, None), (1, "kill", "struck", 5, 6), (2, "pause", "nothing", 0, 9)]
    faults = pd.DataFrame(rows, columns=["run", "fault", "effect", "start", "end"])
    assert statistics.run_failure_rates(runs, faults)[["total", "failed"]].T.to_dict("list") == {"kill": [2, 1], "no fault": [1, 0]}
    due = pd.DataFrame({"run": [0, 0, 0, 1], "time": [0.5, 1.7, 9.0, 1.7], "served": [True, False, True, True]})
    assert statistics.call_failure_rates(due, faults)["rate"].to_dict() == {"kill": 0.5, "no fault": 0.0}
    assert statistics.wilson(5, 10) == pytest.approx((0.2366, 0.7634), abs=1e-4)
