"""A `ClusterMachine` divides its work between the schedules of `explore` and the runs that Hypothesis draws."""
# ruff: noqa: RUF012

from array import array
from collections import Counter
from contextlib import suppress

import pytest
import trio
from hypothesis import Phase, assume, settings
from hypothesis.stateful import initialize, invariant, rule
from small_systems import Correct

from killpoint import ClusterMachine, Scenario, ScenarioError, Unknown, faults, operation, unique
from killpoint.explore import generate
from killpoint.explore.campaign import search
from killpoint.explore.support.limits import Length, Reason
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.explore.support.shortening import Shortener
from killpoint.sim.recovery import hangs
from killpoint.sim.session import Session
from killpoint.testing.errors import PropertyFailedError
from killpoint.testing.machines.search.allotment import AIMED, EXPLORED, FREE, MIXED, Allotment, RunResult, choose_shares
from killpoint.testing.machines.search.failed_run import FailedRun
from killpoint.testing.machines.search.progress import Progress

pytestmark = pytest.mark.medium


@pytest.fixture
def records(monkeypatch):
    found, add = [], Progress.add
    monkeypatch.setattr(Progress, "add", lambda self, record: (found.append(record), add(self, record)))
    return found


def explore(kind, examples, **more):
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate])
    options = ExploreOptions(seed=1, seed_source="killpoint", examples=examples, **more)
    with use(options):
        kind.TestCase("runTest").runTest()
    return options.notes


class Plain(ClusterMachine):
    scenario = Correct


class Watching(Plain):
    @invariant()
    def time_is_not_negative(self):
        assert self.cluster.now >= 0


class Writing(Watching):
    @rule()
    def write(self):
        with suppress(Unknown):
            self.cluster.call("write")


class Ending(Writing):
    def teardown(self):
        super().teardown()


class OnlyWriter(Writing):
    call_write = None


def divide(kind, works, runs=400):
    """Return the part of the work that each row gets, if its runs have these works."""
    results, spent = {}, Counter()
    allotment = Allotment(kind, 1, choose_shares(kind), results)
    for number in range(runs):
        row = allotment.find_turn(number).row
        results[number] = RunResult(works[row], None, is_unrepeatable=False)
        spent[row] += works[row]
    return {row: work / spent.total() for row, work in spent.items()}


@pytest.mark.parametrize("costly", [EXPLORED, AIMED, MIXED])
def test_the_schedules_of_explore_get_half_of_the_work_whatever_the_runs_cost(costly):
    works = dict.fromkeys([FREE, EXPLORED, AIMED, MIXED], 50_000) | {costly: 500_000}
    assert divide(Writing, works)[EXPLORED] == pytest.approx(0.5, abs=0.03)


def test_they_get_nearly_all_without_rules_and_none_without_standard_writes():
    works = dict.fromkeys([FREE, EXPLORED, AIMED, MIXED], 50_000)
    assert divide(Watching, works)[EXPLORED] > 0.9
    assert EXPLORED not in divide(OnlyWriter, works)


def test_a_plan_does_not_depend_on_how_early_it_is_made():
    results = {}
    early = Allotment(Writing, 1, choose_shares(Writing), results)
    for number in range(40):
        ahead = number
        while early.find_turn(ahead) is not None:
            ahead += 1
        results[number] = RunResult(number * 7919 % 20_000, None, is_unrepeatable=False)
    late = Allotment(Writing, 1, choose_shares(Writing), results)
    assert ahead > 48
    assert [early.find_turn(number) for number in range(40)] == [late.find_turn(number) for number in range(40)]


@pytest.mark.parametrize("kind", [Plain, Writing, Ending])
def test_the_schedules_of_explore_run_unchanged_and_in_order(kind, records):
    digests = []
    search(Correct, seed=1, examples=4, each=lambda _, record: digests.append(record.digest))
    explore(kind, 16)
    assert list(dict.fromkeys(record.digest for record in records if record.digest in digests)) == digests


