"""Test the output, the saved files and the exit codes of `killpoint explore`."""

import json
import re
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from cli_runs import REGISTER, Killpoint, interrupted_after

from killpoint.cli.console import ProgressLog, bind_stderr, tell_progress
from killpoint.cli.interrupt import Interruptible
from killpoint.sim import codec


def without_heartbeats(errors: str) -> list[str]:
    """Return the lines of standard error, apart from those that a step of five seconds prints on a busy machine."""
    return [line for line in errors.splitlines() if " s, now in " not in line]


@pytest.mark.medium
def test_a_correct_system_gives_a_summary_and_exit_code_0(killpoint: Killpoint) -> None:
    ended = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 20, "--verbose")
    assert ended.code == 0
    assert "20 schedules" in ended.out
    assert re.search(r"pause +[1-9]", ended.out)
    assert re.search(r"Linearizable\(Register\) +20 +0 +0", ended.out)
    assert "verdict valid" in ended.out
    assert not Path(".killpoint").exists()


@pytest.mark.smoke
@pytest.mark.slow
def test_a_bug_gives_reason_shrunk_schedule_and_the_lines_to_paste(killpoint: Killpoint) -> None:
    ended = killpoint("explore", REGISTER, "--seed", 3)
    assert ended.code == 1
    (path,) = Path(".killpoint").glob("*.json")
    assert "Linearizable(Register) fails: " in ended.out
    assert re.search(
        r"Shrunk from \d+ actions to \d+ \(\d+ runs, [\d.]+ s(; [^)]+)?\), confirmed in a fresh process; no random delays:", ended.out
    )
    assert f"Replay:   killpoint replay {path}\n" in ended.out
    assert f"Look:     killpoint replay {path} --html run.html\n" in ended.out
    assert killpoint("replay", path).code == 1


@pytest.mark.slow
def test_the_faults_option_applies_and_is_kept_in_the_resume_command(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    ended = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 30, "--faults", "clock-skew,slow-cpu", "--verbose")
    assert ended.code == 0
    assert re.search(r"clock-skew +(0 of )?[1-9]", ended.out)
    assert re.search(r"slow-cpu +[1-9]", ended.out)
    assert "pause" not in ended.out
    with interrupted_after(3, monkeypatch):
        ended = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 500, "--faults", "slow-cpu,pause")
    assert "--faults slow-cpu,pause --start 2" in ended.out


@pytest.mark.slow
def test_json_is_one_document_and_nothing_else(killpoint: Killpoint) -> None:
    ended = killpoint("explore", REGISTER, "--seed", 3, "--json")
    assert ended.code == 1
    assert ended.err == ""
    document = ended.document
    failure = document["failure"]
    assert isinstance(failure, dict)
    assert document["verdict"] == "invalid"
    assert document["next"] == failure["found_at"] + 1
    assert failure["property"] == "Linearizable(Register)"
    assert failure["confirmed"] is True
    filed = codec.read(Path(failure["file"]))
    assert len(filed.schedule.actions) == failure["actions"] <= failure["actions_before"]
    assert filed.failure is not None
    assert filed.failure.digest == failure["digest"]


@pytest.mark.slow
def test_the_same_seed_finds_the_same_failure(killpoint: Killpoint) -> None:
    def found(out: str) -> object:
        failure = killpoint("explore", REGISTER, "--seed", 4, "--json", "--out", out).document["failure"]
        assert isinstance(failure, dict)
        return failure["digest"], failure["found_at"], failure["shrinking_runs"]

    assert found("one") == found("other")


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "code"), [(REGISTER, 1), ("explore_scenarios.py:OneServer", 0)])
def test_several_processes_find_the_same(killpoint: Killpoint, scenario: str, code: int) -> None:
    def told(jobs: int) -> str:
        ended = killpoint("explore", scenario, "--seed", 4, "--examples", 30, "--json", "--jobs", jobs)
        assert ended.code == code, ended.err
        return re.sub(r'"(wall|shrinking)_seconds": [\d.]+', "", ended.out)

    assert told(2) == told(1)


@pytest.mark.slow
def test_a_mutant_is_explored_and_named_in_the_file(killpoint: Killpoint) -> None:
    ended = killpoint("explore", "explore_scenarios.py:OneServer", "--mutant", "deaf", "--out", "found")
    assert ended.code == 1
    (path,) = Path("found").glob("*.json")
    assert path.name.startswith("OneServer-deaf-")
    assert codec.read(path).schedule.mutant == "deaf"


