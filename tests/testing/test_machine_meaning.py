"""A machine shrinks, prints, stores and checks what it would under Hypothesis alone."""

import json
import random
import re
import shutil
import textwrap
from contextlib import suppress
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import Path
from unittest import SkipTest

import pytest
import trio
from hypothesis import Phase, reproduce_failure, settings
from hypothesis import strategies as st
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.stateful import Bundle, initialize, invariant, multiple, precondition, rule, run_state_machine_as_test

import killpoint
from killpoint import Cluster, ClusterMachine, Failed, Scenario, Unknown, faults, machine, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.machines.search.failed_run import hash_rules

pytestmark = pytest.mark.medium

Colour = Enum("Colour", "RED GREEN BLUE")


async def keep_items(host):
    items = []
    while True:
        host.observe(size=len(items), boots=host.incarnation)
        message = await host.receive()
        message.reply(tuple(items))
        items = [] if message.body is None else [*items, message.body]


class Basket(Scenario):
    hosts = dict.fromkeys(["n1"], keep_items)
    tolerates = 1
    faults = faults.kills()

    @operation(item=[1])
    async def put(self, client, item):
        return await client.request("n1", item, timeout=0.2)

    @operation(final=True)
    async def drain(self, client):
        return await client.request("n1", None, timeout=0.2)


class Short(ClusterMachine):
    scenario = Basket
    hand_over = None


class Calm(ClusterMachine):
    scenario = type("Calm", (Basket,), {"faults": Scenario.faults, "waive": ["no-faults"]})
    call_put = None

    @initialize()
    def start(self):
        super().start()


@pytest.fixture(autouse=True)
def quick_reports(monkeypatch, tmp_path):
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 500)
    monkeypatch.setattr("sys.executable", str(tmp_path / "missing"))  # a fresh process cannot load a local class


def check(factory, options=(), **changes):
    chosen = {"database": None, "max_examples": 30, "stateful_step_count": 10} | changes
    given = ExploreOptions(**{"seed": 1, **dict(options)})
    with use(given):
        run_state_machine_as_test(factory, settings=settings(settings.get_profile("default"), **chosen))
    return given.notes


def fail(factory, options=(), **changes):
    with pytest.raises(AssertionError) as caught:
        check(factory, options, **changes)
    return "\n".join([str(caught.value), *getattr(caught.value, "__notes__", [])])


def find_file():
    (path,) = Path(".killpoint").glob("*.json")
    return path


@pytest.mark.parametrize(
    ("strategy", "is_bad", "expected"),
    [
        (st.floats(0, 1e9), lambda value: value > 6, 7.0),
        (st.binary(), lambda value: len(value) > 1, bytes(2)),
        (st.dates(), lambda value: value.year > 2040, date(2041, 1, 1)),
        (st.decimals(0, 99, places=1), lambda value: value > 3, Decimal("3.1")),
    ],
)
def test_hypothesis_shrinks_an_argument_of_any_strategy(strategy, is_bad, expected):
    assert shrink_argument(strategy, is_bad) == expected


def test_hypothesis_shrinks_the_values_of_a_dictionary():
    shrunk = shrink_argument(st.dictionaries(st.sampled_from(Colour), st.text()), lambda value: Colour.BLUE in value)
    assert Colour.BLUE in shrunk
    assert set(shrunk.values()) == {""}  # Hypothesis alone also often keeps other keys


def shrink_argument(strategy, is_bad):
    seen = []

    class Taking(Calm):
        @rule(value=strategy)
        def take(self, value):
            seen.append(value)
            assert not is_bad(value)

    fail(Taking)
    assert killpoint.load(find_file()).comparison == "same failure"
    return seen[-1]


def test_the_values_of_a_random_and_of_a_function_are_shrunk_and_replayed():
    class Rolling(Calm):
        @rule(dice=st.randoms(use_true_random=False), function=st.functions(returns=st.integers(0, 900)))
        def roll(self, dice, function):
            rolls = dice.randint(0, 900), function(), dice.randint(0, 900)
            assert min(rolls) < 5, rolls

    assert fail(Rolling).startswith("(5, 5, 5)")


def test_the_drawn_argument_of_an_operation_is_shrunk():
    async def refuse_long(host):
        while True:
            message = await host.receive()
            assert len(message.body) < 3
            message.reply(None)

    class Sending(Scenario):
        hosts = dict.fromkeys(["n1"], refuse_long)

        @operation(body=st.binary())
        async def send(self, client, body):
            await client.request("n1", body, timeout=0.2)

    fail(machine(Sending))
    (call,) = killpoint.load(find_file(), Sending).schedule.actions
    assert call.arguments == {"body": bytes(3)}


