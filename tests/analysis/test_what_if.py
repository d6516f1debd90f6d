"""`Run.what_if`, `Run.sweep` and their plot, and the static pictures of diagrams."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import re
from base64 import b64decode
from xml.etree import ElementTree as ET

import pytest

pytest.importorskip("matplotlib")

import numpy as np
import trio
from matplotlib.figure import Figure
from msgspec.structs import replace

import killpoint
from killpoint import Call, Inject, Run, Scenario, Schedule, faults, operation, plots
from killpoint.properties import Linearizable, Register, Status
from killpoint.report.diagrams.history_still import MOST_OPERATIONS
from killpoint.report.diagrams.spacetime_still import MOST_EVENTS
from killpoint.run.variants import compare
from killpoint.sim.schedule import Boundary
from killpoint.sim.session import run as execute


async def store(host):
    """Keep a value in memory, so that a kill loses it, and forget it after `lifetime` seconds."""
    value, expires = None, 0.0
    while True:
        message = await host.receive()
        if message.body != "read":
            value, expires = message.body[0], trio.current_time() + host.settings["lifetime"]
        message.reply(value if trio.current_time() < expires else None)


class Forgetful(Scenario):
    hosts = {"n1": store}
    tolerates = 1
    faults = faults.kills() | faults.pauses()
    settings = {"lifetime": [100.0]}
    properties = [Linearizable(Register())]

    @operation(value=killpoint.unique)
    async def write(self, client, value):
        await client.request("n1", (value,), timeout=0.1)

    @operation()
    async def read(self, client):
        return await client.request("n1", "read", timeout=0.1)


WRITE, READ = Call(1.0, "c1", "write", {"value": 1}), Call(3.0, "c2", "read")
PAUSE, KILL = Inject(0.1, faults.Pause(target="n1", duration=0.1)), Inject(2.0, faults.Kill(target="n1", duration=0.1))


def play(*actions):
    return Run(execute(Schedule("forgetful", 1, actions), Forgetful, trace=True), Forgetful)


@pytest.fixture(scope="module")
def run():
    return play(PAUSE, WRITE, KILL, READ)


@pytest.mark.medium
def test_a_failure_needs_one_fault_and_not_the_other(run):
    assert run.what_if(without="kill").comparison == "passes now"
    assert run.what_if(without=0).comparison == "same failure"
    assert not run.what_if(without=[0, "kill"]).faults
    assert "only in A" in str(run.diff(run.what_if(without=2)))
    assert run.comparison == "fails"


def test_a_change_to_the_same_value_repeats_the_run(run):
    assert run.what_if("kill", at=2, duration="100 ms").digest == run.digest


def test_a_moved_fault_passes_other_actions_and_can_be_saved(run, tmp_path):
    run.save(tmp_path / "original.json")
    moved = killpoint.load(tmp_path / "original.json", Forgetful).what_if("kill", at="500 ms")
    assert [action.at for action in moved.schedule.actions] == [0.1, 0.5, 1.0, 3.0]
    assert (moved.comparison, moved.stale) == ("passes now", None)
    moved.save(tmp_path / "moved.json")
    assert killpoint.load(tmp_path / "moved.json", Forgetful).digest == moved.digest


@pytest.mark.parametrize("boundary", [None, Boundary("n1", "deliver")])
def test_the_recovery_phase_waits_for_a_longer_fault(boundary):
    (fault,) = play(Inject(0.1, PAUSE.fault, boundary), WRITE).what_if(duration=20).faults
    assert fault["end"] - fault["start"] == pytest.approx(20)


def test_removing_the_last_action_does_not_shorten_another_fault():
    original = play(Inject(0.1, faults.Pause(target="n1")), Inject(5.0, PAUSE.fault))
    assert original.what_if(without=1).faults[0]["end"] == original.faults[0]["end"] == 6.0


def test_other_settings_can_make_a_passing_run_fail():
    passing = play(WRITE, READ)
    assert passing.what_if(settings={"lifetime": 1}).comparison == "fails"
    table = passing.sweep(settings={"lifetime": np.array([1, 3])})
    assert [(row["settings.lifetime"], row["comparison"]) for row in table] == [(1, "fails"), (3, "passes")]


def test_a_variant_without_a_verdict_does_not_pass(run):
    passed = run.what_if(without="kill").record
    undecided = tuple(replace(verdict, status=Status.UNKNOWN) for verdict in passed.verdicts)
    assert compare(run.record, replace(passed, verdicts=undecided)) == "unknown"


def test_a_fault_that_misses_is_not_taken_for_harmless():
    original = play(WRITE, Inject(1.5, KILL.fault, Boundary("n1", "deliver")), Call(2.0, "c3", "read"), READ)
    assert "did not take effect" in str(original.what_if(at=3.5))
    table = original.sweep(at=[1.5, 3.5])
    assert [row["effect"] for row in table] == ["struck", "never-reached"]
    labels = plots.sweep(table, ax=Figure().subplots()).get_legend_handles_labels()[1]
    assert labels == ["same failure", "passes, but the fault missed"]


def test_a_sweep_shows_where_the_failure_remains(run):
    table = run.sweep("kill", at=np.array([0.5, 1.5, 3.5]), duration=["100 ms", 2])
    assert [(row["at"], row["duration"]) for row in table if row["comparison"] == "same failure"] == [(1.5, 0.1)]
    failing, passing = plots.sweep(table, ax=Figure().subplots()).collections
    assert failing.get_offsets().tolist() == [[1.5, 0.1]]
    assert len(passing.get_offsets()) == 5
    plots.sweep(run.sweep("kill", target=["n1", "all"]), ax=Figure().subplots()).figure.draw_without_rendering()


@pytest.mark.parametrize(
    ("ask", "error", "message"),
    [
        (lambda run: run.what_if(), TypeError, "say what to change"),
        (lambda run: run.what_if("kill"), TypeError, "without='kill'"),
        (lambda run: run.what_if(at=1), ValueError, "choose one by its action: 0 (pause), 2 (kill)"),
        (lambda run: run.what_if(1, at=1), ValueError, "no fault 1; its faults are"),
        (lambda run: run.what_if(without=True), TypeError, "name a fault by"),
        (lambda run: run.what_if(without=None, at=1), TypeError, "name a fault by"),
        (lambda run: run.what_if(2, at=1, without=2), ValueError, "both changed and removed"),
        (lambda run: run.what_if(2, at=-1), ValueError, "at: -1 is not a time"),
        (lambda run: run.what_if(2, duration=1e12), ValueError, "below 1e9"),
        (lambda run: run.what_if(2, length=1), TypeError, "no parameter 'length'; it has at, "),
        (lambda run: run.what_if(2, target=1), ValueError, "target=1 does not suit"),
        (lambda run: run.what_if(2, target="n9"), ValueError, "n9"),
        (lambda run: run.what_if(settings={"life": 1}), ValueError, "no setting 'life'"),
        (lambda run: run.what_if(settings={"lifetime": object()}), ValueError, "the setting lifetime"),
        (lambda run: run.what_if(settings=3), TypeError, "must be a mapping"),
        (lambda run: run.sweep(), TypeError, "say what to vary"),
        (lambda run: run.sweep(2, at="1 s"), TypeError, "needs a list of values for at"),
        (lambda run: run.sweep(2, at=[]), ValueError, "is empty"),
        (lambda run: plots.sweep(run.faults), TypeError, "needs the table"),
        (lambda run: plots.sweep(run.sweep(2, at=[1], duration=[1], target=["n1"])), ValueError, "vary at most two"),
    ],
)
def test_a_bad_argument_is_explained(run, ask, error, message):
    with pytest.raises(error, match=re.escape(message)):
        ask(run)


def read_still(view):
    source = re.search(r'src="data:image/svg\+xml;base64,([^"]*)"', view._repr_html_())
    return [element.text for element in ET.fromstring(b64decode(source[1])) if element.tag.endswith("text")]


@pytest.mark.medium
def test_a_static_picture_of_a_long_run_keeps_the_fault_and_the_evidence_as_text():
    write = Call(1.0, "c1", "write", {"value": "<b>&\0"})
    long = play(PAUSE, write, *[Call(1.1 + step / 100, "c2", "read") for step in range(50)], KILL, READ)
    timeline, picture = read_still(long.timeline()), read_still(long.picture())
    assert {"pause n1", "kill n1"} <= set(timeline)
    for texts in timeline, picture:
        assert "read() \u2192 None" in texts
        assert any(text.startswith("write('<b>") for text in texts)
    assert f"A static picture of {MOST_EVENTS} of" in long.timeline()._repr_html_()
    assert f"A static picture of {MOST_OPERATIONS} of 52" in long.picture()._repr_html_()
    assert "kill n1" not in read_still(long.timeline(until=1.5))


def test_a_run_without_actions_has_static_pictures():
    assert read_still(play().timeline())[0] == read_still(play().picture())[0] == "forgetful, seed 1"