@pytest.mark.slow
def test_a_system_that_does_nothing_is_not_valid(killpoint: Killpoint) -> None:
    ended = killpoint("explore", "explore_scenarios.py:Silent", "--examples", 5)
    assert ended.code == 2
    assert re.search(r"unknown \[nothing-ok\]: The system never served a client: none of \d+ operations was ok", ended.out)
    assert "verdict unknown  vacuous: no operation was ever ok" in ended.out
    assert " held\n" not in ended.out
    assert "No ask was ok" in ended.out
    assert "compromise-key was never injected" in ended.out
    summary = killpoint("explore", "explore_scenarios.py:Silent", "--examples", 5, "--json").document["summary"]
    assert isinstance(summary, dict)
    assert any("No ask was ok" in warning for warning in summary["warnings"])


HALF_GONE = """
from killpoint import Scenario, operation

async def works(host):
    while True:
        (await host.receive()).reply(1)

async def returns(host):
    return

class HalfGone(Scenario):
    hosts = {"n1": works, "n2": returns}

    @operation()
    async def ask(self, client):
        return await client.request("n1", "ask", timeout=0.1)
"""


@pytest.mark.slow
def test_by_default_a_failure_follows_a_three_line_summary(killpoint: Killpoint) -> None:
    arguments = "explore", "explore_scenarios.py:OneServer", "--mutant", "deaf", "--examples", 50
    summary = killpoint(*arguments, "--out", "brief").out.partition(" fails: ")[0]
    size, activity, verdict = [line for line in summary.splitlines()[:-1] if line and not line.startswith(("warning [", "note ["))][-3:]
    assert re.search(r"OneServer  \d+ schedules?, ", size)
    assert re.fullmatch(r"\d+ faults? injected( \(\d+ changed nothing\))?, \d+ of \d+ operations? ok", activity)
    assert verdict.startswith("verdict invalid")
    assert re.search(r"valid +invalid +unknown", killpoint(*arguments, "--out", "full", "--verbose").out)


@pytest.mark.medium
def test_a_host_that_exited_makes_the_search_unknown(killpoint: Killpoint) -> None:
    Path("half_gone.py").write_text(HALF_GONE)
    ended = killpoint("explore", "half_gone.py:HalfGone", "--examples", 3)
    assert ended.code == 2
    assert "unknown [host-exited]: n2 was not running at the end of 3 of 3 runs: its program had returned." in ended.out
    assert "verdict unknown" in ended.out


@pytest.mark.slow
def test_progress_in_a_pipe_uses_plain_lines(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("killpoint.cli.explore.ProgressLog", partial(ProgressLog, seconds=1e-9))
    monkeypatch.setattr("killpoint.explore.support.throttle.LOG_INTERVAL", 0.0)
    ended = killpoint("explore", REGISTER, "--seed", 3, "--examples", 300)
    lines = ended.err.splitlines()
    assert re.fullmatch(r"exploring 1/300: [\d,]+ virtual s, [\d.]+ (schedules/s|s per schedule), \d+ faults? injected", lines[0])
    assert re.fullmatch(r"shrinking \d+/\d+ s: \d+ runs, \d+ actions left.*", lines[-1])
    assert killpoint("explore", REGISTER, "--seed", 3, "--json").err == ""


def test_a_line_of_progress_comes_once_in_a_while(capsys: pytest.CaptureFixture[str]) -> None:
    now = 0.0
    bind_stderr()
    pulse = ProgressLog(quiet=False, clock=lambda: now)
    for second in range(120):
        now = float(second)
        pulse.tell("exploring", second, 1_000, "fine")
    assert capsys.readouterr().err == "".join(f"exploring {second}/1,000: fine\n" for second in (15, 45, 75, 105))


def test_all_sources_of_progress_share_one_limit(capsys: pytest.CaptureFixture[str]) -> None:
    bind_stderr()
    tell_progress("schedule 0 for 5 s")
    tell_progress("checking for 5 s")
    ProgressLog(quiet=False, seconds=0.0).tell("shrinking", 1, 2, "")
    assert capsys.readouterr().err == "schedule 0 for 5 s\n"


@pytest.mark.medium
def test_a_pass_takes_four_lines_and_its_doubts(killpoint: Killpoint) -> None:
    out = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 10).out
    size, activity, singles, verdict = [line for line in out.splitlines() if not line.startswith(("warning [", "note ["))]
    assert "10 schedules" in size
    assert re.fullmatch(r"single faults: \d+ of \d+ tried; the untried runs would take .*", singles)
    assert re.search(r"longest outage [\d.]+ s, longest history \d+ calls", activity)
    assert verdict.startswith("verdict valid")


