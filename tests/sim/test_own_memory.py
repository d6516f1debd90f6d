"""A run undoes the changes of the run before it, and a pass that has changed older objects is checked with separate memory."""

import gc
import importlib
import itertools
import weakref
from collections import Counter, OrderedDict, deque
from functools import cache, lru_cache, partial
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio
from hypothesis import settings
from hypothesis.stateful import invariant, rule, run_state_machine_as_test
from sortedcontainers import SortedDict

from killpoint import Cluster, ClusterMachine, PropertyFailedError, Scenario, app, faults, operation, unique
from killpoint.explore.campaign.loop import search
from killpoint.explore.crashes.sweep import CrashSweep
from killpoint.explore.crashes.workload import workload
from killpoint.explore.explain.shared_state import explain_shared_state
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Durable
from killpoint.report.failures.shared_state import SharedStateCause
from killpoint.sim import codec
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.schedule import UNLIMITED, Call, Inject, Schedule
from killpoint.sim.session import check_own_memory, run

ADD_AND_KILL = Schedule("Store", 0, (Call(0.1, "c1", "add", {"item": 1}), Inject(0.5, faults.Kill("db", duration=0.1))), budget=UNLIMITED)
RESTART = Schedule("Iterates", 0, (Inject(0.5, faults.Kill("a", duration=0.1)),), budget=UNLIMITED)


def declare(program, **members):
    class Store(Scenario):
        hosts = {"db": program}  # noqa: RUF012
        tolerates = 1
        check_hangs = False  # its probes would add items
        faults = faults.kills()
        properties = (Durable("add", "read"),)

        @operation(item=unique)
        async def add(self, client, item):
            return await client.request("db", item, timeout=1)

        @operation(final=True)
        async def read(self, client):
            return await client.request("db", None, timeout=1)

    return type("Store", (Store,), members) if members else Store


async def serve(host, items):
    while True:
        message = await host.receive()
        if message.body:
            items[message.body] = True
        message.reply(sorted(items))


def declare_durable(on_add, **members):
    """Return a correct store that also calls `on_add`, and answers with its result."""

    async def main(host):
        while True:
            message = await host.receive()
            if message.body:
                with open(f"item-{message.body}", "w"):  # noqa: ASYNC230, PTH123
                    message.reply(on_add())
            else:
                message.reply([int(path.name[5:]) for path in Path().glob("item-*")])  # noqa: ASYNC240

    return declare(main, **members)


def decide(scenario, schedule=ADD_AND_KILL):
    return check_own_memory(run(schedule, scenario), scenario)


def add_kill_add(scenario):
    with Cluster(scenario) as cluster:
        first = cluster.call("add", item=1)
        cluster.kill("db")
        cluster.restart("db")
        return first, cluster.call("add", item=2)


# -- stores that are only in memory -------------------------------------------------------------------

HOLDERS = {
    "global": ("ITEMS = {}", "ITEMS", "system.ITEMS"),
    "assigned global": (
        "def get():\n global ITEMS\n try: return ITEMS\n except NameError: ITEMS = {}\n return ITEMS",
        "get()",
        "system.ITEMS",
    ),
    "singleton": ("class Hub:\n one = None\n def get():\n  Hub.one = Hub.one or {0: 0}\n  return Hub.one", "Hub.get()", "system.Hub.one"),
    "constructor": ("ITEMS = {}\nclass Db:\n def __init__(self): self.items = ITEMS", "Db().items", "system.ITEMS"),
    "slot": ("class Db:\n __slots__ = ['items']\nDB = Db()\nDB.items = {}", "DB.items", "system.DB.items"),
    "default": ("def get(items={}): return items", "get()", "system.get"),
    "cache": ("import functools\n@functools.cache\ndef get(name): return {}", "get('a')", "system.get"),
    "limited cache": ("import functools\n@functools.lru_cache(2)\ndef get(name): return {}", "get(name='a')", "system.get"),
    "wrapped": ("import contextlib\nITEMS = {}\n@contextlib.contextmanager\ndef get(): yield ITEMS", "get().__enter__()", "system.ITEMS"),
    "new attribute": ("def get(): return vars(get).setdefault('items', {})", "get()", "system.get.items"),
    "context": ("import contextvars\nITEMS = contextvars.ContextVar('items', default={})", "ITEMS.get()", "system.ITEMS"),
    "settings": ("import configparser\nINI = configparser.ConfigParser()", "INI.defaults()", "system.INI._defaults"),
    "other module": ("import store", "store.ITEMS", "store.ITEMS"),
    "lazy import": ("lazy from store import ITEMS", "ITEMS", "system.ITEMS"),
    "first import": ("def get():\n import store\n return store.ITEMS", "get()", "store.ITEMS"),
    "package's container": ("import vendor\nITEMS = vendor.Table()", "ITEMS", "system.ITEMS.rows"),
    "framework's attribute": ("import vendor\nAPP = vendor.App()", "APP.config", "system.APP.config"),
}
SYSTEM = """
async def main(host):
    items = {}
    while True:
        message = await host.receive()
        if message.body:
            items[message.body] = True
        message.reply(sorted(filter(None, items)))
"""
TABLE = """
class Table:
    def __init__(self): self.rows = {}
    def __setitem__(self, key, value): self.rows[key] = value
    def __iter__(self): return iter(self.rows)
class App:
    def __init__(self): self.config, self.parts = {}, [type("Part", (), {})() for _ in range(20)]
"""


