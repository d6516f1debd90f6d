"""A saved failure is still found after the timing of its program has changed."""

import pytest
import trio
from hypothesis import Phase, settings

from killpoint import Call, Inject, Scenario, faults, machine, operation
from killpoint.cli import main
from killpoint.explore.findings.nearby import list_nearby
from killpoint.explore.findings.regressions import saved_failures
from killpoint.explore.storage.schedule_files import save
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import graph_property
from killpoint.sim import codec
from killpoint.sim.schedule import Boundary, Schedule
from killpoint.sim.session import run
from killpoint.testing.machines.cases import regressions

pytestmark = pytest.mark.medium

KILL = faults.Kill(target="db", duration=0.1)
TIMED = Inject(0.10105, KILL)


def make_scenario(*, delay=0.0, lookups=0, fixed=False):
    async def server(host):
        assert fixed or not await host.disk.exists("lock")
        while True:
            message = await host.receive()
            await trio.sleep(delay)
            for _ in range(lookups):
                await host.disk.exists("other")
            await host.disk.write("lock", b"")
            await trio.sleep(0.0001)
            await host.disk.remove("lock")
            message.reply(None)

    class Locking(Scenario):
        hosts = {"db": server}  # noqa: RUF012
        tolerates = 1
        faults = faults.outages()

        @operation()
        async def work(self, client):
            await client.request("db", None, timeout=1)

    return Locking


def replay(folder, fault=TIMED, **changes):
    original = make_scenario()
    save(run(Schedule("Locking", 0, (Call(0.1, "c1", "work"), fault)), original), original, folder / "corpus", "kept")
    return next(saved_failures(make_scenario(**changes), folder / "out", corpus=folder / "corpus", owns=lambda *_: True))


@pytest.mark.parametrize("delay", [0.001, 0.0073, 0.4])
def test_a_window_that_a_sleep_has_moved_is_found_and_saved(tmp_path, delay):
    saved = replay(tmp_path, delay=delay)
    assert "no longer strike where they did" in saved.notice
    assert saved.notice in saved.lines()
    assert saved.path.parent == tmp_path / "out"
    assert run(codec.read(saved.path).schedule, make_scenario(delay=delay)).failure


def test_a_later_hit_of_the_injection_point_is_found(tmp_path):
    assert "at hit 4" in replay(tmp_path, Inject(0.1, KILL, Boundary("db", "disk", 2)), lookups=2).notice


def test_a_fixed_program_passes_and_its_moved_fault_is_named(tmp_path):
    saved = replay(tmp_path, delay=0.001, fixed=True)
    assert (saved.record.failure, saved.stale) == (None, None)
    assert "did not return at" in saved.notice


def test_a_nearby_failure_that_cannot_be_saved_is_still_reported(tmp_path):
    (tmp_path / "out").touch()
    saved = replay(tmp_path, delay=0.001)
    assert saved.record.failure
    assert "cannot be saved" in saved.notice


def test_calls_keep_their_order_so_that_unique_values_still_rise():
    scenario = make_scenario(fixed=True)
    actions = (Call(0.1, "c1", "work"), TIMED, Call(0.105, "c2", "work"))
    nearby = list_nearby(run(Schedule("Locking", 0, actions), scenario), scenario)
    assert {tuple(each.client for each in schedule.actions if isinstance(each, Call)) for _, schedule in nearby} == {("c1", "c2")}


class Delayed(make_scenario(delay=0.001)):
    """It passes with `TIMED`, and crashes with a slightly later kill."""


def save_other_failure(folder):
    earlier = type("Delayed", (Delayed,), {"properties": [graph_property(lambda _: False)]})
    record = run(Schedule(machine(Delayed).reference, 0, (Call(0.1, "c1", "work"), TIMED)), earlier)
    assert record.failure.name != "NoCrash"
    save(record, Delayed, folder, "kept")


def test_a_nearby_failure_of_another_property_is_reported(tmp_path):
    save_other_failure(tmp_path)
    (saved,) = saved_failures(Delayed, tmp_path)
    assert "another property" in saved.notice
    assert codec.read(saved.path).failure.property == "NoCrash"


def test_a_nearby_failure_of_another_property_fails_a_test(tmp_path):
    save_other_failure(tmp_path / "corpus")
    case = machine(Delayed).TestCase
    case.settings = settings(database=None, phases=[Phase.explicit])
    with (
        use(ExploreOptions(folder=tmp_path, corpus=tmp_path / "corpus")),
        pytest.raises(AssertionError, match=r"(?s)NoCrash.*nearby timing"),
    ):
        case("runTest").runTest()


def replay_corpus(scenario, folder, **options):
    case = machine(scenario).TestCase
    case.settings = settings(database=None, phases=[Phase.explicit])
    with use(ExploreOptions(folder=folder, corpus=folder / "corpus", **options)):
        case("runTest").runTest()


def test_each_machine_finds_the_same_nearby_failure_with_any_number_of_jobs(tmp_path):
    save_other_failure(tmp_path / "corpus")
    passed, paths = {}, set()
    for jobs in (1, 3):
        with pytest.raises(AssertionError, match="nearby timing") as caught:
            replay_corpus(Delayed, tmp_path, jobs=jobs, passed_nearby=passed)
        paths.add(caught.value.path)
    assert len(paths) == 1


class Fixed(make_scenario(fixed=True)):
    """It passes at every timing."""


def test_the_next_machine_does_not_repeat_nearby_timings_that_have_passed(tmp_path, monkeypatch):
    schedule = Schedule(machine(Fixed).reference, 0, (Call(0.1, "c1", "work"), TIMED))
    save(run(schedule, make_scenario()), Fixed, tmp_path / "corpus", "kept")
    passed, runs = {}, []
    monkeypatch.setattr(regressions, "run", lambda *arguments: runs.append(1) or run(*arguments))
    replay_corpus(Fixed, tmp_path, passed_nearby=passed)
    first = len(runs)
    replay_corpus(Fixed, tmp_path, passed_nearby=passed)
    assert len(runs) - first == 1 < first


def test_a_corpus_file_of_another_size_is_replayed_at_that_size(tmp_path):
    larger = make_scenario().sized(clients=9)
    save(run(Schedule("Delayed", 0, (Call(0.1, "c9", "work"), TIMED)), larger), larger, tmp_path, "kept")
    (saved,) = saved_failures(make_scenario(), None, corpus=tmp_path, owns=lambda *_: True)
    assert "c9" in saved.record.hosts


def test_a_search_of_a_given_length_reports_a_nearby_failure(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(Delayed, "nemesis", lambda _: [Call(0.1, "c1", "work")])
    command = ["explore", machine(Delayed).reference, "--examples=1", "--jobs=1", f"--out={tmp_path}"]
    assert main(command) != 1
    save_other_failure(tmp_path)
    assert main(command) == 1
    assert "another property" in " ".join(capsys.readouterr().out.split())
