"""The failure of a rule or an invariant is shrunk, saved and replayed like that of a property."""

import json
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from unittest import SkipTest

import pytest
from hypothesis import Phase, note, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, consumes, initialize, invariant, precondition, rule, run_state_machine_as_test

import killpoint
from killpoint import ClusterMachine, Failed, Scenario, Unknown, faults, operation
from killpoint.cli import main
from killpoint.explore.support.options import ExploreOptions, use

pytestmark = pytest.mark.medium


async def keep_in_memory(host):
    items = []
    while True:
        host.observe(size=len(items))
        message = await host.receive()
        items += [] if message.body is None else [message.body]
        message.reply(tuple(items))


class Shelf(Scenario):
    hosts = {"n1": keep_in_memory}  # noqa: RUF012
    tolerates = 1
    faults = faults.kills()

    @operation(item=[1])
    async def put(self, client, item):
        await client.request("n1", item, timeout=0.2)

    @operation()
    async def read(self, client):
        return await client.request("n1", None, timeout=0.2)


class Growing(ClusterMachine):
    scenario = Shelf
    size = 0

    @invariant()
    def never_shrinks(self):
        before, self.size = self.size, self.cluster.observed("n1").get("size", self.size)
        assert self.size >= before


@dataclass
class Parcel:
    weight: int


class Modelled(ClusterMachine):
    scenario = Shelf
    call_put = None
    parcels = Bundle("parcels")

    def __init__(self, least):
        super().__init__()
        self.least = least

    @initialize(first=st.integers(3, 9))
    def prepare(self, first):
        self.stored = {}

    @rule(target=parcels, parcel=st.builds(Parcel, st.integers(1, 500)), data=st.data())
    def store(self, parcel, data):
        item = parcel.weight + data.draw(st.integers(self.least, 5000))
        note(item)
        with suppress(Failed, Unknown):
            self.cluster.call("put", item)
            self.stored[item] = parcel
        return item

    @rule(item=consumes(parcels))
    def fetch(self, item):
        with suppress(Failed, Unknown):
            assert item not in self.stored or item in self.cluster.call("read"), "lost"


def fail(factory, phases=tuple(Phase), **options):
    with use(ExploreOptions(seed=1, examples=100, **options)), pytest.raises(AssertionError) as caught:
        run_state_machine_as_test(factory, settings=settings(database=None, deadline=None, phases=phases))
    (path,) = Path(".killpoint").glob("*.json")
    return "\n".join(getattr(caught.value, "__notes__", [str(caught.value)])), path


@pytest.fixture(autouse=True)
def short_shrinking(monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "60")
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 200)


@pytest.mark.smoke
def test_a_failed_check_is_shrunk_and_survives_a_new_rule_but_is_unknown_without_its_machine():
    report, path = fail(Growing)
    assert "confirmed in a fresh process" in report
    run = killpoint.load(path)
    assert (run.comparison, run.identical) == ("same failure", True)
    assert len(run.schedule.actions) <= 3
    marked = [(row.text, row.mark) for row in run.explain().story.rows if row.mark]
    assert marked == [("never_shrinks does not hold", "fails")]
    assert "reports size=" in run.explain().story.rows[-2].text
    assert run.what_if(without="kill").failure is None

    class Extended(Growing):
        @rule()
        def idle(self):
            pass

    assert "never_shrinks fails" in fail(Extended, replay=path)[0]
    path.write_text(path.read_text().replace(":Growing", ":Gone"))
    assert killpoint.load(path).comparison == "unknown"


def test_a_printed_run_says_why_it_is_unknown():
    _, path = fail(Growing)
    path.write_text(path.read_text().replace(":Growing", ":Gone"))
    run = killpoint.load(path)
    (unknown,) = [verdict for verdict in run.verdicts if verdict.status == "unknown"]
    assert unknown.reason.rstrip(".") in str(run)


def test_the_command_explore_names_the_saved_failure_of_a_machine_that_it_cannot_judge(capsys, monkeypatch):
    _, path = fail(Growing)
    path.write_text(path.read_text().replace(":Growing", ":Gone"))
    monkeypatch.setattr("killpoint.cli.explore.MINUTE", 0.1)
    main(["explore", f"{__file__}:Shelf", "--jobs=1", "--out", str(path.parent)])
    assert f"{path} does not fail here.  Run the test of its state machine" in capsys.readouterr().err