@pytest.mark.parametrize("kind", HOLDERS)
def test_a_kill_loses_a_store_that_is_only_in_memory(write, kind):
    header, items, name = HOLDERS[kind]
    write("store.py", "ITEMS = {}")
    write("site-packages/vendor.py", TABLE)
    write("system.py", header + SYSTEM.format(items))
    scenario = declare(importlib.import_module("system").main)
    record = decide(scenario)
    assert record.failure.name == "Durable(add)"
    assert explain_shared_state(record, scenario) == SharedStateCause((name,), needs_own_memory=True)


class Server:
    def __init__(self):
        self.items = {}

    async def __call__(self, host):
        await serve(host, self.items)


@pytest.mark.medium
@pytest.mark.parametrize("create", [lambda: Server().__call__, Server, lambda: partial(serve, items=SortedDict())])
def test_a_search_finds_a_store_that_the_program_holds_and_its_file_replays(create):
    scenario = declare(create())
    record = search(scenario, seed=0, examples=20)
    assert record.failure.name == "Durable(add)"
    saved = codec.decode(codec.encode(record.schedule).encode(), "saved").schedule
    assert run(saved, declare(create())).digest == record.digest


@pytest.mark.medium
def test_a_failure_that_needs_own_memory_names_the_one_object():
    requests, items = Counter(), {}

    async def main(host):
        requests["starts"] += 1
        await serve(host, items)

    with pytest.raises(PropertyFailedError, match=r"needs separate memory: each start of a host has its own\s+\S+<items> here"):
        add_kill_add(declare(main))


@pytest.mark.slow
def test_a_crash_sweep_finds_a_store_that_is_only_in_memory(monkeypatch):
    monkeypatch.setattr(watchdog, "limit", watchdog.limit)  # a sweep turns it off
    scenario = declare(Server())
    sweep, outcomes = CrashSweep(scenario, workload(scenario, 3, settings={}), kinds=["kill"]), []
    sweep.carry_out(outcomes.extend, range(len(sweep.plan().crashes)))
    assert "Durable(add)" in {outcome.property for outcome in outcomes}


def test_a_run_that_fails_whenever_it_is_repeated_is_a_doubt():
    seen, tickets = [], iter([1])

    def take():
        seen.append(1)
        assert next(tickets, None)

    record = decide(declare_durable(take))
    assert (record.failure, [doubt.code for doubt in record.doubts]) == (None, ["shared-state"])


def test_a_waiver_declares_that_the_object_outlives_a_kill():
    assert decide(declare(partial(serve, items={}), waive=["shared-state"])).failure is None


def test_a_change_that_is_reverted_before_the_end_is_noticed():
    held = set()

    async def worker(host):
        while held:  # noqa: ASYNC110
            await trio.sleep(0.01)
        held.add(host.name)
        host.send("judge", "enter")
        await trio.sleep(0.1)
        host.send("judge", "leave")
        await trio.sleep(0.1)
        held.clear()
        await trio.sleep_forever()

    async def judge(host):
        for expected in itertools.cycle(["enter", "leave"]):
            assert (await host.receive()).body == expected

    scenario = type("Lock", (Scenario,), {"hosts": {"a": worker, "b": worker, "judge": judge}})
    assert decide(scenario, Schedule("Lock", 0)).failure.name == "NoCrash"


