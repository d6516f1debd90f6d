"""How the verdicts of several properties make the verdict of a run."""

import os
import sqlite3
from contextlib import suppress

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.properties import Agreement, Status, Verdict
from killpoint.sim.session import run


class Fixed:
    """A property whose verdict is known in advance."""

    def __init__(self, name, status, *, is_final=False):
        self.name, self.status, self.judges_final_state = name, Status(status), is_final

    def start(self):
        return self

    def feed(self, event):
        return None

    def finish(self):
        return Verdict(self.name, self.status, "as declared")


async def tick(host):
    for _ in range(1000):
        await trio.sleep(0.5)


def play(*properties, catch_up=False, budget="quorum-safe", actions=(), **members):
    scenario = type("Ticks", (Scenario,), {"hosts": {"n1": tick}, "run_for": 1.0, "properties": properties} | members)
    return run(Schedule("Ticks", 0, actions, catch_up=catch_up, budget=budget), scenario)


@pytest.mark.parametrize(
    ("first", "second", "status"), [("unknown", "invalid", "invalid"), ("valid", "unknown", "unknown"), ("valid", "valid", "valid")]
)
def test_the_gravest_verdict_decides_among_safety_and_liveness_properties(first, second, status):
    properties = Fixed("First", first), Fixed("Second", second)
    for record in play(*properties), play(liveness=properties), play(liveness=properties, budget="unlimited", survives_outages=True):
        assert record.status == status
        assert [record.marks[name].status for name in ("First", "Second")] == [first, second]


@pytest.mark.parametrize(
    ("safety", "final", "may_be_late"), [("valid", "invalid", True), ("invalid", "invalid", False), ("valid", "valid", False)]
)
def test_more_time_can_help_only_if_every_violation_is_about_the_final_state(safety, final, may_be_late):
    assert play(Fixed("Safety", safety), Fixed("Final", final, is_final=True)).may_be_late is may_be_late


@pytest.mark.parametrize(("is_hurried", "final"), [(False, "invalid"), (True, "unknown")])
def test_too_little_time_to_catch_up_excuses_only_the_final_state(monkeypatch, is_hurried, final):
    if is_hurried:
        monkeypatch.setattr("killpoint.sim.recovery.caller.MOST_WORK", 20)
    record = play(Fixed("Safety", "invalid"), Fixed("Final", "invalid", is_final=True), catch_up=True, recovery_time=100.0)
    assert [verdict.status for verdict in record.verdicts[-2:]] == ["invalid", final]


@pytest.mark.parametrize(
    ("survives_outages", "damaged", "status"), [(True, ["n1"], "invalid"), (True, ["n1", "n2"], "valid"), (False, [], "valid")]
)
def test_an_unlimited_run_owes_liveness_if_the_system_survives_outages_and_its_damage(survives_outages, damaged, status):
    actions = tuple(Inject(0.1, faults.DiskLoss(target=name, duration=0.1)) for name in damaged)
    members = {"hosts": dict.fromkeys(("n1", "n2", "n3"), tick), "tolerates": 1, "survives_outages": survives_outages}
    assert play(liveness=[Fixed("Live", "invalid")], budget="unlimited", actions=actions, **members).status == status


@pytest.mark.parametrize(("tolerated", "undecided"), [((), ["NoEscape"]), (("sqlite3.connect",), [])])
def test_a_run_that_caught_an_escape_is_unknown_unless_the_call_is_tolerated(tmp_path, monkeypatch, tolerated, undecided):
    async def go_on_without_database(host):
        with suppress(Exception):
            sqlite3.Connection(tmp_path / "real.db").close()
        await tick(host)

    monkeypatch.delenv("KILLPOINT_ESCAPES", raising=False)
    record = play(hosts={"n1": go_on_without_database}, tolerated_refusals=tolerated)
    assert [verdict.name for verdict in record.verdicts if verdict.status != "valid"] == undecided
    assert record.failure is None


@pytest.mark.parametrize(("second", "status"), [("yes", "unknown"), ("no", "invalid")])
def test_a_refusal_that_ends_a_program_does_not_excuse_an_earlier_violation(second, status):
    async def decide_and_fork(host):
        host.observe(decided=(1, "yes"))
        host.observe(decided=(1, second))
        os.fork()

    assert play(Agreement("decided"), hosts={"n1": decide_and_fork}).status == status
