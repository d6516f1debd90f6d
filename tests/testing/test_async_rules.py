"""An `async def` rule runs in a client host, gets faults while it waits, and is shrunk and replayed like any rule."""
# ruff: noqa: RUF012

import asyncio
import textwrap
from contextlib import suppress
from types import FunctionType

import pytest
import trio
from hypothesis import Phase, assume, currently_in_test_context, note, settings
from hypothesis import strategies as st
from hypothesis.errors import UnsatisfiedAssumption
from hypothesis.stateful import Bundle, initialize, invariant, multiple, rule

from killpoint import Cluster, ClusterMachine, Scenario, ScenarioError, Unknown, faults, operation, unique
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Linearizable, Register
from killpoint.sim import codec
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.schedule import AWAIT, Boundary, Inject
from killpoint.sim.session import run
from killpoint.testing.machines.search.progress import Progress

pytestmark = pytest.mark.medium

SLEEP = {"trio": trio.sleep, "asyncio": asyncio.sleep}
TIMEOUTS = (trio.TooSlowError, TimeoutError)


def make_store(*, is_durable):
    async def store(host):
        names = set(await host.disk.list())
        while True:
            message = await host.receive()
            if message.body is not None:
                if is_durable:
                    await host.disk.write(message.body, b"")
                names.add(message.body)
            message.reply(sorted(names))

    return store


class Store(Scenario):
    hosts = {"db": make_store(is_durable=True)}
    tolerates = 1
    faults = faults.kills()
    message_noise = ()

    @operation(name=unique.text("name-{}"), weight=0)
    async def add(self, client, name):
        await client.request("db", name, timeout=0.5)
        return name


class Memory(Store):
    hosts = {"db": make_store(is_durable=False)}


class Listing(ClusterMachine):
    scenario = Store

    @rule(data=st.data())
    async def an_added_name_is_listed(self, data):
        name = data.draw(st.text("abc", min_size=1, max_size=3))
        assume(name != "b")
        if currently_in_test_context():  # a pasted program is not
            note(name)
        with suppress(*TIMEOUTS):
            await self.client.request("db", name, timeout=0.5)
            await SLEEP[self.scenario.loop](0.5)
            assert name in await self.client.request("db", None, timeout=0.5)


class Forgetful(Listing):
    scenario = Memory


@pytest.fixture(autouse=True)
def in_a_new_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


def explore(kind, examples):
    kind.TestCase.settings = settings(database=None, phases=[Phase.generate, Phase.shrink], stateful_step_count=20)
    with use(ExploreOptions(seed=1, seed_source="killpoint", examples=examples)):
        kind.TestCase("runTest").runTest()


def on_loop(kind, loop):
    return type(kind.__name__, (kind,), {"scenario": type("OnLoop", (kind.scenario,), {"loop": loop})})


def play(body, scenario=Store):
    """Run one coroutine function as a pasted program would, and return its result and the cluster."""
    state = type("Played", (ClusterMachine,), {"scenario": scenario})()
    state.cluster = Cluster(scenario)
    try:
        return state.run_async(body(state)), state.cluster
    finally:
        state.cluster.close()


@pytest.mark.parametrize("loop", SLEEP)
def test_a_correct_store_passes_and_each_run_repeats(loop, monkeypatch):
    records, add = [], Progress.add
    monkeypatch.setattr(Progress, "add", lambda self, record: (records.append(record), add(self, record)))
    kind = on_loop(Listing, loop)
    explore(kind, 8)
    assert any(step.rule == "an_added_name_is_listed" for record in records for step in record.schedule.steps)
    assert all(run(record.schedule, kind.scenario).digest == record.digest for record in records)
    assert not any(record.history.operations for record in records)


@pytest.mark.smoke("trio")
@pytest.mark.parametrize("loop", SLEEP)
def test_a_kill_during_the_sleep_of_a_rule_is_found_shrunk_and_saved(loop, tmp_path):
    kind = on_loop(Forgetful, loop)
    with pytest.raises(AssertionError, match=r"(?s)assert 'a' in.*Notes:\s+a"):
        explore(kind, 40)
    (path,) = tmp_path.glob(".killpoint/*[0-9a-f].json")
    schedule = codec.read(path, kind.scenario).schedule
    (kill,) = schedule.actions
    assert (type(kill), kill.fault.kind()) == (Inject, "kill")
    assert [step.rule for step in schedule.steps if step.rule] == ["an_added_name_is_listed"]
    assert run(schedule, kind.scenario).failure.name == "an_added_name_is_listed"


@pytest.mark.smoke
def test_the_program_of_a_report_repeats_the_failure():
    with pytest.raises(AssertionError) as caught:
        explore(Forgetful, 40)
    program = "\n".join(caught.value.__notes__).partition("Program:\n")[2].partition("state.teardown()")[0]
    with pytest.raises(AssertionError, match=r"assert 'a' in \[\]"):
        exec(textwrap.dedent(program), {"Forgetful": Forgetful})


