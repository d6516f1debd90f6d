"""Every command turns an unknown verdict, a warning under `--strict` and an error of its own into the documented exit code."""

import sys
from pathlib import Path

import pytest
from cli_runs import interrupted_after

from killpoint import Call, Schedule
from killpoint.report.safeguards import Entry, Kind, Outcome, Report
from killpoint.sim import codec
from killpoint.sim.base.doubts import Doubt, Severity

SOURCE = """
from killpoint import Drill, Scenario, faults, operation
from killpoint.properties import Incident, Status, Verdict

class Fixed:
    name = "Fixed"

    def __init__(self, status):
        self.status = status

    def start(self):
        return self

    def feed(self, event):
        return None

    def finish(self):
        return Verdict(self.name, Status(self.status), "as declared")

class UnknownAfterKill(Fixed):
    def start(self):
        return UnknownAfterKill("valid")

    def feed(self, event):
        if isinstance(event, Incident) and event.kind == "kill":
            self.status = "unknown"

async def answer(host):
    while True:
        (await host.receive()).reply("done")

class Warns(Scenario):
    hosts = {"db": answer}
    properties = [Fixed("valid")]
    tolerates = 1

    @operation()
    async def ask(self, client):
        return await client.request("db", "ask", timeout=0.2)

class Undecided(Warns):
    properties = [Fixed("unknown")]

class Unchecked(Warns):
    properties = []

class Fails(Warns):
    properties = [Fixed("invalid")]

class Fragile(Warns):
    properties = [UnknownAfterKill("valid")]
    drills = [Drill("pause", faults.Pause(target="db", duration=0.1)), Drill("kill", faults.Kill(target="db", duration=0.1))]
"""


@pytest.fixture(autouse=True)
def source(folder):
    Path("fixed_verdicts.py").write_text(SOURCE)
    yield
    sys.modules.pop("fixed_verdicts", None)


@pytest.mark.medium
@pytest.mark.parametrize(("name", "code"), [("Warns", 0), ("Fails", 1), ("Undecided", 2)])
def test_a_replay_exits_with_the_code_of_its_verdict(killpoint, name, code):
    codec.write(Path("saved.json"), Schedule(f"fixed_verdicts.py:{name}", 0, (Call(0.1, "c1", "ask"),)))
    assert killpoint("replay", "saved.json", "--json").code == code


@pytest.mark.slow
@pytest.mark.smoke
def test_stored_results_give_the_code_of_their_search_and_a_warning_counts_only_if_it_is_strict(killpoint):
    explore = "explore", "--examples=1", "--jobs=1", "--results"
    assert killpoint(*explore, "warns.db", "fixed_verdicts.py:Warns").code == 0
    assert killpoint(*explore, "warns.db", "fixed_verdicts.py:Warns", "--strict").code == 2
    assert killpoint(*explore, "undecided.db", "fixed_verdicts.py:Undecided").code == 2
    assert (killpoint("campaign", "warns.db").code, killpoint("campaign", "undecided.db").code) == (0, 2)


@pytest.mark.slow
@pytest.mark.smoke
def test_a_warning_makes_a_strict_sweep_unknown(killpoint):
    ended = killpoint("crashes", "fixed_verdicts.py:Unchecked", "--operations=1", "--jobs=1", "--strict", "--json")
    assert ended.code == 2
    assert {doubt["severity"] for doubt in ended.document["doubts"]} <= {"warning", "note"}


@pytest.mark.medium
def test_one_unknown_drill_among_passed_ones_sets_the_code(killpoint):
    assert killpoint("drill", "fixed_verdicts.py:Fragile", "pause").code == 0
    assert killpoint("drill", "fixed_verdicts.py:Fragile", "pause", "kill").code == 2


@pytest.mark.medium
def test_ctrl_c_after_a_failure_does_not_hide_it(killpoint, monkeypatch):
    with interrupted_after(6, monkeypatch):
        assert killpoint("explore", "fixed_verdicts.py:Warns", "--examples=99", "--jobs=1").code == 130
    with interrupted_after(6, monkeypatch):
        assert killpoint("explore", "fixed_verdicts.py:Fails", "--examples=99", "--jobs=1").code == 1


def test_an_error_of_killpoint_is_neither_a_verdict_nor_bad_input(killpoint, monkeypatch):
    monkeypatch.setattr("killpoint.cli.states.run", lambda _options: 1 / 0)
    ended = killpoint("states", "any")
    assert (ended.code, "not a verdict" in ended.err) == (4, True)


@pytest.mark.parametrize(("outcome", "severity", "code"), [("noticed", "advice", 0), ("noticed", "warning", 2), ("unnoticed", "advice", 2)])
def test_strict_safeguards_allow_neither_a_gap_nor_a_warning(killpoint, monkeypatch, outcome, severity, code):
    Path("log.py").write_text("import os\ndef flush(fd):\n    os.fsync(fd)\n")
    entries = [Entry("log.py", 3, "flush", Kind("sync"), "os.fsync(fd)", Outcome(each), 1, "", "") for each in ("noticed", outcome)]
    report = Report("Warns", 1, entries, doubts=[Doubt("few-ok", Severity(severity), "Few calls succeeded.", "")])
    monkeypatch.setattr("killpoint.cli.safeguards._run_study", lambda *_: report)
    arguments = "safeguards", "fixed_verdicts.py:Warns", "--files", "log.py", "--json"
    assert (killpoint(*arguments).code, killpoint(*arguments, "--strict").code) == (0, code)