def test_a_script_whose_results_need_the_sharing_is_unknown():
    with pytest.raises(AssertionError, match=r"unknown \[shared-state\].*<items>"):
        add_kill_add(declare(partial(serve, items={}), properties=()))


@pytest.mark.medium
def test_the_rule_of_a_machine_judges_the_replay():
    class Remembers(ClusterMachine):
        scenario = declare(partial(serve, items={}), properties=(), waive=["no-properties"])

        @rule()
        def survive(self):
            self.cluster.call("add", item=1)
            self.cluster.kill("db")
            self.cluster.restart("db")
            assert self.cluster.call("read"), "forgotten"

    with pytest.raises(AssertionError, match="forgotten"):
        run_state_machine_as_test(Remembers, settings=settings(max_examples=3, stateful_step_count=2, database=None, derandomize=True))


# -- harmless state -----------------------------------------------------------------------------------


def test_a_counter_passes_and_each_run_begins_without_the_counts_of_the_last():
    counts, ids = Counter(), itertools.count()

    def count():
        counts[next(ids)] += 1

    scenario = declare_durable(count)
    for _ in range(2):
        record = decide(scenario)
        assert (record.failure, record.doubts, record.schedule.own_memory) == (None, (), False)
        assert counts == {0: 1}


def test_a_replay_that_differs_and_holds_passes():
    ids = itertools.count()
    schedule = ADD_AND_KILL.replace(actions=(*ADD_AND_KILL.actions, Call(2.0, "c1", "add", {"item": 2})))
    record = decide(declare_durable(ids.__next__), schedule)
    assert (record.failure, record.doubts) == (None, ())
    assert [call.result for call in record.history.operations if call.function == "add"] == [0, 0]


@pytest.mark.medium
def test_an_invariant_sees_the_changes_of_all_starts_in_the_replay():
    ids, added = itertools.count(), []

    class Counts(ClusterMachine):
        scenario = declare_durable(lambda: added.append(1) or next(ids))
        adds = 0

        @rule()
        def add_and_kill(self):
            self.cluster.call("add")
            self.adds += 1
            self.cluster.kill("db")
            self.cluster.restart("db")

        @invariant()
        def has_counted(self):
            assert len(added) >= self.adds

    run_state_machine_as_test(Counts, settings=settings(max_examples=3, stateful_step_count=4, database=None))


def test_a_script_sees_only_its_own_run_also_in_a_mock():
    seen, mock = [], Mock()

    def note():
        seen.append(1)
        mock.send(1)

    add_kill_add(declare_durable(note))
    assert seen == [1, 1]
    assert mock.send.call_count == len(mock.mock_calls) == 2


def test_a_script_keeps_what_an_earlier_script_has_left():
    ids = itertools.count()
    scenario = declare_durable(ids.__next__)
    for expected in range(2):
        with Cluster(scenario) as cluster:
            assert cluster.call("add") == expected


def test_a_script_undoes_what_the_script_of_another_test_has_left():
    scenario = declare_durable(itertools.count().__next__)
    for test in ("test_one", "test_two"):
        with use(ExploreOptions(node=test)), Cluster(scenario) as cluster:
            assert cluster.call("add") == 0


def test_the_replay_repeats_the_changes_of_the_script():
    seen, mode = [], {"reply": "old"}
    with Cluster(declare_durable(lambda: seen.append(1) or mode["reply"])) as cluster:
        assert cluster.call("add") == "old"
        mode["reply"] = "new"
        assert cluster.call("add") == "new"
    assert (seen, mode) == ([1, 1], {"reply": "new"})


def declare_iterating(backlog, fill):
    async def main(host):
        fill({(host.incarnation, number): None for number in range(3)})
        for _ in backlog:
            await trio.sleep(0.01)
        await trio.sleep_forever()

    return type("Iterates", (Scenario,), {"hosts": {"a": main}})


def test_a_host_may_wait_while_it_iterates_over_a_deque():
    backlog = deque()
    record = decide(declare_iterating(backlog, backlog.extend), RESTART)
    assert (record.failure, record.doubts) == (None, ())