@pytest.mark.parametrize("loop", SLEEP)
def test_a_fault_can_wait_for_each_await_of_the_users_code(loop):
    async def add_and_list(state):
        await state.client.request("db", "a", timeout=0.5)
        await SLEEP[loop](0.5)
        return await state.client.request("db", None, timeout=0.5)

    async def after_arming(state):
        return await add_and_list(state)

    kind = on_loop(Forgetful, loop)
    state = kind()
    state.cluster = Cluster(kind.scenario)
    state.cluster.inject(faults.Kill(target="db", duration=0.1), Boundary("c1", AWAIT, 2))
    assert state.run_async(after_arming(state)) == []
    state.cluster.close()


def test_awaited_operations_are_recorded_and_can_overlap():
    async def add_two(state):
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(lambda: state.cluster.call("add"))
        return await state.cluster.call("add", "last")

    result, cluster = play(add_two)
    first, second, last = cluster.history.operations
    assert (result, last.result) == ("last", "last")
    assert second.invoked < first.completed


def test_a_single_client_serves_the_rule_and_its_call():
    result, _ = play(call_add, Store.sized(clients=1))
    assert result == "name-1"


async def call_add(state):
    return await state.cluster.call("add")


def test_a_call_that_a_fault_leaves_unanswered_raises_unknown_in_the_rule():
    async def is_unknown(state):
        with pytest.raises(Unknown):
            await state.cluster.call("add")
        return True

    state = Listing()
    state.cluster = Cluster(Store)
    state.cluster.kill("db")
    assert state.run_async(is_unknown(state))
    state.cluster.close()


def test_a_cancelled_wait_leaves_its_call_running():
    async def give_up(state):
        with trio.move_on_after(1e-5):
            await state.cluster.call("add")
        return await state.cluster.call("add")

    result, cluster = play(give_up)
    assert result == "name-2"
    assert [call.ok for call in cluster.history.operations] == [True, True]


def test_initializers_bundles_and_plain_members_work_with_async_rules():
    checked = []

    class Mixed(ClusterMachine):
        scenario = Store
        added = Bundle("added")

        @initialize()
        async def connect(self):
            self.connection = self.client

        @rule(target=added, name=st.sampled_from("ab"))
        async def put(self, name):
            assert self.client is self.connection
            try:
                return await self.cluster.call("add", name)
            except Unknown:
                return multiple()

        @rule(name=added)
        def is_listed(self, name):
            with suppress(*TIMEOUTS):
                assert name in self.run_async(self.list_names())
                checked.append(name)

        async def list_names(self):
            return await self.client.request("db", None, timeout=0.5)

    explore(Mixed, 8)
    assert checked


@pytest.mark.parametrize(
    ("errors", "chosen"),
    [
        ((UnsatisfiedAssumption, UnsatisfiedAssumption), UnsatisfiedAssumption),
        ((UnsatisfiedAssumption, AssertionError), AssertionError),
        ((AssertionError, ScenarioError), ScenarioError),
    ],
)
def test_the_gravest_exception_of_several_tasks_decides(errors, chosen):
    async def fail(kind):
        raise kind

    async def fail_together(_state):
        async with trio.open_nursery() as nursery:
            for kind in errors:
                nursery.start_soon(fail, kind)

    with pytest.raises(chosen):
        play(fail_together)


async def forget_await(state):
    state.cluster.call("add")


async def kill_host(state):
    state.cluster.kill("db")


async def wait_forever(_state):
    await trio.sleep_forever()


async def call_unknown(state):
    await state.cluster.call("ad")


@pytest.mark.parametrize(
    ("body", "remedy"),
    [
        (forget_await, "await self.cluster.call"),
        (kill_host, "plain rule"),
        (wait_forever, r"test_async_rules.py:\d+.*timeout"),
        (call_unknown, "there are add"),
    ],
)
def test_a_mistake_in_a_rule_is_an_error_of_the_test_and_no_violation(body, remedy, tmp_path):
    async def mistaken(self):
        await body(self)

    with pytest.raises(ScenarioError, match=remedy):
        explore(type("Mistaken", (ClusterMachine,), {"scenario": Store, "mistaken": rule()(mistaken)}), 8)
    assert not list(tmp_path.rglob("*.json"))


def misspell_an_attribute(self):
    return self.modle


async def misspell_a_variable(self):
    return all(item < modle for item in [1])  # noqa: F821


def misspell_a_method_of_the_cluster(self):
    return self.cluster.modle()


