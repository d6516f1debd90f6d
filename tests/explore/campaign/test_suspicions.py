"""A search that ends while it confirms a violation never passes in silence, and a cleared suspicion leaves nothing."""

import json
import multiprocessing
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
import suspected_systems as systems
from hypothesis import Phase, settings
from hypothesis.stateful import invariant
from msgspec.structs import replace

from killpoint import Scenario, Schedule, machine
from killpoint.cli import explore as command
from killpoint.cli import main
from killpoint.cli.arguments import INTERRUPTED
from killpoint.explore.campaign import finish, suspicions
from killpoint.explore.campaign.abandon import RunAbandoned
from killpoint.explore.campaign.suspicions import Suspicions
from killpoint.explore.support import limits
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.explore.support.time_limits import TimeLimit
from killpoint.sim.base.doubts import Doubt, Severity
from killpoint.sim.recovery import Suspicion, availability, hangs, paces
from killpoint.sim.session import run
from killpoint.sim.session.recovery_phase import RecoveryPhase
from killpoint.sim.workload.storms import StormError
from killpoint.testing.machines.search import config
from killpoint.testing.machines.search.failed_run import FailedRun

pytestmark = pytest.mark.medium

PHASES = {
    "probes": ("Dead", "NoHang", paces, "at_times", lambda *_arguments: True),
    "control-run": ("Dead", "NoHang", hangs, "_run_control", lambda *_arguments: True),
    "replay": ("HalfDead", "NoHang", hangs, "_call_rounds", lambda case, caller, *_others: caller is not case.caller),
    "catch-up": ("Behind", "Converges", RecoveryPhase, "recover", lambda phase: phase._header.catch_up),
    "lasting-fault": ("Unavailable", "Available", availability._Check, "_ask_all_hosts", lambda _check: True),
}
"""For each phase of a confirmation: a system, its suspected property, a function, and the test for the call of it that is in the phase."""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")


def interrupt_in(monkeypatch, phase):
    """Press Ctrl-C in a phase, and demand that the file exists by then.  Return the system's name and the property."""
    name, check, owner, function, is_due = PHASES[phase]
    original = getattr(owner, function)

    def interrupt(*arguments, **keywords):
        if not is_due(*arguments):
            return original(*arguments, **keywords)
        assert list_files()
        signal.raise_signal(signal.SIGINT)
        raise RunAbandoned  # the command would do that a moment later

    monkeypatch.setattr(owner, function, interrupt)
    return name, check


def list_files():
    return sorted(Path(".killpoint").glob("suspected/*.json"))


def explore(capsys, name, *options):
    code = main(["explore", f"{systems.__file__}:{name}", "--jobs=1", "--json", *options])
    output = capsys.readouterr()
    result = json.loads(output.out)
    return code, result, [doubt for doubt in result["doubts"] if doubt["code"] == "suspected"], output.err


def run_test(kind, **options):
    kind.TestCase.settings = settings(database=None, deadline=None, phases=[Phase.generate])
    options = ExploreOptions(seed=0, **options)
    with use(options):
        kind.TestCase().runTest()
    return options.notes


def read_doubt(notes):
    [doubt] = [doubt for doubt in json.loads(notes["doubts"]) if doubt["code"] == "suspected"]
    return doubt


def make_machine(name, *, has_rules):
    plain = machine(getattr(systems, name))
    return type("WithInvariant", (plain,), {"holds": invariant()(lambda _self: None)}) if has_rules else plain


@pytest.mark.parametrize("phase", PHASES)
def test_an_interrupted_command_names_the_property_and_a_file_that_decides_it(monkeypatch, capsys, phase):
    with monkeypatch.context() as patch:
        name, check = interrupt_in(patch, phase)
        code, result, [doubt], _ = explore(capsys, name, "--examples=3")
    [file] = list_files()
    assert (code, result["verdict"], doubt["severity"]) == (INTERRUPTED, "unknown", "unknown")
    assert doubt["subject"].startswith(check)
    assert doubt["replay"] == f"killpoint replay {file}"
    assert "unfinished" not in result
    assert main(["replay", str(file), "--json"]) == 1
    assert json.loads(capsys.readouterr().out)["failure"]["property"].startswith(check)


