"""Every entry point finishes and counts a run in the same way, and names the step that it omits."""

import json
from contextlib import suppress
from pathlib import Path
from typing import ClassVar
from unittest import SkipTest
from weakref import WeakValueDictionary

import pytest
import trio
from hypothesis import Phase, settings
from hypothesis.stateful import initialize, invariant
from suspected_systems import Behind, Dead

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, machine, operation, sample
from killpoint.cli import main
from killpoint.explore.campaign.remote import Campaign, LoadedCode
from killpoint.explore.campaign.results import Results
from killpoint.explore.campaign.tasks import Finished
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity
from killpoint.sim.base.marks import HELD, RECOVERY
from killpoint.sim.session import run
from killpoint.sim.session.recovery_phase import RecoveryPhase
from killpoint.sim.world import World

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")


def run_test(kind, phase=Phase.generate):
    """Run a machine's test, and return its doubts."""
    kind.TestCase.settings = settings(database=None, deadline=None, phases=[phase])
    options = ExploreOptions(seed=0, examples=2)
    with use(options):
        kind.TestCase().runTest()
    return json.loads(options.notes.get("doubts", "[]"))


# -- hangs without faults ---------------------------------------------------------------------------


async def answer_thrice(host):
    for _ in range(3):
        (await host.receive()).reply(None)
    await trio.sleep_forever()


async def stay_silent(_host):
    await trio.sleep_forever()


def pause_and_call(_ctx):
    yield Inject(0.1, faults.Pause(target="db", duration=0.1))
    for number in range(5):
        yield Call(1.0 + number, "c1", "ping", {})


class Tires(Scenario):
    hosts: ClassVar = {"db": answer_thrice}
    tolerates = 1
    faults = faults.pauses()
    message_noise = ()
    nemesis = pause_and_call
    waive = ("no-recovery", "shared-state")

    @operation()
    async def ping(self, client):
        await client.request("db", None, timeout=0.5)


class Watching(machine(Tires)):
    @invariant()
    def holds(self):
        pass


class Remembering(Watching):
    def __init__(self):
        super().__init__()
        self.seen = []


class Acting(machine(Tires)):
    @initialize()
    def ping(self):
        with suppress(Unknown):
            self.cluster.call("ping")


class Tidying(machine(Tires)):
    def teardown(self):
        super().teardown()


@pytest.mark.parametrize("kind", [machine(Tires), Watching, Remembering])
def test_a_machine_that_only_watches_finds_a_hang_without_faults(kind):
    with pytest.raises(AssertionError, match="NoHang fails"):
        run_test(kind)


@pytest.mark.parametrize(("kind", "reason"), [(Acting, "own rules"), (Tidying, "teardown")])
def test_a_machine_that_forbids_the_rerun_says_so(kind, reason):
    [message] = [doubt["message"] for doubt in run_test(kind) if doubt["code"] == "not-judged" and "without faults" in doubt["message"]]
    assert reason in message


def test_a_rerun_does_not_fail_for_lack_of_the_state_that_a_machine_resets():
    taken = WeakValueDictionary()  # runs do not undo its changes

    async def count(host):
        while True:
            message = await host.receive()
            taken[len(taken)] = count
            assert len(taken) <= 7, "the table was not reset"
            message.reply(None)

    class Resetting(machine(type("Counts", (Tires,), {"hosts": {"db": count}}))):
        def __init__(self):
            super().__init__()
            taken.clear()

    generate(Resetting.scenario, 0, 1000)  # measures the scenario, which would otherwise follow a reset
    assert any("state that the machine sets up" in doubt["message"] for doubt in run_test(Resetting))


# -- samples ----------------------------------------------------------------------------------------


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("scenario", "has_fault"), [(Tires, False), (Behind, True)])
def test_a_sample_shows_the_rerun_that_decides_a_schedule(scenario, has_fault):
    pytest.importorskip("pandas")
    result = sample(scenario, runs=1, progress=False)
    schedule = result.run(0).schedule
    assert result.status == "invalid"
    assert (schedule.catch_up, Inject in map(type, schedule.actions)) == (has_fault, has_fault)


@pytest.mark.parametrize("jobs", [1, 2])
def test_a_sample_of_a_silent_server_is_unknown(jobs):
    pytest.importorskip("pandas")
    silent = type("Silent", (Tires,), {"hosts": {"db": stay_silent}})
    result = sample(silent, runs=2, jobs=jobs, progress=False)
    assert (result.status, result.doubts[0].code) == ("unknown", "nothing-ok")
    assert "unknown [nothing-ok]" in str(result)


# -- no run has reached its end ---------------------------------------------------------------------


def give_runs_up(monkeypatch, is_due):
    def recover(phase, **keywords):
        if phase._world.event_log.monitors and is_due():
            World.give_up(phase._world, "HostWaits", "db never yields")
        original(phase, **keywords)

    original = RecoveryPhase.recover
    monkeypatch.setattr(RecoveryPhase, "recover", recover)


