"""`killpoint shrink` makes any saved failing schedule smaller."""

from pathlib import Path

import pytest
from cli_runs import Killpoint, interrupted_after

from killpoint import Call, Inject, Schedule, faults
from killpoint.explore.shrink import runner as trials
from killpoint.explore.storage.schedule_files import STEP
from killpoint.sim import codec
from killpoint.sim.record import Record

LONG = Schedule(
    "explore_scenarios.py:Forgetful",
    seed=1,
    actions=(
        *(Call(0.02 * number, f"c{1 + number % 2}", "read") for number in range(1, 20)),
        Call(0.5, "c1", "write", {"value": 4}),
        Inject(0.6, faults.Kill(target="n1", duration=0.1)),
        Call(0.8, "c2", "read"),
    ),
    budget="unlimited",
)


def saved() -> Path:
    codec.write(Path("long.json"), LONG)
    return Path("long.json")


@pytest.mark.slow
def test_a_failing_schedule_is_shrunk_and_saved_beside_it(killpoint: Killpoint) -> None:
    ended = killpoint("shrink", saved())
    assert ended.code == 1
    assert "Shrunk from 22 actions to 3 (" in ended.out
    assert "limit" not in ended.out
    (path,) = Path().glob("long-*.json")
    assert f"Replay:   killpoint replay {path}" in ended.out
    assert len(codec.read(path).schedule.actions) == 3
    assert killpoint("replay", path).code == 1


@pytest.mark.slow
def test_shrinking_that_used_up_its_runs_reports_that_and_can_resume(killpoint: Killpoint) -> None:
    ended = killpoint("shrink", saved(), "--runs", 5)
    assert "(5 runs, " in ended.out
    assert "reached the run limit, continue with `killpoint shrink`" in ended.out
    (path,) = Path().glob("long-*.json")
    assert "to 3 (" in killpoint("shrink", path).out


@pytest.mark.slow
def test_shrinking_resumes_at_the_next_step(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    killpoint("shrink", saved())
    (path,) = Path().glob("long-*.json")
    tried: list[Schedule] = []

    def noting(self: trials.CandidateRunner, candidate: Schedule, **named: object) -> Record | None:
        tried.append(candidate)
        return real(self, candidate, **named)

    real = trials.CandidateRunner.reproduce
    monkeypatch.setattr(trials.CandidateRunner, "reproduce", noting)
    monkeypatch.setattr("killpoint.explore.shrink.passes.search.TINY", 200)  # or shrinking ends within the limit
    killpoint("shrink", path, "--runs", 30)  # early in a long step; starting over would repeat half of the next 60
    first, noted = [*tried], codec.read(path).made_by
    assert int(noted[STEP]) > 0
    assert {name: noted[name] for name in codec.versions()} == codec.versions()
    tried.clear()
    killpoint("shrink", path, "--runs", 60)
    # Only the step that the limit has cut short starts again.
    assert tried[0] in first[len(first) // 4 :]
    assert tried[-1] not in first
    assert sum(candidate in first for candidate in tried) < len(tried) / 3


@pytest.mark.slow
def test_interrupting_keeps_the_smallest_so_far(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    path = saved()
    with interrupted_after(6, monkeypatch):
        ended = killpoint("shrink", path)
    assert ended.code == 1
    assert len(codec.read(next(Path().glob("long-*.json"))).schedule.actions) < 22


def test_a_passing_schedule_is_refused(killpoint: Killpoint) -> None:
    codec.write(Path("fine.json"), LONG.replace(actions=LONG.actions[:3]))
    ended = killpoint("shrink", "fine.json")
    assert ended.code == 3
    assert "fine.json: this schedule does not fail" in ended.err
    assert killpoint("shrink", saved(), "--runs", 0).code == 3
    assert killpoint("shrink", "nosuch.json").code == 3
    assert list(Path().glob("*-*.json")) == []