@pytest.mark.parametrize(
    ("decorator", "method", "error"),
    [
        (rule, misspell_an_attribute, AttributeError),
        (invariant, misspell_an_attribute, AttributeError),
        (rule, misspell_a_variable, NameError),
        (rule, misspell_a_method_of_the_cluster, AttributeError),
    ],
    ids=["rule", "invariant", "async", "cluster"],
)
def test_an_undefined_name_in_a_machine_is_an_error_of_the_test_and_no_violation(decorator, method, error, tmp_path):
    with pytest.raises(error, match="modle"):
        explore(type("Misspelt", (ClusterMachine,), {"scenario": Store, "check": decorator()(copy_function(method))}), 8)
    assert not list(tmp_path.rglob("*.json"))


def copy_function(function):
    return FunctionType(function.__code__, function.__globals__)  # Hypothesis marks the function that it decorates


def test_a_missing_attribute_of_a_result_is_a_violation():
    class Reading(ClusterMachine):
        scenario = Store

        @rule()
        def read(self):
            return self.cluster.call("add").total

    with pytest.raises(AttributeError) as caught:
        explore(Reading, 8)
    assert "killpoint replay" in "".join(caught.value.__notes__)


def test_an_operation_that_the_model_lacks_is_an_error_of_the_test_and_no_violation(tmp_path):
    class Checked(Store):
        properties = [Linearizable(Register())]

        @operation(value=unique)
        async def write(self, client, value):
            pass

    class Adding(ClusterMachine):
        scenario = Checked

        @rule()
        def add(self):
            self.cluster.call("add")

    with pytest.raises(AuthorError, match="functions"):
        explore(Adding, 8)
    assert not list(tmp_path.rglob("*.json"))


def test_plain_operations_need_asyncio_for_an_async_rule():
    class Blocking(Store):
        @operation()
        def add(self, client):
            return "added"

    with pytest.raises(ScenarioError, match='loop = "asyncio"'):
        play(call_add, Blocking)
    assert play(call_add, type("OnLoop", (Blocking,), {"loop": "asyncio"}))[0] == "added"


@pytest.mark.parametrize("name", ["check", "teardown"])
def test_an_async_invariant_or_teardown_is_refused(name):
    async def check(_self):
        raise AssertionError

    with pytest.raises(ScenarioError, match=r"check is an async def.*run_async"):
        explore(type("Async", (ClusterMachine,), {"scenario": Store, name: invariant()(check) if name == "check" else check}), 8)


def test_a_machine_can_keep_its_own_client():
    state = Listing()
    assert not hasattr(state, "client")
    state.client = "mine"
    assert state.client == "mine"


def test_a_run_whose_client_dies_within_a_rule_is_discarded():
    ended = []

    class Dying(ClusterMachine):
        scenario = Store

        @rule(dies=st.booleans())
        def sleep(self, dies):
            if dies:
                self.cluster.inject(faults.Kill(target="c1", duration=0.1), Boundary("c1", AWAIT))
            self.run_async(self.nap())
            ended.append(dies)

        async def nap(self):
            await trio.sleep(0.2)

    explore(Dying, 4)
    assert set(ended) == {False}


async def ignore_requests(host):
    while True:
        await host.receive()


def test_a_rule_that_catches_every_timeout_cannot_pass():
    class Unanswered(Listing):
        scenario = type("Deaf", (Store,), {"hosts": {"db": ignore_requests}})

    with pytest.raises(AssertionError, match=r"unknown \[rule-never-answered\].*an_added_name_is_listed"):
        explore(Unanswered, 8)


def test_a_rule_that_only_sends_and_sleeps_needs_no_answer():
    class Notifying(ClusterMachine):
        scenario = type("Deaf", (Store,), {"hosts": {"db": ignore_requests}})

        @rule()
        async def notify(self):
            self.client.send("db", "news")
            await trio.sleep(0.1)

    explore(Notifying, 8)
    assert Notifying.tally.schedules == 8


def test_the_first_error_wins_over_that_of_a_teardown(tmp_path):
    class Mistaken(ClusterMachine):
        scenario = Store
        is_whole = True

        @rule()
        async def update(self):
            self.is_whole = False
            await self.cluster.call("missing")

        def teardown(self):
            assert self.is_whole

    with pytest.raises(ScenarioError, match="no operation 'missing'"):
        explore(Mistaken, 8)
    assert not list(tmp_path.rglob("*.json"))


def test_a_rule_may_be_discarded_between_a_call_and_its_await():
    class Discarding(ClusterMachine):
        scenario = Store

        @rule(keeps=st.booleans())
        async def add(self, keeps):
            call = self.cluster.call("add")
            assume(keeps)
            with suppress(Unknown, *TIMEOUTS):
                await call

    explore(Discarding, 8)
    assert Discarding.tally.schedules == 8
