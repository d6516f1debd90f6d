"""A rerun that a limit on real time has stopped is not reported as a run that differed."""

import json
from subprocess import CompletedProcess

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.explore.determinism.confirm import _await_confirmation
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties.verdict import Status, Verdict
from killpoint.run.asking import Request, ask, describe_replay
from killpoint.sim.processes import PROCESS_YIELDS
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

KILL = Schedule("any", 1, (Inject(0.3, faults.Kill("n1", duration=0.1)),), budget="unlimited")


async def store(host):
    assert not await host.disk.exists("pid")
    await host.disk.write("pid", b"1")
    await trio.sleep_forever()


class Store(Scenario):
    hosts = dict.fromkeys(["n1"], store)


def give_up(world):
    world.event_log.give_up(Verdict(PROCESS_YIELDS, Status.UNKNOWN, "n1 did not yield"))


def interrupt(world):
    world.crash(world.machines["n1"], "NeverYields", "n1 did not yield", "", ())


@pytest.mark.parametrize("trace", [False, True])
@pytest.mark.parametrize("stop", [give_up, interrupt])
def test_reports_and_answers_name_the_limit(stop, trace, monkeypatch):
    record = run(KILL, Store, trace=trace)
    monkeypatch.setattr("killpoint.sim.rerun.run_set_ups", lambda world, _: world.look_at(0.2, lambda: stop(world)))
    report = explain_failure(record, Store)
    answer = ask(Request("errors"), KILL, Store, lambda: None)[1]
    for text in (report.story.notes[0], report.crash_report.note, describe_replay(answer.record, record.digest, None)):
        assert "n1 did not yield" in text or "NeverYields" in text
        assert "differ" not in text
    assert not any("did not yield" in row.summarize() for row in report.story.rows)


SPIN = {"property": "NoCrash", "kind": "crash:NeverYields"}


@pytest.mark.parametrize(
    ("seen", "differs"),
    [
        ({}, True),
        ({"probes_unfinished": True}, False),
        ({"digest": "other", "probes_unfinished": True}, True),
        ({"digest": "other", "failure": SPIN, "verdicts": [SPIN]}, False),
        ({"digest": "other", "verdicts": [{"property": PROCESS_YIELDS, "kind": ""}]}, False),
    ],
)
def test_a_stopped_confirmation_is_not_a_difference(seen, differs, monkeypatch):
    record = run(KILL, Store)
    output = json.dumps({"scenario": "any", "digest": record.digest, "failure": None, **seen}, indent=1) + "\n"
    monkeypatch.setitem(_await_confirmation.__globals__, "_wait", lambda *_: CompletedProcess([], 0, output, ""))
    result = _await_confirmation(None, record, bool, 0.0)
    assert (result.same, result.differs) == (False, differs)