def test_an_invariant_costs_no_second_run(monkeypatch):
    explore(Plain, 4, nemesis="single-faults")  # takes the measurements
    opened, open_session = Counter(), Session._kp_open
    for kind in (Plain, Watching):
        monkeypatch.setattr(Session, "_kp_open", lambda *given, kind=kind: (opened.update([kind]), open_session(*given))[1])
        explore(kind, 4, nemesis="single-faults")
    assert opened[Watching] == opened[Plain]


@pytest.mark.parametrize("is_late", [False, True], ids=["after an action", "during recovery"])
def test_an_invariant_fails_in_a_schedule_of_explore(is_late):
    class Nervous(Plain):
        @invariant()
        def is_calm(self):
            has_recovered = any(getattr(event, "kind", "") == "calm" for event in self.cluster.history)
            assert not (has_recovered if is_late else self.cluster.history.operations and not has_recovered), "not calm"

    with pytest.raises(AssertionError, match="not calm") as caught:
        explore(Nervous, 1, nemesis="single-faults")
    assert "is_calm fails" in "\n".join(caught.value.__notes__)
    assert Nervous.failing.schedule.machine.check == "is_calm"


def test_an_invariant_that_makes_calls_is_checked_in_those_schedules_too():
    class Calling(Plain):
        @invariant()
        def reads_during_a_pause(self):
            if self.cluster.paused:
                with suppress(Unknown):
                    self.cluster.call("read")
                pytest.fail("it has read")

    with pytest.raises(pytest.fail.Exception, match="it has read"):
        explore(Calling, 8, nemesis="single-faults")


def test_a_schedule_keeps_its_time_limit_if_the_engine_has_to_follow_it(monkeypatch):
    class Waiting(Plain):
        @invariant()
        def waits(self):
            self.cluster.advance(0.001)

    cutoffs, start = [], Shortener.start
    monkeypatch.setattr(Shortener, "start", lambda self, **given: (cutoffs.append(start(self, **given)), cutoffs[-1])[1])
    monkeypatch.setattr(Length, "find_reason", lambda _self, schedules, _seconds: Reason.USUAL_TIME if schedules >= 2 else None)
    explore(Waiting, None, nemesis="single-faults", profile_given=True)
    assert cutoffs[-1].limit is not None


def read_or(cluster, default):
    try:
        return cluster.call("read")
    except:  # noqa: E722  # as users write it
        return default


def test_a_bare_except_does_not_hide_an_invariant_from_those_schedules():
    class Catching(Plain):
        @invariant()
        def never_reads(self):
            assert read_or(self.cluster, "nothing") == "nothing", "it has read"

    with pytest.raises(AssertionError, match="it has read"):
        explore(Catching, 2, nemesis="single-faults")


def test_a_refused_call_does_not_fail_an_invariant_with_a_bare_except():
    class Catching(Plain):
        @invariant()
        def reads_at_first(self):
            if not self.cluster.history.operations:
                assert read_or(self.cluster, "nothing") != "nothing"

    explore(Catching, 2, nemesis="single-faults")


def test_a_schedule_that_assume_rejects_gives_way_to_another_run(records):
    class Choosy(Plain):
        @invariant()
        def has_few_calls(self):
            assume(len(self.cluster.history.operations) < 2)

    explore(Choosy, 2)
    assert len(records) == 2


def make_resetting(*, has_bug):
    """Return a machine whose `__init__` empties a store outside the hosts."""
    store = array("q")  # runs do not undo the changes of an array

    async def serve(host):
        while True:
            message = await host.receive()
            assert message.body not in store, "an earlier run has left this key"
            store.append(message.body)
            if has_bug and len(store) == 2:
                raise RuntimeError("the second key")
            message.reply(None)

    class Keys(Scenario):
        hosts = {"db": serve}
        tolerates = 1
        faults = faults.pauses()
        message_noise = ()
        waive = ["shared-state"]

        @operation(key=unique)
        async def put(self, client, key):
            await client.request("db", key, timeout=1.0)

    class Resetting(ClusterMachine):
        scenario = Keys

        def __init__(self):
            super().__init__()
            store.clear()

    return Resetting


def test_a_rerun_without_faults_gets_a_new_machine():
    explore(make_resetting(has_bug=False), 2, nemesis="single-faults")