@pytest.mark.slow
def test_a_budget_holds_for_all_schedules(killpoint: Killpoint) -> None:
    killpoint("explore", REGISTER, "--budget", "unlimited")
    (path,) = Path(".killpoint").glob("*.json")
    assert codec.read(path).schedule.budget == "unlimited"


@pytest.mark.slow
def test_ctrl_c_keeps_the_results_and_prints_a_resume_command(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = ("explore", "explore_scenarios.py:OneServer", "--seed", 2, "--examples", 30, "--budget", "quorum-safe")
    with interrupted_after(8, monkeypatch):
        ended = killpoint(*arguments)
    assert ended.code == 130
    assert "stopping; Ctrl-C again aborts" in ended.err
    assert "7 schedules" in ended.out
    goes_on = "killpoint explore explore_scenarios.py:OneServer --seed 2 --examples 30 --budget quorum-safe --start 7"
    assert goes_on in ended.out
    rest = killpoint(*goes_on.split()[1:])
    assert rest.code == 0
    assert "23 schedules" in rest.out


@pytest.mark.slow
def test_ctrl_c_while_shrinking_saves_the_smallest_failure_so_far(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = killpoint("explore", REGISTER, "--seed", 3, "--json", "--out", "whole").document["failure"]
    assert isinstance(whole, dict)
    with interrupted_after(whole["found_at"] + 12, monkeypatch):
        ended = killpoint("explore", REGISTER, "--seed", 3, "--json")
    assert ended.code == 1
    partly = ended.document["failure"]
    assert isinstance(partly, dict)
    assert partly["shrinking_runs"] < whole["shrinking_runs"]
    assert partly["actions"] >= whole["actions"]
    assert partly["confirmed"] is False  # a fresh process would delay the exit
    assert killpoint("replay", partly["file"]).code == 1


@pytest.mark.medium
def test_a_second_ctrl_c_aborts() -> None:
    code = """if True:
        import signal
        from killpoint.cli.interrupt import Interruptible
        with Interruptible() as interrupt:
            signal.raise_signal(signal.SIGINT)
            print(interrupt.requested, flush=True)
            signal.raise_signal(signal.SIGINT)
            print("still here")"""
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stdout) == (130, "True\n")
    assert ended.stderr.endswith("aborted\n")


PRESSED = """
import ctypes, signal
from killpoint import Scenario, operation

presses = iter(range({times}))
press = getattr(ctypes.CDLL(None), "raise")  # a real signal: one that a host raises by Python's means is its own affair

async def busy(host):
    for _ in presses:
        press(int(signal.SIGINT))

class Busy(Scenario):
    hosts = {{"n1": busy}}
    roles = ()

    @operation()
    async def nothing(self, client):
        pass
"""


@pytest.mark.slow
@pytest.mark.parametrize(("times", "told"), [(1, "stopping; Ctrl-C again aborts\n"), (2, "aborted\n")])
def test_ctrl_c_while_a_hosts_code_runs_is_heard(times: int, told: str) -> None:
    Path("pressed.py").write_text(PRESSED.format(times=times))
    code = """if True:
        import signal, sys
        signal.signal(signal.SIGINT, signal.default_int_handler)
        from killpoint.cli import main
        sys.exit(main(["explore", "pressed.py:Busy", "--examples", "100000"]))"""
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert ended.returncode == 130
    assert ended.stderr.endswith(told)
    assert ("Interrupted after " in ended.stdout) is (times == 1)


ENDLESS = """
import signal
from explore_scenarios import OneServer

class Endless:
    name = "Endless"

    def start(self):
        return self

    def feed(self, event):
        return None

    def finish(self):
        if {pressed}:
            signal.raise_signal(signal.SIGINT)
        while True:
            pass

class Judged(OneServer):
    properties = [Endless()]
"""


@pytest.mark.slow
def test_ctrl_c_stops_an_endless_check(killpoint: Killpoint) -> None:
    Path("endless.py").write_text(ENDLESS.format(pressed=True))
    ended = killpoint("explore", "endless.py:Judged")
    assert ended.code == 130
    assert "Endless: not decided when it was stopped, after " in ended.out
    assert "Interrupted after 1 schedule." in ended.out
    assert ended.out.endswith("--start 0\n"), "the undecided schedule is not skipped"


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_an_endless_check_is_unknown_and_the_campaign_continues(killpoint: Killpoint, monkeypatch, jobs: int) -> None:
    monkeypatch.setenv("KILLPOINT_JUDGING", "0.01")
    Path("endless.py").write_text(ENDLESS.format(pressed=False))
    ended = killpoint("explore", "endless.py:Judged", "--examples", 3, "--jobs", jobs, "--json")
    assert ended.code == 2
    assert ended.document["summary"]["properties"]["Endless"] == {"unknown": 3}


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_one_hard_history_does_not_use_up_the_default_minute(killpoint: Killpoint, monkeypatch, jobs: int) -> None:
    monkeypatch.setattr("killpoint.cli.heartbeat.BRIEF", 0.01)
    Path("endless.py").write_text(ENDLESS.format(pressed=False))
    monkeypatch.setattr("killpoint.cli.explore.ENDLESS", 3)
    ended = killpoint("explore", "endless.py:Judged", "--jobs", jobs, "--json")
    assert ended.code == 2
    assert ended.document["summary"]["properties"]["Endless"] == {"unknown": 3}


def test_a_malformed_check_time_limit_is_refused(killpoint: Killpoint, monkeypatch) -> None:
    monkeypatch.setenv("KILLPOINT_JUDGING", "soon")
    ended = killpoint("explore", "explore_scenarios.py:OneServer")
    assert (ended.code, ended.out) == (3, "")
    assert "the environment variable KILLPOINT_JUDGING is 'soon'" in ended.err


def test_signals_are_handled_as_before_afterwards() -> None:
    before = signal.getsignal(signal.SIGINT)
    with Interruptible():
        assert signal.getsignal(signal.SIGINT) is not before
    assert signal.getsignal(signal.SIGINT) is before


@pytest.mark.slow
def test_the_module_can_be_run(folder: Path) -> None:
    command = [sys.executable, "-m", "killpoint", "explore", "explore_scenarios.py:OneServer", "--examples", "3", "--json"]
    ended = subprocess.run(command, capture_output=True, text=True, cwd=folder, check=True)
    assert json.loads(ended.stdout)["summary"]["schedules"] == 3
    assert without_heartbeats(ended.stderr) == []


@pytest.mark.medium
def test_an_inapplicable_fault_gets_a_warning_before_the_run(killpoint: Killpoint) -> None:
    ended = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 1, "--faults", "disk-swap,kill")
    assert "disk-swap cannot be injected, as " in ended.err
    assert "use disk-loss to give the host an empty disk" in ended.err
    assert "kill cannot" not in ended.err


