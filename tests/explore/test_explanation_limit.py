"""Explaining shares the time limit of shrinking.  A report that is cut short keeps its story, and names what it lacks."""

from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from explore_scenarios import Forgetful
from msgspec.structs import replace

from killpoint.explore.campaign.abandon import RunAbandoned
from killpoint.explore.determinism.confirm import INTERRUPTED
from killpoint.explore.explain import failure
from killpoint.explore.explain.story import build
from killpoint.explore.findings import finding as finding_module
from killpoint.explore.findings.finding import explain_in_time, shrink_and_save
from killpoint.explore.shrink import Shrinker
from killpoint.explore.support import time_limits
from killpoint.sim.faults import PowerLoss
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

LOST = Schedule("it", 1, (Call(0.1, "c1", "write", {"value": 1}), Inject(0.3, PowerLoss("n1", duration=0.1)), Call(1.0, "c1", "read")))


def take_seconds(monkeypatch: pytest.MonkeyPatch, **seconds: float) -> None:
    """Stop the clock of the explanations, except that each named one takes its seconds."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, process_time=lambda: clock.now)
    monkeypatch.setattr(time_limits, "time", clock)
    monkeypatch.setattr(failure, "check_on_ext4", lambda *_: failure.Ext4Check("yes"))

    def slow(real, taken, *given):
        clock.now += taken
        return real(*given)

    for name, taken in seconds.items():
        monkeypatch.setattr(failure, name, partial(slow, getattr(failure, name), taken))


@pytest.mark.medium
@pytest.mark.parametrize(("spent", "is_complete"), [(0.0, True), (45.0, False)])
def test_explaining_gets_the_time_that_shrinking_has_left(monkeypatch, spent, is_complete):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "60")
    take_seconds(monkeypatch, explain_shared_state=20.0)
    report = explain_in_time(run(LOST, Forgetful), Forgetful, spent=spent)
    text = " ".join(" ".join(report.lines("Schedule")).split())
    assert report.story.rows
    assert (report.ext4 is not None) == is_complete
    for words in ("Explaining reached the time limit", "`killpoint replay`", "adds what is left out."):
        assert (words in text) != is_complete


@pytest.mark.medium
@pytest.mark.parametrize(("seconds", "is_whole"), [(10.0, True), (20.0, False)])
def test_with_shrinking_off_the_story_has_its_own_limit(monkeypatch, seconds, is_whole):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    record = run(LOST, Forgetful)
    take_seconds(monkeypatch, annotate_run=seconds, explain_races=100.0)
    report = explain_in_time(record, Forgetful)
    assert report.story.rows
    assert (report.story == failure.explain_failure(record, Forgetful).story) == is_whole
    assert report.ext4 is None


@pytest.mark.medium
def test_the_cause_is_sought_even_if_the_story_has_used_up_the_time(monkeypatch):
    take_seconds(monkeypatch, annotate_run=100.0, explain_races=100.0)
    sought = []
    monkeypatch.setattr(failure, "explain_crashes", lambda _record, _scenario, stop: sought.append(stop()))
    report = explain_in_time(run(LOST, Forgetful), Forgetful, spent=60.0)
    assert sought == [False]
    assert "files after the crash" not in " ".join(report.warnings)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("given", "share", "words"), [("", 0.25, ""), ("", 0.01, "cut short by wall time"), ("60", 0.25, "reached the time limit")]
)
def test_only_a_given_limit_or_the_cap_ends_shrinking_on_a_busy_computer(monkeypatch, tmp_path, given, share, words):
    monkeypatch.setenv("KILLPOINT_SHRINKING", given)
    monkeypatch.setattr(finding_module, "confirm_meanwhile", lambda *_: nullcontext(lambda: INTERRUPTED))
    record = run(LOST, Forgetful)
    cost = 20.0 / Shrinker(Forgetful, record).shrink().runs  # all runs take 20 CPU seconds
    shrinker = Shrinker(Forgetful, record)
    clock = SimpleNamespace(process_time=lambda: shrinker.runs * cost, monotonic=lambda: shrinker.runs * cost / share)
    monkeypatch.setattr(time_limits, "time", clock)
    finding = shrink_and_save(Forgetful, shrinker, folder=tmp_path, name="it")
    text = " ".join(" ".join(finding.lines()).split())
    assert finding.shrunk.late == bool(words)
    assert words in text
    assert ("killpoint shrink" in text) == bool(words)


@pytest.mark.medium
def test_an_interruption_during_shrinking_keeps_the_events_of_the_story(tmp_path: Path):
    shrinker = Shrinker(Forgetful, run(LOST, Forgetful), stop=lambda: shrinker.runs >= 2)
    finding = shrink_and_save(Forgetful, shrinker, folder=tmp_path, name="it")
    assert any("power" in row.text for row in finding.report.story.rows)
    assert "Explaining was interrupted" in "".join(finding.lines())
    assert not finding.confirmation.same


def test_a_story_whose_recording_is_abandoned_keeps_its_events(monkeypatch):
    signals = []

    def abandon(*_given, **_named):
        signals.append("Ctrl-C")
        raise RunAbandoned

    monkeypatch.setattr(build, "trace_run", abandon)
    assert failure.explain_failure(run(LOST, Forgetful), Forgetful, lambda: bool(signals)).story.rows
    assert signals


@pytest.mark.medium
def test_an_abandoned_run_is_not_called_a_difference(monkeypatch):
    def abandon(*_):
        raise RunAbandoned

    monkeypatch.setattr(failure, "annotate_run", abandon)
    take_seconds(monkeypatch, annotate_run=20.0)
    record = run(LOST, Forgetful)
    record = replace(record, statistics=replace(record.statistics, servers={"db": "redis"}))
    text = " ".join(failure.explain_failure(record, Forgetful, seconds=10).lines("Schedule", verbose=True))
    assert "time limit" in text
    assert "differed" not in text