def test_bundles_objects_and_draws_are_shrunk_and_replayed():
    report, path = fail(lambda: Modelled(1000))
    assert "state.fetch(item=parcels_0)" in report
    run = killpoint.load(path)
    assert run.identical
    assert [step.describe() for step in run.schedule.steps] == [
        "state.prepare(first=3)",
        "parcels_0 = state.store(data=data(), parcel=Parcel(weight=1)), drawing 1000",
        "state.fetch(item=parcels_0)",
    ]
    assert run.what_if(without="kill").record.status == "valid"
    path.write_text(path.read_text().replace('"rule": "store"', '"rule": "gone"'))
    assert killpoint.load(path).comparison == "unknown"


def test_secret_arguments_are_replayed_without_being_saved(monkeypatch):
    secrets = ("hunter2Zq81xx", "Tk55aaBB99ccDD")
    monkeypatch.setenv("API_TOKEN", secrets[1])

    class Login(ClusterMachine):
        scenario = Shelf

        @initialize(password=st.just(secrets[0]), header=st.just(secrets[1]))
        def log_in(self, password, header):
            if (password, header) == secrets:
                raise AssertionError

    report, path = fail(Login, [Phase.generate])
    assert not any(secret in report + path.read_text() for secret in secrets)
    assert killpoint.load(path).comparison == "same failure"


def test_an_argument_whose_repr_raises_still_reaches_its_rule():
    class Unprintable:
        def __repr__(self):
            raise RuntimeError

    class Taking(ClusterMachine):
        scenario = Shelf

        @initialize(value=st.builds(Unprintable))
        def take(self, value):
            del value
            raise AssertionError

    assert "state.take(value=<Unprintable>)" in fail(Taking, [Phase.generate])[0]


@pytest.mark.parametrize("recovers", [False, True])
def test_an_assertion_in_teardown_is_replayed(recovers):
    class Late(ClusterMachine):
        scenario = Shelf

        def teardown(self):
            if recovers:
                super().teardown()
            assert len(self.cluster.history.operations) < 2

    assert killpoint.load(fail(Late, [Phase.generate])[1]).comparison == "same failure"


@pytest.mark.slow
def test_the_command_replays_a_machine_that_needs_a_fixture(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=":")
    Path("test_shelf.py").write_text(
        "from test_machine_failures import Modelled, Phase, pytest, run_state_machine_as_test, settings\n"
        "@pytest.fixture(params=[7])\n"
        "def least(request):\n"
        "    return request.param\n"
        "def test_shelf(least):\n"
        "    idle = type('Modelled', (Modelled,), {'fetch': None})\n"  # an earlier machine with the same name
        "    run_state_machine_as_test(lambda: idle(least), settings=settings(max_examples=3))\n"
        "    run_state_machine_as_test(lambda: Modelled(least), settings=settings(phases=[Phase.generate]))\n"
    )
    subprocess.run([sys.executable, "-m", "pytest", "--killpoint-seed=1"], check=False)
    (path,) = Path(".killpoint").glob("*.json")
    ended = subprocess.run([sys.executable, "-m", "killpoint", "replay", "--json", path], check=False, stdout=subprocess.PIPE)
    replayed = json.loads(ended.stdout)
    assert (replayed["comparison"], replayed["identical"]) == ("same failure", True)


def test_a_class_with_its_own_init_replays_without_the_generate_phase():
    class Counting(ClusterMachine):
        scenario = Shelf

        def __init__(self):
            super().__init__()
            self.limit = 1

        @invariant()
        def stays_below_the_limit(self):
            assert len(self.cluster.history.operations) < self.limit

    _, path = fail(Counting, [Phase.generate])
    try:
        fail(Counting, [Phase.explicit], corpus=path.parent)
    except SkipTest:
        pytest.fail("the saved failure was not replayed")


