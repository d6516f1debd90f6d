"""Test the progress reports for a slow system, and the final line that names its bottleneck."""

import sys
from pathlib import Path

import pytest
import trio
from cli_runs import Killpoint

from killpoint import Scenario, Schedule
from killpoint.cli.heartbeat import Heartbeat
from killpoint.explore.campaign.profiler import SIMULATION, why_slow
from killpoint.sim.interpose.current import outside
from killpoint.sim.session import Session

SLOW = """
from explore_scenarios import OneServer

async def serve(host):
    len([None for _ in range(5_000_000)])
    while True:
        (await host.receive()).reply("done")

class Slow(OneServer):
    hosts = {"n1": serve}
    properties = []
"""


def beats(times: list[float], **options: object) -> tuple[Heartbeat, list[str]]:
    """Return a heartbeat whose clock returns these times, and the list of lines that it reports."""
    told: list[str] = []
    clock = iter(times)
    return Heartbeat(told.append, clock=lambda: next(clock), **options), told


def test_a_sample_during_the_start_of_a_step_reports_nothing() -> None:
    told: list[str] = []
    pending = ["the search"]

    def clock() -> float:
        if pending:  # the timer's signal arrives while `begin` reads the clock
            heartbeat._report_if_due(pending.pop())
        return 1000.0

    heartbeat = Heartbeat(told.append, clock=clock)
    heartbeat.begin("schedule 0")
    assert (pending, told) == ([], [])


def test_a_long_step_is_reported_after_five_seconds_and_then_every_ten() -> None:
    heartbeat, told = beats([0.0, 4.0, 5.0, 14.0, 15.5, 24.0, 26.0])
    heartbeat.begin("schedule 3")
    for _ in range(6):
        heartbeat.sampler.record_sample(sys._getframe())
    here = "now in test_a_long_step_is_reported_after_five_seconds_and_then_every_ten (test_heartbeat.py)"
    assert told == [f"schedule 3 for {seconds} s, {here}" for seconds in (5, 16, 26)]


def test_a_long_step_outside_a_run_gets_no_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("killpoint.explore.campaign.profiler._locate_sample", lambda _frame: SIMULATION)
    heartbeat, told = beats([0.0, 6.0])
    heartbeat.begin("schedule 3")
    heartbeat.sampler.record_sample(None)
    assert told == ["schedule 3 for 6 s, now in Killpoint's simulator"]


async def flood(host) -> None:
    while True:
        host.transmit("n1", ("gossip", 1))
        await host.receive()


async def poll(_host) -> None:
    for _ in range(5000):
        await trio.sleep(0.001)


@pytest.mark.parametrize(("program", "named"), [(flood, '"gossip" messages from n1.'), (poll, "the timers of n1 (test_heartbeat.py:")])
def test_advice_names_the_frequent_events(monkeypatch: pytest.MonkeyPatch, program, named: str) -> None:
    class Busy(Scenario):
        hosts = {"n1": program}  # noqa: RUF012

    monkeypatch.setattr("killpoint.explore.campaign.profiler._locate_sample", lambda _frame: SIMULATION)
    heartbeat, told = beats([0.0, 6.0])
    heartbeat.begin("schedule 3")
    session = Session.under(Schedule("Busy", 0), Busy)
    with session.world.drive:
        session.world.run_to(1.0)
        with outside():  # as in a signal handler
            heartbeat.sampler.record_sample(None)
    session.close()
    assert named in told[0]
    assert named in why_slow(1, 10.0, heartbeat.sampler.found)


def test_a_step_with_its_own_progress_is_not_reported_twice() -> None:
    heartbeat, told = beats([0.0, 50.0, 60.0, 70.0], tells=lambda: True)
    heartbeat.begin("schedule 3")
    heartbeat.sampler.record_sample(sys._getframe())
    heartbeat.begin("")
    heartbeat.sampler.record_sample(sys._getframe())
    assert told == []


def test_a_slow_campaign_reports_its_bottleneck() -> None:
    found = {"serve (store.py)": 70, SIMULATION: 25, "judging": 5}
    assert (
        why_slow(20, 10.0, found) == "0.50 seconds per schedule: 70 % of the time went to serve (store.py), 25 % to Killpoint's simulator."
    )
    assert why_slow(200, 10.0, found) == ""
    assert why_slow(2, 1.0, found) == "", "too short to say"
    assert why_slow(20, 10.0, {}) == "", "nobody looked"


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_exploring_a_slow_system_says_what_makes_it_slow(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch, jobs: int) -> None:
    monkeypatch.setattr("killpoint.explore.campaign.profiler.LONG", 0.0)
    monkeypatch.setattr("killpoint.explore.campaign.profiler.SLOW", 1e9)
    monkeypatch.setattr("killpoint.cli.heartbeat.SILENCE", 0.0)
    monkeypatch.setattr("killpoint.explore.support.throttle.LOG_INTERVAL", 0.0)
    Path("slow.py").write_text(SLOW)
    ended = killpoint("explore", "slow.py:Slow", "--examples", 4, "--jobs", jobs, "-v")
    assert "to serve (slow.py)" in ended.out.splitlines()[-1]
    assert ("schedule 0 for 0 s, now in " in ended.err) is (jobs == 1)
    assert ("s, now in serve (slow.py)\n" in ended.err) is (jobs == 1)
