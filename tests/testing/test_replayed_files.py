"""Machines and marked tests replay each saved file, and pass only if none of the files fails or is left undecided."""

import threading
from pathlib import Path
from unittest import SkipTest

import pytest
import trio
from hypothesis import Phase, settings
from hypothesis.database import InMemoryExampleDatabase

from killpoint import Call, Inject, Scenario, Schedule, faults, machine, operation
from killpoint.explore.campaign.loop import search
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import make_scenario
from killpoint.explore.storage.schedule_files import save
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Incident, Status, Verdict
from killpoint.sim.session import run
from killpoint.testing.marked import MarkedSearch

pytestmark = pytest.mark.medium

KILL, PAUSE = faults.Kill(target="n1", duration=0.1), faults.Pause(target="n1", duration=0.1)
STATUSES = {}
"""The status of `Survives` after a fault of each kind.  A change of it stands for a change of the system's code."""

WAIVED = ("passes-unchanged",)  # such a change leaves the source as it is


@pytest.fixture(autouse=True)
def _quick_reports(monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    STATUSES.clear()


class Survives:
    name = "Survives"
    status = "valid"

    def start(self):
        return Survives()

    def feed(self, event):
        if isinstance(event, Incident):
            self.status = STATUSES.get(event.kind, self.status)

    def finish(self):
        return Verdict(self.name, Status(self.status), "as declared")


async def idle(_host):
    await trio.sleep_forever()


def call_and_kill(_ctx):
    yield Call(0.1, "c1", "ask")
    yield Inject(0.2, KILL)


class Idle(Scenario):
    hosts = {"n1": idle}  # noqa: RUF012
    tolerates = clients = 1
    check_hangs = False
    faults = faults.kills() | faults.pauses()
    nemesis = call_and_kill
    properties = (Survives(),)
    waive = WAIVED

    @operation()
    async def ask(self, client):
        pass


def save_failure(fault, folder, name="Idle"):
    STATUSES[fault.kind()] = "invalid"
    schedule = Schedule(machine(Idle).reference, 0, (Call(0.1, "c1", "ask"), Inject(0.2, fault)))
    path = save(run(schedule, Idle), Idle, Path(folder), name)
    STATUSES.clear()
    return path


def run_test(*phases, database=None, **options):
    """Return `passed`, `skipped`, or the class of the machine's error."""
    case = machine(Idle).TestCase
    case.settings = settings(database=database, deadline=None, phases=phases, derandomize=False)  # the profile `ci` turns reuse off
    try:
        with use(ExploreOptions(examples=1, seed_source="default", **options)):
            case().runTest()
    except SkipTest:
        return "skipped"
    except AssertionError as error:
        return type(error).__name__
    return "passed"


@pytest.mark.parametrize(("broken", "result"), [("kill", "PropertyFailedError"), ("pause", "PropertyFailedError"), ("", "passed")])
def test_each_saved_failure_is_replayed(broken, result):
    for fault in (KILL, PAUSE):
        save_failure(fault, ".killpoint")
    STATUSES[broken] = "invalid"
    assert run_test(Phase.reuse) == result


@pytest.mark.parametrize(("phase", "result"), [(Phase.explicit, "PropertyFailedError"), (Phase.reuse, "skipped")])
def test_the_corpus_is_replayed_in_the_explicit_phase(phase, result):
    save_failure(PAUSE, "corpus")
    STATUSES["pause"] = "invalid"
    assert run_test(phase, corpus=Path("corpus")) == result


@pytest.mark.parametrize(
    ("status", "strict", "result"),
    [
        ("valid", False, "passed"),
        ("invalid", False, "PropertyFailedError"),
        ("unknown", False, "skipped"),
        ("unknown", True, "UntestedError"),
    ],
)
def test_a_requested_replay_passes_only_if_it_is_decided(status, strict, result):
    path = save_failure(PAUSE, "files")
    STATUSES["pause"] = status
    assert run_test(Phase.generate, replay=path, strict=strict) == result


@pytest.mark.parametrize("phases", [[Phase.reuse], [Phase.reuse, Phase.generate]])
def test_a_strict_test_names_a_saved_failure_that_is_now_undecided(phases):
    save_failure(PAUSE, ".killpoint")
    STATUSES["pause"] = "unknown"
    case = machine(Idle).TestCase
    case.settings = settings(database=None, deadline=None, phases=phases)
    with use(ExploreOptions(examples=1, strict=True)), pytest.raises(AssertionError, match=r"\[stale-schedule\].*Survives is unknown"):
        case().runTest()


def test_the_database_keeps_a_failure_until_it_passes():
    database = InMemoryExampleDatabase()
    STATUSES["kill"] = "invalid"
    assert run_test(Phase.generate, database=database, folder=Path("first")) == "PropertyFailedError"
    assert run_test(Phase.reuse, database=database, folder=Path("second")) == "PropertyFailedError"
    STATUSES.clear()
    assert [run_test(Phase.reuse, database=database) for _ in range(2)] == ["passed", "skipped"]


# -- marked tests -----------------------------------------------------------------------------------


def race():
    """Fail if a thread is preempted between its read and its write, unless the race is fixed."""
    counter = {"value": 0}

    def increment():
        value = counter["value"]
        counter["value"] = value + 1

    threads = [threading.Thread(target=increment) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert counter["value"] == 2 or "fixed" in STATUSES


async def do_nothing():
    pass


def declare_marked(test):
    return make_scenario(
        Body(test, {}), f"{__file__}::{test.__name__}", Path(__file__), {"loop": "asyncio", "preemption": True, "waive": WAIVED}
    )


def explore_marked(test, examples, **options):
    """Return `passed`, `skipped`, `failed`, or the class of the error of a marked test."""
    try:
        failed = MarkedSearch(declare_marked(test), ExploreOptions(**options), {}, examples=examples, explicit=True).run()
    except SkipTest:
        return "skipped"
    except AssertionError as error:
        return type(error).__name__
    return "passed" if failed is None else "failed"


def test_a_marked_test_replays_its_saved_race_until_it_is_fixed():
    assert explore_marked(race, 1) == "passed"
    scenario = declare_marked(race)
    record = search(scenario, seed=0, examples=30)
    path = save(record, scenario, Path("saved"), "race")
    sources = [{"folder": path.parent}, {"replay": path}, {"corpus": path.parent}]
    assert [explore_marked(race, 1, **source) for source in sources] == ["failed"] * 3
    STATUSES["fixed"] = "valid"
    assert [explore_marked(race, 1, **source) for source in sources[:2]] == ["passed"] * 2


@pytest.mark.parametrize(("strict", "result"), [(False, "passed"), (True, "UntestedError")])
def test_a_marked_test_in_which_nothing_overlaps_fails_only_if_it_is_strict(strict, result):
    assert explore_marked(do_nothing, 2, strict=strict) == result