def test_a_failure_that_happens_once_is_reported_unshrunk_and_its_file_never_passes():
    calls, cleaned = count(), []

    class Flaky(ClusterMachine):
        scenario = Shelf

        @rule()
        def stumble(self):
            self.has_failed = next(calls) == 2
            assert not self.has_failed

        def teardown(self):
            super().teardown()
            cleaned.append(getattr(self, "has_failed", False))

    report, path = fail(Flaky)
    for part in ("stumble fails", "Not shrunk, because", "state.stumble()", "state that outlives a run"):
        assert part in report
    assert any(cleaned)
    assert killpoint.load(path).comparison == "unknown"
    with pytest.raises(SkipTest, match="cannot be repeated"):
        fail(Flaky, replay=path)


def test_a_property_that_fails_through_the_side_effect_of_a_rule_keeps_that_rule():
    broken = []

    async def serve(host):
        while True:
            (await host.receive()).reply(())
            assert not broken

    class Breaking(ClusterMachine):
        scenario = type("Fragile", (Shelf,), {"hosts": {"n1": serve}})

        @rule()
        def damage(self):
            broken.append(True)

        def teardown(self):
            try:
                super().teardown()
            finally:
                broken.clear()

    report, path = fail(Breaking)
    assert "Shrunk from" in report
    assert report.partition("Timeline")[0].count("state.damage()") == 1
    assert "NoCrash fails" in fail(Breaking, replay=path)[0]


def test_a_machine_that_chooses_its_scenario_when_created_finds_the_bug():
    class Late(Growing):
        def __init__(self):
            super().__init__()
            self.scenario = Other

    class Other(Shelf):
        pass

    with pytest.raises(AssertionError) as caught:
        run_state_machine_as_test(Late, settings=settings(database=None, deadline=None, derandomize=True, phases=[Phase.generate]))
    assert caught.traceback[-1].name == "never_shrinks"


def test_what_if_says_when_a_moved_fault_waits_for_a_rule():
    class Filled(Growing):
        @initialize()
        def fill(self):
            for item in (1, 2):
                with suppress(Failed, Unknown):
                    self.cluster.call("put", item)

    run = killpoint.load(fail(Filled)[1])
    assert "waited for the end of a rule" in run.what_if("kill", at=0.0005).stale
    assert run.what_if("kill", at=0.5).stale is None
    assert [row["effect"] for row in run.sweep("kill", at=[0.0005, 0.5])] == ["postponed", "struck"]


def test_what_if_refuses_to_change_the_fault_of_a_rule():
    class Killing(ClusterMachine):
        scenario = Shelf

        @initialize()
        def crash(self):
            self.kill("n1")
            assert not self.cluster.down

    run = killpoint.load(fail(Killing, [Phase.generate])[1])
    for change in ({"without": "kill"}, {"at": 2}, {"duration": 1}):
        with pytest.raises(ValueError, match="a rule injects the fault 0"):
            run.what_if(**change)
    with pytest.raises(ValueError, match="a rule injects the fault 0"):
        run.sweep(at=[1, 2])


def test_the_report_has_the_notes_of_the_shrunk_run_only():
    class Noting(ClusterMachine):
        scenario = Shelf
        total = 0

        @rule()
        def add(self):
            self.total += 1
            note(f"total {self.total}")

        @invariant()
        def is_small(self):
            if self.total == 2:
                note("too\x1b large")
            assert self.total < 2

    report, path = fail(Noting)
    for text in (report, fail(Noting, replay=path)[0]):
        assert text.endswith("Notes:\n    total 1\n    total 2\n    too\\x1b large")


def test_a_failed_property_has_the_notes_of_its_first_run():
    async def crash(host):
        await host.receive()
        raise ValueError

    class Noting(ClusterMachine):
        scenario = type("Crashing", (Shelf,), {"hosts": {"n1": crash}})

        @initialize()
        def prepare(self):
            note("prepared")

    assert fail(Noting, [Phase.generate])[0].endswith("before shrinking:\n    prepared")


def test_a_falsy_exception_of_a_precondition_fails_the_test_with_its_notes():
    class EmptyError(AssertionError):
        def __len__(self):
            return 0

    def refuse(_machine):
        raise EmptyError

    class Refusing(ClusterMachine):
        scenario = Shelf

        @initialize()
        def prepare(self):
            note("prepared")

        @precondition(refuse)
        @rule()
        def never(self):
            pass

    report, path = fail(Refusing)
    for text in (report, fail(Refusing, replay=path)[0]):
        assert text.endswith("Notes:\n    prepared")