def test_a_saved_argument_keeps_its_value_when_its_strategy_changes():
    def build(colours):
        class Painting(Calm):
            @rule(colour=st.sampled_from(colours))
            def paint(self, colour):
                assert colour is not Colour.BLUE

        return Painting

    fail(build(list(Colour)))
    assert "paint fails" in fail(build(list(Colour)[::-1]), {"replay": find_file()})


def test_a_saved_draw_survives_a_new_item_and_a_skipped_step_is_named():
    class Picking(Calm):
        words = ("a", "bad")
        picked = None

        @precondition(lambda self: self.words)
        @rule(data=st.data())
        def pick(self, data):
            self.picked = data.draw(st.sampled_from(self.words))

        @invariant()
        def is_good(self):
            assert self.picked != "bad"

    fail(Picking)
    Picking.words = ("a", "b", "bad")
    assert "is_good fails" in fail(Picking, {"replay": find_file()})
    Picking.words = ()
    with pytest.raises(SkipTest, match="leaves out a call of pick"):
        check(Picking, {"replay": find_file()})


class Remembering(Short):
    days = Bundle("days")

    @rule(target=days, data=st.data())
    def store(self, data):
        day = data.draw(st.dates())
        with suppress(Failed, Unknown):
            self.cluster.call("put", day)
            return multiple(day)
        return multiple()

    @rule(day=days)
    def recall(self, day):
        with suppress(Failed, Unknown):
            assert day in self.cluster.call("put", 1), "forgotten"


@pytest.mark.smoke
def test_the_printed_program_and_the_blob_repeat_the_failure():
    report = fail(Remembering, print_blob=True, max_examples=100, stateful_step_count=30)
    program = textwrap.dedent(re.search(r"Program:\n(.*state.teardown\(\))", report, re.DOTALL)[1])
    with pytest.raises(AssertionError, match="forgotten"):
        exec(program, {"Remembering": Remembering})
    version, blob = re.search(r"@reproduce_failure\('(.*)', b'(.*)'\)", report).groups()
    decorated = reproduce_failure(version, blob.encode())(type("Again", (Remembering,), {}))
    again = fail(decorated, {"seed": 2}, phases=[Phase.generate], max_examples=1, stateful_step_count=30)
    assert again.startswith("forgotten")
    assert "@reproduce_failure" not in again


class Counting(Short):
    count = last = 0

    @rule()
    def step(self):
        self.count += 1

    @invariant()
    def is_positive(self):
        assert self.count >= 0

    @invariant()
    def remembers(self):
        assert self.last < 3, "third"
        self.last = self.count


def test_the_program_repeats_a_check_only_if_it_changes_something():
    program = textwrap.dedent(re.search(r"Program:\n(.*state.teardown\(\))", fail(Counting, max_examples=50), re.DOTALL)[1])
    assert program.count("state.is_positive()") == 1
    assert program.count("state.remembers()") >= 4
    with pytest.raises(AssertionError, match="third"):
        exec(program, {"Counting": Counting})


def test_a_factory_makes_one_machine_for_each_example_and_leaves_the_database_alone():
    made, database = [], InMemoryExampleDatabase()

    class Idle(Short):
        @rule()
        def idle(self):
            pass

    def create():
        made.append(Idle())
        return made[-1]

    check(create, max_examples=5, deadline=60_000, database=database)
    assert ["finished" in repr(each.cluster) for each in made] == [True] * 5
    assert not any(database.data.values())


def test_a_factory_reuses_its_database_without_generating():
    database, unseeded = InMemoryExampleDatabase(), {"seed_source": "default"}

    def create():
        return Remembering()

    fail(create, unseeded, database=database, phases=[Phase.generate], max_examples=100, stateful_step_count=30)
    shutil.rmtree(".killpoint")
    with pytest.raises(SkipTest):
        check(create, unseeded, database=database, phases=[Phase.explicit])
    assert "example database" in fail(create, unseeded, database=database, phases=[Phase.reuse])


@pytest.mark.parametrize("as_test_case", [False, True])
def test_a_machine_that_sizes_its_scenario_gets_faults_on_the_added_hosts(as_test_case):
    class Sized(Short):
        def __init__(self):
            super().__init__()
            self.scenario = Basket.sized(hosts=2)

        @invariant()
        def second_is_up(self):
            assert "n2" not in self.cluster.down

    Sized.TestCase.settings = settings(database=None, phases=[Phase.generate])
    test = Sized.TestCase().runTest if as_test_case else lambda: run_state_machine_as_test(Sized)
    with use(ExploreOptions(seed=1)), pytest.raises(AssertionError, match="'n2' not in"):
        test()
    assert killpoint.load(find_file()).comparison == "same failure"


# -- the recovery phase -----------------------------------------------------------------------------


class Filling(Calm):
    count = 0

    @rule()
    def fill(self):
        self.cluster.call("put", 1)
        self.count += 1


