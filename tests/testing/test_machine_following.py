"""A `ClusterMachine` follows the schedules of `explore`, and names the usual mistakes in rules."""

from contextlib import suppress

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import invariant, rule
from small_systems import Correct, replica

from killpoint import Call, Cluster, ClusterMachine, Inject, Scenario, ScenarioError, Schedule, Unknown, faults, operation
from killpoint.explore.generate import Generated, survey_single_faults
from killpoint.explore.nemeses.long_runs import nemesis as long_runs
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Available, Status, Verdict
from killpoint.sim.session import run
from killpoint.testing.machines.runs import following
from killpoint.testing.machines.search import allotment
from killpoint.testing.machines.search.progress import Progress

pytestmark = pytest.mark.medium


@pytest.fixture
def records(monkeypatch):
    found, add = [], Progress.add
    monkeypatch.setattr(Progress, "add", lambda self, record: (found.append(record), add(self, record)))
    return found


def explore(kind, examples, *phases, **more):
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate, *phases])
    options = ExploreOptions(seed=1, seed_source="killpoint", examples=examples, **more)
    with use(options):
        kind.TestCase("runTest").runTest()
    return options.notes


class Plain(ClusterMachine):
    scenario = Correct


class Watched(Plain):
    @invariant()
    def time_is_not_negative(self):
        assert self.cluster.now >= 0


@pytest.mark.smoke
def test_rules_come_between_the_actions_and_unique_values_keep_rising(records, monkeypatch):
    monkeypatch.setattr(allotment, "_BESIDE_CALLS", {allotment.MIXED: 1})
    interleaved = []

    class Writing(Plain):
        @rule()
        def write(self):
            interleaved.append(self._kp_has_actions_left())
            with suppress(Unknown):
                self.cluster.call("write")

    explore(Writing, 14)
    assert any(interleaved)
    for record in records:
        values = [each.argument for each in record.history.operations if each.function == "write"]
        assert values == sorted(set(values))
        assert run(record.schedule, Correct).digest == record.digest


def test_a_schedule_that_has_failed_while_it_was_drawn_is_followed_unchanged(monkeypatch):
    async def serve(host):
        while True:
            message = await host.receive()
            assert message.body != "fire"
            message.reply(None)

    class Trap(Scenario):
        hosts = {"n1": serve}  # noqa: RUF012

        @operation(word=["wait"])
        async def say(self, client, word):
            await client.request("n1", word, timeout=1.0)

    words = enumerate([*["wait"] * 7, "fire"], 1)
    schedule = Schedule("Trap", seed=0, actions=tuple(Call(float(at), "c1", "say", {"word": word}) for at, word in words))
    monkeypatch.setattr(following, "generate_named", lambda *_arguments, **_keywords: Generated(schedule, (), run(schedule, Trap)))
    generated = following.draw_followed.__wrapped__(Trap, None, None, 0, 0, (), None)
    with pytest.raises(AssertionError, match="NoCrash"), Cluster.from_schedule(Trap, schedule.replace(actions=())) as cluster:  # noqa: PT012
        follower = following.Follower(cluster, generated, interleaves=True)
        assert not follower.interleaves
        for action in follower.take_part(lambda: False):
            follower.apply(action)


def test_an_invariant_sees_a_passing_fault_and_is_shrunk_to_it(monkeypatch):
    class Nervous(Plain):
        @invariant()
        def no_link_is_cut(self):
            assert not self.cluster.cuts, "a cut"

    monkeypatch.setenv("KILLPOINT_SHRINKING", "60")
    with pytest.raises(AssertionError, match="a cut") as caught:
        explore(Nervous, 6, Phase.shrink)
    notes = "\n".join(caught.value.__notes__)
    assert "no_link_is_cut fails" in notes
    assert " to 1 (" in notes


def test_an_init_that_forgets_its_base_is_named():
    class Forgetful(Plain):
        def __init__(self):
            self.model = {}

    with pytest.raises(ScenarioError, match=r"Forgetful.__init__ .* call super\(\).__init__\(\)"):
        explore(Forgetful, 1)


def test_an_uncaught_unknown_gets_its_remedy():
    class Careless(Plain):
        @rule()
        def read(self):
            self.pause("n1")
            self.cluster.call("read")

    with pytest.raises(Unknown, match=r"read\(\) did not catch Unknown.*suppress"):
        explore(Careless, 20)


async def answer_by_send(host):
    host.observe(role="leader")
    while True:
        message = await host.receive()
        if message.body == "send":
            host.send(message.sender, "pong")
        elif message.body == "reply":
            message.reply("pong")


class Pings(Scenario):
    hosts = {"db": answer_by_send}  # noqa: RUF012

    @operation(how=["reply"])
    async def ping(self, client, how):
        return await client.request("db", how, timeout=1.0)


def test_a_name_that_no_host_observes_is_a_doubt():
    class Misspelt(ClusterMachine):
        scenario = Pings

        @invariant()
        def at_most_one_leader(self):
            assert len(self.cluster.find(rol="leader") + self.cluster.find(role="follower")) <= 1

    doubts = explore(Misspelt, 4)["doubts"]
    assert "find(rol=...)" in doubts
    assert "find(role=...)" not in doubts