def test_a_loop_that_the_swapping_interrupts_is_a_doubt_and_no_failure():
    backlog = OrderedDict()
    record = decide(declare_iterating(backlog, backlog.update), RESTART)
    assert record.failure is None
    [doubt] = record.doubts
    assert (doubt.code, doubt.severity) == ("shared-state", "unknown")
    assert "<backlog>" in doubt.message


# -- undoing ------------------------------------------------------------------------------------------


def test_a_change_of_the_test_between_runs_stays():
    server = Server()
    server.calls, server.mode, seen = 0, "old", []

    def note():
        server.calls += 1
        seen.append(server.mode)

    scenario = declare_durable(note)
    run(ADD_AND_KILL, scenario)
    server.mode, seen[:] = "new", ["kept"]
    run(ADD_AND_KILL, scenario)
    assert (server.calls, seen) == (1, ["kept", "new"])


def test_a_list_that_the_test_has_replaced_is_not_emptied():
    seen = first = []
    scenario = declare_durable(lambda: seen.append(1))
    run(ADD_AND_KILL, scenario)
    seen = []
    run(ADD_AND_KILL, scenario)
    assert first == seen == [1]


def test_a_subclass_undoes_the_run_of_its_parent():
    seen = []
    parent = declare_durable(lambda: seen.append(1))
    for scenario in (parent, type("Mutant", (parent,), {}), parent):
        run(ADD_AND_KILL, scenario)
        assert seen == [1]


def test_the_registration_of_a_module_that_a_run_imports_is_not_undone(write):
    write("registry.py", "PLUGINS = []")
    write("plugin.py", "from registry import PLUGINS\nPLUGINS.append('plugin')")
    write("system.py", "from registry import PLUGINS\ndef load():\n  PLUGINS.append('run')\n  import plugin\n  return sorted(PLUGINS)")
    scenario = declare_durable(importlib.import_module("system").load)
    for _ in range(2):
        assert decide(scenario).history.operations[0].result == ["plugin", "run"]


@pytest.mark.parametrize("decorate", [cache, lru_cache(4), lru_cache(4, typed=True)])
def test_a_cache_gets_its_earlier_entries_back(decorate):
    create = decorate(lambda *_arguments, **_keywords: object())
    calls = [partial(create, 1), partial(create, 1.5, "a"), partial(create, 2, size=3), create]
    earlier = [call() for call in calls]
    scenario = declare_durable(lambda: len([create(number) for number in range(10, 20)]))
    run(ADD_AND_KILL, scenario)
    run(Schedule("Store", 0), scenario)
    assert create.cache_info().currsize == len(calls)
    assert [call() for call in calls] == earlier


def test_the_object_of_a_framework_is_not_undone_and_stays_a_doubt(write):
    parts = "".join(f"class Part{number}: pass\n" for number in range(20))
    write(
        "site-packages/framework.py",
        f"{parts}class App:\n def __init__(self): self.parts = [{'(), '.join(f'Part{n}' for n in range(20))}()]"
        "\n def add(self): self.parts.append(1)",
    )
    write("system.py", "import framework\nAPP = framework.App()\nasync def main(host):\n  APP.add()\n  await host.receive()")
    record = decide(type("Web", (Scenario,), {"hosts": {"a": importlib.import_module("system").main}}), Schedule("Web", 0))
    assert record.statistics.own_shared_state == ("system.APP.parts",)


def test_the_modules_of_an_app_need_no_replay(write):
    write("service.py", "import time\nITEMS = []\ndef main():\n  ITEMS.append(1)\n  time.sleep(99)")

    def peek(_self):
        return Server.ITEMS  # the name must not lead into the app's module

    scenario = type("Service", (Scenario,), {"hosts": {"a": app("service:main")}, "peek": peek})
    assert run(RESTART, scenario).statistics.changed_memory == ()


def test_a_scenario_is_freed_after_its_runs():
    scenario = declare(Server())
    decide(scenario)
    reference = weakref.ref(scenario)
    del scenario
    gc.collect()
    assert reference() is None


def test_a_run_that_changes_nothing_is_not_repeated():
    table = {"a": [1, 2]}
    scenario = declare_durable(lambda: table["a"])
    record = run(ADD_AND_KILL, scenario)
    assert check_own_memory(record, scenario) is record