HOPEFUL = """
from explore_scenarios import OneServer

from killpoint import operation
from killpoint.properties import Progress


class Hopeful(OneServer):
    liveness = (Progress(),)


class Asked(Hopeful):
    @operation(final=True)
    async def last(self, client):
        return await client.request("n1", ("read",), timeout=1)
"""


@pytest.mark.slow
def test_progress_without_a_final_operation_gets_a_warning_before_the_run(killpoint: Killpoint, folder: Path) -> None:
    (folder / "hopeful.py").write_text(HOPEFUL, "utf-8")
    assert "Progress cannot fail: " in killpoint("explore", "hopeful.py:Hopeful", "--examples", 1).err
    assert "Progress cannot fail: " not in killpoint("explore", "hopeful.py:Asked", "--examples", 1).err


@pytest.mark.medium
def test_the_summary_names_background_faults_and_the_options_that_turn_them_off(killpoint: Killpoint) -> None:
    arguments = "explore", "explore_scenarios.py:OneServer", "--seed", 0, "--examples", 24, "--verbose"
    out = " ".join(killpoint(*arguments).out.split())
    assert re.search(r"Faults added to the scenario's mix: (delay, )?(duplicate|reorder).* `extra_faults = False`", out)
    for option in (("--faults", "pause"), ("--nemesis", "poisson")):
        ended = killpoint(*arguments, *option)
        assert ended.code == 0
        assert not re.search("Background|duplicate|reorder", ended.out)


@pytest.mark.medium
def test_a_campaign_lists_its_untried_single_faults_only_on_request(killpoint: Killpoint) -> None:
    command = ("explore", "explore_scenarios.py:OneServer", "--examples", 3, "--jobs", 1, "--results", "runs.db")
    short = killpoint(*command).out
    assert "single faults: " in short
    assert "not tried: " not in short
    assert "not tried: " in killpoint(*command, "--verbose").out