def test_only_a_request_that_is_answered_by_send_gets_that_advice():
    cluster = Cluster(Pings)
    with pytest.raises(Unknown, match=r"unread message from db; .*reply\(\)"):
        cluster.call("ping", "send")
    with pytest.raises(Unknown, match=r"^timed out$"):
        cluster.call("ping", "ignore")
    cluster.close()


def test_the_check_of_availability_does_not_call_an_operation_whose_rule_is_removed(records):
    class Promising(Correct):
        liveness = (Available(within=30),)
        waive = ("never-written",)

    class Reading(ClusterMachine):
        scenario = Promising
        call_write = None

    explore(Reading, 13)
    assert {each.function for record in records for each in record.history.operations} == {"read"}


@pytest.mark.parametrize(("at", "pauses"), [(2.3, 1), (4.5, 2)])
def test_a_followed_fault_is_left_out_only_if_it_would_add_to_the_fault_of_a_rule(at, pauses):
    class Limited(ClusterMachine):
        scenario = type("Brief", (Correct,), {"faults": faults.pauses(longest=2.0)})

    state = Limited()
    state.start(schedule=(1, 0))
    state.pause("n2")
    state.follow_schedule([Inject(at, faults.Pause(target="n2", duration=2.0))])
    assert len(state.cluster.schedule.actions) == pauses
    state.teardown()


@pytest.mark.parametrize(
    "body", [{}, {"run_long": None}, {"run_long": lambda _self, _variant: None}], ids=["kept", "removed", "overridden"]
)
def test_single_faults_have_long_outages_only_with_the_standard_run_long(body):
    class Lonely(Correct):
        hosts = {"n1": replica}  # noqa: RUF012
        faults = faults.kills() | faults.pauses()

    drawn = type("Steps", (ClusterMachine,), {"scenario": Lonely, **body})._kp_find_drawn_scenario()
    names = survey_single_faults(drawn, 1, float("inf"), mutant=None, budget=ClusterMachine.budget)[0]
    assert "kill n1" in names
    assert any("120 s" in name for name in names) == (not body)


class Acting(Watched):
    @rule()
    def wait(self):
        self.cluster.advance(0.1)


class Ending(Watched):
    def teardown(self):
        super().teardown()


@pytest.mark.long_runs
@pytest.mark.parametrize(("kind", "waits"), [(Watched, False), (Acting, False), (Ending, True)])
def test_a_long_run_waits_to_catch_up_only_if_a_teardown_may_check_its_final_state(kind, waits, records, monkeypatch):
    monkeypatch.setattr(long_runs, "_choose_budget", lambda _ctx: 2_000)
    explore(kind, 2, nemesis="long-runs")
    followed = records[1]
    assert (followed.nemeses, followed.schedule.catch_up) == (("long-runs",), waits)
    assert run(followed.schedule, Correct).digest == followed.digest


class Lagging:
    """Holds only 100 s after the faults have ended."""

    name = "Lagging"
    judges_final_state = True
    calm = time = 0.0

    def start(self):
        return Lagging()

    def feed(self, event):
        self.time = event.time
        if getattr(event, "kind", "") == "calm":
            self.calm = event.time

    def finish(self):
        is_late = self.time - self.calm < 100
        return Verdict(self.name, Status.INVALID if is_late else Status.VALID, "it is behind")


def declare_lagging_machine(base, seconds):
    """Return a machine whose invariant holds only if the final call comes that long after the faults."""

    class Slow(Correct):
        properties = ()

        @operation(final=True)
        async def look(self, client):
            pass

    class Waiting(base):
        scenario = Slow

        @invariant()
        def has_caught_up(self):
            history = self.cluster.history
            calm = [event.time for event in history if getattr(event, "kind", "") == "calm"]
            if calm:
                assert all(call.invoked_at > calm[0] + seconds for call in history.operations if call.function == "look")

    return Waiting


@pytest.mark.long_runs
@pytest.mark.parametrize("base", [Watched, Acting])
def test_a_long_run_whose_invariant_fails_on_a_final_call_is_repeated_with_time_to_catch_up(base, records, monkeypatch):
    monkeypatch.setattr(long_runs, "_choose_budget", lambda _ctx: 2_000)
    explore(declare_lagging_machine(base, 100), 2, nemesis="long-runs")
    assert [(each.failure, each.schedule.catch_up) for each in records] == [(None, True)] * 2


@pytest.mark.long_runs
def test_an_invariant_that_fails_after_the_time_to_catch_up_fails_the_test(records, monkeypatch):
    monkeypatch.setattr(long_runs, "_choose_budget", lambda _ctx: 500)
    with pytest.raises(AssertionError, match=r"has_caught_up\(\) failed in the recovery phase"):
        explore(declare_lagging_machine(Watched, 10**6), 1, nemesis="long-runs")
    assert [each.schedule.catch_up for each in records] == [True]


@pytest.mark.long_runs
def test_a_long_run_that_needs_time_to_catch_up_is_repeated_with_it_and_counted_once(records, monkeypatch):
    monkeypatch.setattr(long_runs, "_choose_budget", lambda _ctx: 2_000)

    class Slow(Correct):
        properties = (Lagging(),)

        @operation(final=True)
        async def look(self, client):
            pass

    class Waiting(Acting):
        scenario = Slow

    explore(Waiting, 2, nemesis="long-runs")
    assert [(each.failure, each.schedule.catch_up) for each in records] == [(None, True)] * 2
