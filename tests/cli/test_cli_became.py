"""Test that a printed schedule shows the actual effect of each action."""

import re
from pathlib import Path

import pytest
from cli_runs import REGISTER, Killpoint

from killpoint import Call, Inject, Schedule, faults
from killpoint.sim import codec
from killpoint.sim.schedule import Action, Boundary

FORGETFUL = "explore_scenarios.py:Forgetful"


def told(killpoint: Killpoint, scenario: str, *actions: Action, budget: str = "unlimited") -> list[str]:
    """Return the schedule as `killpoint replay` prints it, with whitespace collapsed."""
    codec.write(Path("told.json"), Schedule(scenario, seed=1, actions=actions, budget=budget))
    lines = killpoint("replay", "told.json").out.splitlines()
    first = lines.index("Schedule (no random delays; seed 1):") + 1
    return [re.sub(" +", " ", line.strip()) for line in lines[first : lines.index("", first)]]


@pytest.mark.medium
def test_a_call_that_did_not_begin_says_why(killpoint: Killpoint) -> None:
    lines = told(
        killpoint,
        FORGETFUL,
        Inject(0.1, faults.Pause(target="n1", duration=0.5)),
        Call(0.2, "c1", "write", {"value": 1}),
        Call(0.3, "c1", "read"),
        Inject(0.7, faults.Pause(target="c1", duration=0.2)),
        Call(0.8, "c1", "read"),
        Inject(1.0, faults.Kill(target="c1", duration=0.2)),
        Call(1.1, "c1", "read"),
        Call(1.3, "c1", "read"),
    )
    assert [line for line in lines if " c1 " in line and "injected" not in line] == [
        "0.200 s c1 write 1",
        "0.300 s c1 read did not begin: c1 was busy",
        "0.800 s c1 read did not begin: c1 was paused",
        "1.100 s c1 read did not begin: c1 was down",
        "1.300 s c1 read",
    ]


@pytest.mark.medium
def test_actions_after_a_violation_are_shown_as_not_run(killpoint: Killpoint) -> None:
    lines = told(
        killpoint,
        FORGETFUL,
        Inject(0.0, faults.Kill(target="n1"), Boundary("n1", "never")),
        Call(0.1, "c1", "write", {"value": 4}),
        Inject(0.2, faults.Kill(target="n1", duration=0.1)),
        Call(0.4, "c1", "read"),
        Call(0.5, "c1", "read"),
        Inject(0.6, faults.Kill(target="n1")),
    )
    assert lines[0].endswith("not injected: the run had ended")
    assert lines[3:] == [
        "0.400 s c1 read",
        "0.500 s c1 read did not begin: the run had ended",
        "0.600 s kill n1 not injected: the run had ended",
    ]


@pytest.mark.medium
def test_the_end_of_all_faults_is_listed_only_if_one_was_active(killpoint: Killpoint) -> None:
    pause = Inject(0.5, faults.Pause(target="n1", duration=1.9))
    assert told(killpoint, FORGETFUL, pause, Call(0.6, "c1", "read")) == [
        "0.500 s pause n1 until all faults end injected on n1",
        "0.600 s c1 read",
        "1.600 s all faults end",
    ]
    assert told(killpoint, FORGETFUL, Inject(0.5, faults.Kill(target="n1"))) == ["0.500 s kill n1 injected on n1", "1.500 s all faults end"]
    brief = Inject(0.5, faults.Pause(target="n1", duration=0.9))
    assert told(killpoint, FORGETFUL, brief) == ["0.500 s pause n1 for 0.9 s injected on n1"]
    assert told(killpoint, FORGETFUL, pause, budget="quorum-safe")[-1] == "1.500 s all faults end"
    twice = told(killpoint, FORGETFUL, pause, pause)
    assert twice[1].startswith("0.500 s pause n1 for 1.9 s did nothing: ")
    assert told(killpoint, FORGETFUL, Call(0.6, "c1", "read")) == ["0.600 s c1 read"]


def test_the_trace_explains_a_fault_without_effect(killpoint: Killpoint) -> None:
    actions = [Inject(at, faults.Kill(target=target, duration=0.5)) for at, target in ((0.1, "n1"), (0.2, "n2"), (0.3, "n1"))]
    codec.write(Path("idle.json"), Schedule(REGISTER, seed=1, actions=tuple(actions)))
    lines = killpoint("replay", "idle.json").out.splitlines()
    strikes = [line.partition(" strike  ")[2].strip() for line in lines if " strike  " in line]
    assert strikes == [
        "kill n1",
        "kill n2  did nothing: over budget, a quorum-safe run may not impair this many hosts",
        "kill n1  did nothing: the host was already down, paused or partitioned, or no host had the role",
    ]


@pytest.mark.medium
def test_a_call_lists_its_recipients(killpoint: Killpoint) -> None:
    """The read chooses its replica at random, so its arguments do not show the recipient."""
    reads = [Call(0.2 + place / 10, "c1", "read") for place in range(6)]
    lines = told(killpoint, REGISTER, Call(0.1, "c1", "write", {"value": 1}), *reads)
    assert lines[0] == "0.100 s c1 write 1 asked n1"
    asked = [re.fullmatch(r"0\.\d00 s c1 read asked (n\d)", line) for line in lines[1:]]
    assert len({match[1] for match in asked if match}) > 1
    trace = killpoint("replay", "told.json", "--all").out
    assert [match[1] for match in asked if match] == re.findall(r" c1 +send +to (n\d) +\('read',\)", trace)
    assert "asked" not in " ".join(told(killpoint, FORGETFUL, Call(0.1, "c1", "read"))), "there is one server only"


@pytest.mark.slow
def test_explore_lists_the_recipients_of_calls(killpoint: Killpoint) -> None:
    out = killpoint("explore", REGISTER, "--seed", 3).out
    calls = re.findall(r"^ +\d\.\d{3} s  c\d (?:read|write \d+)(.*)$", out, re.MULTILINE)
    assert len(calls) >= 2
    assert all(re.fullmatch(r" +asked n\d", rest) for rest in calls)
    again = killpoint("explore", REGISTER).out
    assert "Has failed before" in again
    assert re.findall(r"^ +\d\.\d{3} s  c\d (?:read|write \d+)(.*)$", again, re.MULTILINE) == calls
    (path,) = Path(".killpoint").glob("*.json")
    assert re.findall(r"^ +\d\.\d{3} s  c\d (?:read|write \d+)(.*)$", killpoint("run", path).out, re.MULTILINE) == calls