@pytest.mark.parametrize(("phase", "has_rules"), [*((phase, False) for phase in PHASES), ("probes", True), ("control-run", True)])
def test_an_interrupted_machine_names_the_property_and_the_file(monkeypatch, phase, has_rules):
    name, check = interrupt_in(monkeypatch, phase)
    notes = {}
    with pytest.raises(KeyboardInterrupt):
        run_test(make_machine(name, has_rules=has_rules), examples=3, notes=notes)
    [file], doubt = list_files(), read_doubt(notes)
    assert doubt["severity"] == "unknown"
    assert doubt["message"].startswith(f"The search was interrupted before it had decided whether {check}")
    assert doubt["replay"].endswith(str(file))


def test_a_cleared_suspicion_leaves_no_file_and_no_doubt(monkeypatch, capsys):
    noted, note = [], Suspicions.note
    monkeypatch.setattr(Suspicions, "note", lambda self, suspicion: noted.append(suspicion) or note(self, suspicion))
    monkeypatch.setattr(suspicions, "FIRST_TURN", 0.0)  # so each schedule is deferred first
    code, result, doubts, _ = explore(capsys, "Excused", "--examples=2")
    assert any(noted)
    assert (code, result["summary"]["schedules"], doubts) == (0, 2, [])
    assert not Path(".killpoint/suspected").exists()


@pytest.mark.smoke
def test_a_long_confirmation_is_announced_once(monkeypatch, capsys):
    monkeypatch.setattr(suspicions, "QUIET", 0.0)
    code, _, doubts, told = explore(capsys, "Dead", "--examples=1")
    assert told.count("Confirming suspected failures of NoHang, which takes longer.") == 1
    assert ".killpoint/suspected" in told
    assert (code, doubts, list_files()) == (1, [], [])


@pytest.mark.smoke
def test_a_search_with_a_count_defers_a_few_suspects_and_then_confirms_one(monkeypatch, capsys):
    monkeypatch.setattr(suspicions, "FIRST_TURN", 0.0)
    code, result, _, _ = explore(capsys, "Dead", "--examples=50")
    assert (code, result["failure"]["found_at"], list_files()) == (1, 3, [])


@pytest.mark.parametrize("has_rules", [False, True])
def test_a_timed_machine_confirms_its_first_suspect_at_once(monkeypatch, has_rules):
    monkeypatch.setattr(suspicions, "FIRST_TURN", 0.0)
    monkeypatch.setattr(config, "_count", lambda *_arguments, **_keywords: None)
    turns, watch = [], Suspicions.watch
    monkeypatch.setattr(Suspicions, "watch", lambda self, number, **options: turns.append(number) or watch(self, number, **options))
    with pytest.raises(AssertionError, match="NoHang"):
        run_test(make_machine("Dead", has_rules=has_rules), jobs=1)
    assert turns == [0] * (1 + has_rules)  # a machine with rules then holds its failure


def test_a_timed_command_continues_the_proof_of_its_first_suspect(monkeypatch, capsys):
    monkeypatch.setattr(suspicions, "FIRST_TURN", 0.0)
    turns, watch = [], Suspicions.watch
    monkeypatch.setattr(Suspicions, "watch", lambda self, number, **options: turns.append(number) or watch(self, number, **options))
    code, result, _, _ = explore(capsys, "Dead")
    assert (code, result["failure"]["found_at"], turns) == (1, 0, [0])


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_forked_workers_announce_their_suspects_once_in_all(monkeypatch, tmp_path):
    monkeypatch.setattr(suspicions, "QUIET", 0.0)
    log = tmp_path / "told"

    def tell(line):
        with log.open("a") as file:
            print(line, file=file)

    keeper = Suspicions(Scenario, "it", tmp_path, "seed 1", tell, limit=TimeLimit(60.0))

    def confirm(number):
        with keeper.watch(number):
            keeper.note(Suspicion("NoHang", "no answer", Schedule("it", 1)))
            keeper.is_overdue()

    worker = multiprocessing.get_context("fork").Process(target=confirm, args=(0,))
    worker.start()
    worker.join()
    confirm(1)
    assert (worker.exitcode, log.read_text().count("Confirming")) == (0, 1)