async def answer(host):
    while True:
        (await host.receive()).reply(())


class Healthy(Tires):
    hosts: ClassVar = {"db": answer}


@pytest.mark.parametrize("waive", [(), ("undecided", "never-decided", "few-schedules")])
def test_a_machine_whose_runs_were_all_given_up_does_not_pass(monkeypatch, waive):
    give_runs_up(monkeypatch, lambda: True)
    with pytest.raises(AssertionError, match=r"unknown \[never-decided\].*no run has reached its end") as caught:
        run_test(machine(type("Waiving", (Healthy,), {"waive": waive})))
    assert '"never-decided' not in str(caught.value), "a waiver that has no effect is not offered"


def test_a_machine_that_only_replays_is_skipped_if_every_run_is_given_up(monkeypatch):
    kind = machine(Tires)
    with pytest.raises(AssertionError, match="NoHang fails"):
        run_test(kind)
    give_runs_up(monkeypatch, lambda: True)
    with pytest.raises(SkipTest, match="no saved schedule has run to its end"):
        run_test(kind, phase=Phase.reuse)


def test_one_run_that_is_given_up_fails_the_test(monkeypatch):
    turns = iter([True])
    give_runs_up(monkeypatch, lambda: next(turns, False))
    with pytest.raises(AssertionError, match=r"unknown \[undecided\]"):
        run_test(machine(Healthy))


def test_no_waiver_passes_a_search_without_runs():
    assert [doubt.code for doubt in Tally(waive=["few-schedules"]).blocking] == ["few-schedules"]


# -- suspects in a results file ---------------------------------------------------------------------


def test_a_results_file_is_unknown_until_its_suspect_is_decided(capsys):
    def add(number):
        tally = Tally()
        tally.add(run(Schedule("Dead", 0, (Call(0.1, "c1", "work", {}),)), Dead))
        results.add(1, {number: Finished(tally, LoadedCode())}, Tally())

    def show():
        code = main(["campaign", "results.db", "--json"])
        return code, [doubt["message"] for doubt in json.loads(capsys.readouterr().out)["doubts"]]

    doubts = {number: Doubt("suspected", Severity.WARNING, f"Schedule {number}.", "", "NoHang") for number in (1, 2, 3)}
    with Results.of(Path("results.db"), Campaign("Dead", 1), "") as results:
        add(0)
        results.store_suspects(1, doubts, ())
        assert show() == (2, ["Schedule 1.  It is suspected in 2 other schedules too."])
        add(1)
        results.store_suspects(1, {}, [2])
        assert show() == (2, ["Schedule 3."])
        add(3)
        assert show() == (0, [])


# -- programs that have returned --------------------------------------------------------------------


async def finish(_host):
    pass


async def stall_after_restart(host):
    await (answer(host) if host.incarnation == 1 else stay_silent(host))


class WithJobs(Scenario):
    hosts: ClassVar = {"db": stall_after_restart, "import": finish, "report": finish}
    tolerates = 1
    run_for = 1.0

    @operation(final=True)
    async def ping(self, client):
        await client.request("db", None, timeout=0.5)


KILL = Schedule("WithJobs", 0, (Inject(0.2, faults.Kill(target="db", duration=0.1)),), budget="unlimited")


def test_a_hang_beside_programs_that_have_returned_fails():
    assert run(KILL, WithJobs).failure.name == "NoHang"


def test_recovery_beside_programs_that_have_returned_holds():
    record = run(KILL, type("Recovers", (WithJobs,), {"hosts": WithJobs.hosts | {"db": answer}}))
    assert (record.status, record.marks[RECOVERY]) == ("valid", HELD)


def test_a_program_that_has_returned_is_no_copy_of_a_lost_disk():
    lost = KILL.replace(actions=(Inject(0.2, faults.DiskLoss(target="db", duration=0.1)),))
    assert run(lost, WithJobs).failure is None


# -- calibration ------------------------------------------------------------------------------------


def make_node(is_special, *, is_lazy):
    async def serve(host):
        while True:
            message = await host.receive() if is_lazy else None
            if is_special and host.incarnation > 1:
                await host.disk.write("journal", b"")
                await host.disk.rename("journal", "state")
            (message or await host.receive()).reply(None)

    return serve


@pytest.mark.parametrize("special", [0, 7, 13, 19])
def test_calibration_sees_the_recovery_of_every_host(special):
    class Many(Scenario):
        hosts: ClassVar = {f"n{number}": make_node(number == special, is_lazy=special == 0) for number in range(20)}
        faults = faults.kills() | faults.pauses()

        @operation()
        async def ping(self, client):
            await client.request("n0", None, timeout=0.5)

    assert "disk:rename" in {point.event for point in calibrate(Many).points}