def test_a_failure_keeps_the_machine_that_resets_its_state():
    kind = make_resetting(has_bug=True)
    with pytest.raises(PropertyFailedError, match="the second key"):
        explore(kind, 2, nemesis="poisson")
    assert kind.failing.schedule.machine is not None


async def tired(host, *, answers):
    for _ in range(answers):
        (await host.receive()).reply("pong")
    await trio.sleep_forever()


def make_pings(answers):
    async def serve(host):
        await tired(host, answers=answers)

    class Pings(Scenario):
        hosts = {"db": serve}
        tolerates = 1
        faults = faults.pauses()

        @operation()
        async def ping(self, client):
            return await client.request("db", None, timeout=1.0)

    return Pings


class Pinging(ClusterMachine):
    @rule()
    def wait(self):
        self.cluster.advance(0.1)


class Prepared(Pinging):
    @initialize()
    def prepare(self):
        self.cluster.advance(0.1)


class Cleaning(Pinging):
    def teardown(self):
        super().teardown()


@pytest.mark.parametrize("rules", [Pinging, Prepared, Cleaning])
def test_a_hang_without_faults_is_judged(rules):
    correct = type("Rules", (rules,), {"scenario": make_pings(10**9)})
    assert "without faults" not in explore(correct, 4).get("doubts", "")
    with pytest.raises(PropertyFailedError, match="NoHang"):
        explore(type("Rules", (rules,), {"scenario": make_pings(2)}), 1, nemesis="single-faults")


def test_a_hang_is_proved_once_and_the_progress_names_its_probe(monkeypatch):
    class Tiring(ClusterMachine):
        scenario = type("Undisturbed", (make_pings(2),), {"faults": faults.FaultMix(), "message_noise": ()})
        call_ping = None

        @rule()
        def ping(self):
            with suppress(Unknown):
                self.cluster.call("ping")

    proofs, activities, check = [], set(), hangs.fail
    monkeypatch.setattr(hangs, "fail", lambda *arguments: (proofs.append(None), check(*arguments))[1])
    monkeypatch.setattr(Progress, "show", lambda self: activities.add(self.suspicions.describe_probing()))
    found = []
    monkeypatch.setattr(FailedRun, "reproduce", lambda self, reproduce=FailedRun.reproduce: (reproduce(self), found.append(len(proofs)))[0])
    with pytest.raises(PropertyFailedError, match="NoHang"):
        explore(Tiring, 8)
    assert found == [1]
    assert ", probing ping for NoHang" in activities


def test_the_first_run_is_drawn_like_the_others(records):
    explore(Writing, 1)
    assert len({type(action) for action in records[-1].schedule.actions}) > 1


def test_a_schedule_that_is_drawn_by_a_run_is_drawn_once_for_two_rows(monkeypatch, records):
    drawn, draw = Counter(), generate.draw_schedule
    monkeypatch.setattr(generate, "draw_schedule", lambda *given, **named: (drawn.update([given[1:3]]), draw(*given, **named))[1])
    explore(Writing, 8)
    assert drawn[1, 0] == 1


@pytest.mark.parametrize(("kind", "nemesis"), [(Writing, "poisson"), (Ending, "poisson"), (OnlyWriter, "single-faults")])
def test_a_nemesis_narrows_every_run(kind, nemesis, records):
    explore(kind, 6, nemesis=nemesis)
    assert {record.nemeses[0] for record in records} == {nemesis}


def test_a_nemesis_is_refused_if_the_machine_follows_no_schedule():
    with pytest.raises(ScenarioError, match=r"no rule follow_schedule.*machine\(\.\.\.\)"):
        explore(type("Free", (Plain,), {"follow_schedule": None}), 1, nemesis="poisson")


def test_only_a_machine_without_rules_needs_a_source_for_every_argument():
    class Named(Correct):
        properties = ()

        @operation()
        async def greet(self, client, name):
            return name

    class Greeting(ClusterMachine):
        scenario = Named

        @rule()
        def greet(self):
            with suppress(Unknown):
                assert self.cluster.call("greet", name="ash") == "ash"

    assert "4 schedules" in explore(Greeting, 4)["summary"]
    with pytest.raises(ScenarioError, match="does not say how to draw it"):
        explore(type("Standard", (ClusterMachine,), {"scenario": Named}), 4)