def test_a_paused_limit_gives_back_its_time(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, process_time=lambda: 0.0)
    monkeypatch.setattr("killpoint.explore.support.time_limits.time", clock)
    limit = TimeLimit(10.0)
    clock.now += 4.0
    with limit.pause():
        clock.now += 30.0
    assert (limit.left, limit.is_reached()) == (6.0, False)


@pytest.fixture
def _two_timed_schedules(monkeypatch):
    monkeypatch.setattr(suspicions, "FIRST_TURN", 0.0)
    monkeypatch.setattr(command, "ENDLESS", 2)
    monkeypatch.setitem(config.PROFILES, "default", 2)
    monkeypatch.setattr(config, "DEFAULT_MOST", 2)
    monkeypatch.setattr(config, "_count", lambda *_arguments, **_keywords: None)


@pytest.mark.usefixtures("_two_timed_schedules")
def test_a_confirmation_that_uses_up_its_last_turn_makes_the_command_unknown(monkeypatch, capsys):
    monkeypatch.setattr(suspicions, "LAST_TURN", 0.0)
    code, result, [doubt], _ = explore(capsys, "Dead")
    assert (code, result["deferred"], doubt["severity"], len(list_files())) == (2, [0, 1], "unknown", 2)
    assert "were not enough to decide whether NoHang fails in schedule 0" in doubt["message"]
    assert "`recovery_time`" in doubt["remedy"]


@pytest.mark.usefixtures("_two_timed_schedules")
@pytest.mark.parametrize("has_rules", [False, True])
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_confirmation_that_uses_up_its_last_turn_fails_a_machine(monkeypatch, has_rules, jobs):
    monkeypatch.setattr(suspicions, "LAST_TURN", 0.0)
    with pytest.raises(AssertionError, match=r"unknown \[suspected\].*NoHang.*\n +Replay: killpoint replay .killpoint/suspected/"):
        run_test(make_machine("Dead", has_rules=has_rules), jobs=jobs)


@pytest.mark.usefixtures("_two_timed_schedules")
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_suspect_that_gets_no_last_turn_is_a_warning(monkeypatch, jobs):
    monkeypatch.setattr(Suspicions, "sort_last_turns", lambda *_arguments: [])
    monkeypatch.setattr(Suspicions, "extended", -1)
    with pytest.raises(AssertionError, match=r"warning \[suspected\]: The time limit .* 1 other schedule too"):
        run_test(machine(systems.Dead), jobs=jobs, strict=True)


def test_a_confirmation_whose_check_is_cut_short_stays_open(monkeypatch, capsys):
    def cut_short(*arguments):
        limits._entered[-1].has_cut_check = True  # as the end of the minute does to a slow check
        return replace(confirm(*arguments), verdicts=())

    confirm = finish.repeat_with_catch_up
    monkeypatch.setattr(finish, "repeat_with_catch_up", cut_short)
    _, _, [doubt], _ = explore(capsys, "Behind", "--examples=1")
    assert doubt["subject"].startswith("Converges")
    assert list_files()


def test_a_storm_ends_its_suspicion(monkeypatch, capsys):
    def storm(*_arguments):
        raise StormError(Doubt("reconnect-storm", Severity.UNKNOWN, "a storm", ""))

    noted, note = [], Suspicions.note
    monkeypatch.setattr(Suspicions, "note", lambda self, suspicion: noted.append(suspicion) or note(self, suspicion))
    monkeypatch.setattr(hangs, "_run_control", storm)
    explore(capsys, "Dead", "--examples=1")
    assert noted[0] is not None
    assert noted[-1] is None


def test_a_machine_with_rules_keeps_its_failure_while_it_repeats_the_run(monkeypatch):
    def interrupt(_found):
        raise KeyboardInterrupt

    notes = {}
    monkeypatch.setattr(FailedRun, "reproduce", interrupt)
    with pytest.raises(KeyboardInterrupt):
        run_test(make_machine("Dead", has_rules=True), examples=3, notes=notes)
    assert "whether NoHang fails" in read_doubt(notes)["message"]
    assert list_files()


