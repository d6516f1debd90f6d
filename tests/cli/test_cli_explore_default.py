"""Test `killpoint explore` without `--examples` or `--start`: it runs saved failures, then new schedules for a minute."""

import json
import re
import time
from pathlib import Path

import pytest
from cli_runs import REGISTER, Killpoint

from killpoint.cli import explore
from killpoint.cli.arguments import parse
from killpoint.cli.heartbeat import watch_progress
from killpoint.explore.support.options import PROFILES
from killpoint.sim import codec
from killpoint.sim.faults import Partition
from killpoint.sim.schedule import Call, Inject, Schedule

ONE_SERVER = "explore_scenarios.py:OneServer"


@pytest.fixture
def minute(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the default search from a minute to half a second."""
    monkeypatch.setattr(explore, "MINUTE", 0.5)


def explored(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str]:
    """Return the exit code and the standard output."""
    options = parse(["explore", *arguments])
    options.examples = None
    capsys.readouterr()
    with watch_progress() as options.heartbeat:
        return explore.run(options), capsys.readouterr().out


@pytest.mark.smoke("1")
@pytest.mark.slow
@pytest.mark.usefixtures("minute")
@pytest.mark.parametrize("jobs", [1, 2])
def test_the_default_campaign_is_timed_and_prints_a_resume_command(capsys, monkeypatch, jobs):
    monkeypatch.setattr("killpoint.explore.campaign.runner.Runner.patience", 120.0)  # on a busy machine, workers start slowly
    began = time.monotonic()
    code, out = explored(capsys, ONE_SERVER, "--seed", "2", "--jobs", str(jobs))
    assert code == 0, out
    assert time.monotonic() - began >= 0.5
    assert "verdict valid" in out
    (ran,) = re.findall(r"OneServer +(\d+) schedules?,", out)
    assert f"(to continue: --seed 2 --start {ran})\n" in out


@pytest.mark.medium
@pytest.mark.parametrize("results", [(), pytest.param(("--results", "runs.db"), marks=pytest.mark.slow)])
def test_few_schedules_are_advice_in_a_timed_campaign(capsys, monkeypatch, results):
    monkeypatch.setattr(explore, "MINUTE", 3.0 if results else 0.0)  # a worker needs time to start
    monkeypatch.setitem(PROFILES, "default", 10**6)
    monkeypatch.setattr("killpoint.explore.campaign.few_schedules.UNMEASURED", 10**6)  # the count depends on the machine
    _, out = explored(capsys, ONE_SERVER, "--seed", "2", "--jobs", "1", "--strict", "--json", *results)
    assert [doubt["severity"] for doubt in json.loads(out)["doubts"] if doubt["code"] == "few-schedules"] == ["advice"]


@pytest.mark.slow
def test_the_summary_says_how_much_was_new_lately(killpoint: Killpoint) -> None:
    out = killpoint("explore", ONE_SERVER, "--examples", 20, "-v").out
    assert re.search(r"of the last 10 reached a new situation", out)
    lately = killpoint("explore", ONE_SERVER, "--examples", 20, "--json").document["lately"]
    assert isinstance(lately, dict)
    assert lately["schedules"] == 10
    assert 0 <= lately["with_something_new"] <= 10


STALE = Schedule(
    REGISTER,
    seed=0,
    actions=(
        Inject(0.1, Partition(target="n1", duration=1.0)),
        Call(0.2, "c1", "write", {"value": 1}),
        *(Call(0.3 + place / 100, "c2", "read") for place in range(12)),
    ),
)
"""A read reaches a replica that has not received an acknowledged write."""


def saved(name: str = "ReplicatedRegister-1.json", **changes: object) -> Path:
    """Return the schedule with its failure, as a failing run saves it."""
    path = Path(".killpoint") / name
    codec.write(path, STALE.replace(**changes))
    return path


@pytest.mark.medium
def test_saved_failures_run_first(capsys: pytest.CaptureFixture[str]) -> None:
    path = saved()
    code, out = explored(capsys, REGISTER, "--seed", "8")
    assert code == 1
    assert "Linearizable(Register) fails: " in out
    assert "Has failed before and still fails: 14 actions; no random delays:\n" in out
    assert f"Replay:   killpoint replay {path}\n" in out
    assert f"Continue: killpoint explore {REGISTER} --seed 8 --examples 300 --start 0" in out
    code, out = explored(capsys, REGISTER, "--json")
    again = json.loads(out)["failure"]
    assert code == 1
    assert (again["file"], again["found_at"]) == (str(path), None)


@pytest.mark.slow
def test_saved_failures_with_excluded_faults_are_skipped(capsys: pytest.CaptureFixture[str]) -> None:
    saved()
    _, out = explored(capsys, REGISTER, "--seed", "8", "--faults", "pause")
    assert "Has failed before" not in out
    _, out = explored(capsys, REGISTER, "--seed", "8", "--faults", "pause,partition")
    assert "Has failed before" in out


@pytest.mark.medium
def test_the_examples_option_ignores_saved_failures(killpoint: Killpoint) -> None:
    saved()
    summary = killpoint("explore", REGISTER, "--examples", 1, "--json").document["summary"]
    assert isinstance(summary, dict)
    assert summary["schedules"] == 1


@pytest.mark.medium
@pytest.mark.usefixtures("minute")
def test_fixed_failures_are_counted_and_the_campaign_continues(capsys: pytest.CaptureFixture[str]) -> None:
    saved("a.json", scenario=ONE_SERVER, actions=STALE.actions[1:3])
    Path(".killpoint/notes.json").write_text("{}")
    code, out = explored(capsys, ONE_SERVER, "--seed", "1")
    assert code == 0
    assert "; 1 saved failure passed" in out
    assert "verdict valid" in out


@pytest.mark.medium
@pytest.mark.usefixtures("minute")
def test_failures_of_other_mutants_budgets_and_scenarios_are_left_alone(capsys: pytest.CaptureFixture[str]) -> None:
    saved()
    saved("b.json", scenario=ONE_SERVER, mutant="deaf", actions=STALE.actions[1:3])
    saved("c.json", scenario=ONE_SERVER, budget="unlimited", actions=STALE.actions[1:3])
    code, out = explored(capsys, ONE_SERVER, "--budget", "quorum-safe", "--seed", "2")  # whose first schedule has a call that succeeds
    assert code == 0
    assert "failed before" not in out


@pytest.mark.slow
def test_shrinking_that_was_cut_off_is_taken_up_again(capsys: pytest.CaptureFixture[str]) -> None:
    cut_off = saved("ReplicatedRegister-1.unshrunk.json")
    code, out = explored(capsys, REGISTER)
    assert code == 1
    assert "Shrunk from 14 actions to " in out
    assert not cut_off.exists()