@pytest.mark.parametrize("waits", [False, True])
def test_an_invariant_sees_the_final_operation_also_in_a_replay(waits):
    class Reading(Filling):
        def __init__(self):
            super().__init__()
            self.limit = 2

        @invariant()
        def little_is_left(self):
            assert all(len(call.result) < self.limit for call in self.cluster.history.operations if call.function == "drain")
            if waits:
                self.cluster.advance(0.1)

    assert "little_is_left fails" in fail(Reading)
    run = killpoint.load(find_file())
    assert (run.comparison, len(run.schedule.actions)) == ("same failure", 2)


def test_an_invariant_sees_the_restart_in_the_recovery_phase():
    class Killing(Calm):
        @rule()
        def stop(self):
            self.cluster.inject(faults.Kill(target="n1"))

        @invariant()
        def boots_once(self):
            assert not self.cluster.find(boots=2)

    assert "boots_once fails" in fail(Killing)


def test_an_invariant_sees_a_change_in_the_recovery_phase_that_is_not_in_the_history():
    async def lock_later(host):
        await trio.sleep(500)
        await host.disk.write("lock", b"")
        await host.receive()

    class Locking(Scenario):
        hosts = dict.fromkeys(["n1"], lock_later)
        calm = 1000
        waive = ("no-faults",)

    class Looking(ClusterMachine):
        scenario = Locking

        @invariant()
        def is_unlocked(self):
            assert not self.cluster.files("n1").exists("lock")

    text = fail(Looking, max_examples=1)
    assert "is_unlocked() failed in the recovery phase" in text


def read_size(state):
    return state.cluster.observed("n1").get("size", 0)


class Oracle:
    def agrees(self, state):
        return read_size(state) == state.count


ORACLE = Oracle()


@pytest.mark.parametrize(
    "holds",
    [
        ORACLE.agrees,
        lambda state: bool(ORACLE.agrees(state)),
        lambda state: read_size(state) == state.count,
        lambda state: len(state.cluster.history.operations) == state.count,
        lambda state: read_size(state) == sum(call.function == "put" for call in state.cluster.history.operations),
    ],
)
def test_a_model_that_misses_the_final_operation_fails_unless_that_is_waived(holds, monkeypatch):
    class Modelled(Filling):
        @invariant()
        def agrees(self):
            assert holds(self)

    with monkeypatch.context() as patch:
        patch.setattr(Modelled.scenario, "waive", [*Modelled.scenario.waive, "invariant-in-recovery:agrees"])
        assert "invariant-in-recovery" in check(Modelled, {"strict": True}, max_examples=4)["waived"]
    text = fail(Modelled, max_examples=4)
    assert "agrees() failed in the recovery phase" in text
    assert "unknown [invariant-in-recovery]" not in text


def test_an_invariant_makes_no_call_in_the_recovery_phase():
    class Calling(Filling):
        @invariant()
        def agrees(self):
            self.count += 1
            assert len(self.cluster.call("put", 1)) == self.count - 1

        def teardown(self):
            super().teardown()
            assert len(self.cluster.history.operations) == self.count + 1

    assert "doubts" not in check(Calling, max_examples=4)


@pytest.mark.parametrize("has_rule", [False, True])
def test_a_file_without_steps_is_checked_against_its_actions(has_rule):
    class Bounded(Short):
        limit = 3
        idle = rule()(lambda self: None) if has_rule else None

        @invariant()
        def is_small(self):
            assert read_size(self) < self.limit

    with Cluster(Basket) as cluster:
        for _ in range(3):
            cluster.call("put", 1)
        path = cluster.save("old.json")
    document = json.loads(path.read_text())
    document["made_by"]["hypothesis steps"] = f"6.100.0 {hash_rules(Bounded)} AA=="
    path.write_text(json.dumps(document))
    assert "is_small fails" in fail(Bounded, {"replay": path})
    Bounded.limit = 4
    if has_rule:  # the rule may be what failed
        with pytest.raises(SkipTest, match="may not have run"):
            check(Bounded, {"replay": path})
    else:
        assert "stale" not in check(Bounded, {"replay": path})


def test_an_interrupted_run_is_saved_with_its_steps():
    interrupts = [KeyboardInterrupt]

    class Interrupted(Filling):
        @invariant()
        def interrupt(self):
            if self.count == 2 and interrupts:
                raise interrupts.pop()

    with pytest.raises(KeyboardInterrupt):
        check(Interrupted)
    (path,) = Path(".killpoint/unfinished").iterdir()
    assert [step.rule for step in killpoint.load(path).schedule.steps].count("fill") == 2


def test_a_rule_gets_the_same_global_random_numbers_in_a_replay():
    class Guessing(Calm):
        @rule()
        def guess(self):
            assert len(self.cluster.call("put", random.getrandbits(60))) < 2

    fail(Guessing)
    before = random.getstate()
    assert killpoint.load(find_file()).identical
    assert random.getstate() == before