def test_the_file_of_a_killed_worker_counts_even_if_an_earlier_search_left_one():
    def begin_search():
        return Suspicions(systems.Dead, "suspected_systems:Dead", Path(".killpoint"), "seed 0", print, limit=TimeLimit(60))

    def leave_file():
        record = run(Schedule("Dead", 0, tuple(systems.call_and_kill(None))), systems.Dead)
        with suppress(KeyboardInterrupt), begin_search().hold(7, record.failure, record.schedule, ()):
            raise KeyboardInterrupt

    leave_file()
    os.utime(list_files()[0], (1, 1))
    idle, busy = begin_search(), begin_search()
    idle.adopt_files()
    leave_file()
    busy.adopt_files()
    assert (idle.close(), [doubt.subject for doubt in busy.close()]) == ([], ["NoHang"])


def test_a_schedule_with_a_secret_is_named_but_not_saved(monkeypatch):
    monkeypatch.setenv("API_KEY", "sk-made-up-0123456789abcdef")

    def pass_secret(ctx):
        ctx.header = ctx.header.replace(settings={"key": os.environ["API_KEY"]})
        yield from systems.call_and_kill(ctx)

    def interrupt(*_arguments):
        raise KeyboardInterrupt

    notes = {}
    monkeypatch.setattr(hangs, "_run_control", interrupt)
    with pytest.raises(KeyboardInterrupt):
        run_test(machine(type("Keyed", (systems.Dead,), {"settings": {"key": ("",)}}), nemesis=pass_secret), notes=notes)
    assert "The schedule is not saved: its schedule holds the value of $API_KEY" in read_doubt(notes)["remedy"]
    assert not list_files()


MARKED = """
import asyncio

import pytest

from killpoint.testing.marked import MarkedSearch


def interrupt(search):
    if search._tally.has_failed:
        raise KeyboardInterrupt


MarkedSearch._require_independent_runs = interrupt


@pytest.mark.killpoint
async def test_order():
    order = []

    async def add(name):
        order.append(await asyncio.to_thread(str, name))

    await asyncio.gather(add("a"), add("b"))
    assert order == ["a", "b"]
"""


@pytest.mark.slow
def test_a_marked_test_keeps_its_failure_during_the_control_runs():
    Path("test_it.py").write_text(MARKED)
    result = subprocess.run([sys.executable, "-m", "pytest", "--killpoint-seed=1"], capture_output=True, text=True, check=False)
    [file] = list_files()
    assert "unknown [suspected]" in result.stdout
    assert f"--killpoint-replay={file}" in result.stdout


MACHINE = """
from killpoint import machine
from killpoint.explore.campaign.suspicions import Suspicions
from suspected_systems import Costly

Suspicions.extended = -1  # or the first suspect would be decided before a second one exists
TestCostly = machine(Costly).TestCase
"""
EXPLORE = ("killpoint", "explore", f"{systems.__file__}:Costly", "--jobs=2")
COMMANDS = {"workers": EXPLORE, "campaign": (*EXPLORE, "--results=results.db"), "pytest": ("pytest", "--killpoint-jobs=2")}


@pytest.mark.slow
@pytest.mark.smoke("workers")
@pytest.mark.parametrize("entry", COMMANDS)
def test_ctrl_c_keeps_the_suspects_of_several_jobs(entry):
    Path("test_it.py").write_text(MACHINE)
    environment = os.environ | {"PYTHONPATH": str(Path(systems.__file__).parent)}
    arguments = [sys.executable, "-m", *COMMANDS[entry]]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment) as search:
        next(line for line in search.stdout if "Confirming suspected failures" in line)
        while len(list_files()) < 2 and search.poll() is None:
            time.sleep(0.05)
        search.send_signal(signal.SIGINT)
        output = " ".join(search.stdout.read().split())
    assert "unknown [suspected]: " in output
    assert "The search was interrupted before it had decided whether NoHang" in output
    assert "verdict valid" not in output
    assert len(list_files()) >= 2
