"""A test that has seen its system break fails with default settings, and passes with the line that its message offers."""

import re
import shutil
import sys
import weakref
from contextlib import suppress

import pytest
import trio
from hypothesis import assume, settings
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test

import killpoint
from killpoint import Call, Cluster, ClusterMachine, Failed, Inject, Scenario, Schedule, Unknown, app, faults, machine, operation
from killpoint.properties import Available, Status
from killpoint.sim.session import run

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.medium

FEW = settings(max_examples=12, stateful_step_count=6, deadline=None, database=None)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def declare(answer, **members):
    """Return a scenario whose one server replies with `await answer(host, request)`."""

    async def serve(host):
        while True:
            message = await host.receive()
            message.reply(await answer(host, message.body))

    async def ask(client, request):
        reply = await client.request("db", request, timeout=1.0)
        if reply != "ok":
            raise (Failed if reply == "refused" else Unknown)(reply)

    class Shop(Scenario):
        hosts = {"db": serve}  # noqa: RUF012
        tolerates = 1
        faults = faults.kills()
        message_noise = ()

        @operation(item=["tea", "jam"], effect="write")
        async def order(self, client, item):
            await ask(client, item)

        @operation(effect="write")
        async def restock(self, client):
            await ask(client, "restock")

    return type("Shop", (Shop,), members)


async def works(host, request):
    return "ok"


async def fails_for_jam(host, request):
    return "status 500" if request == "jam" else "ok"


async def refuses_after_a_restart(host, request):
    return "refused" if host.incarnation > 1 and request != "restock" else "ok"


async def needs_a_restock_after_a_restart(host, request):
    if request == "restock":
        await host.disk.write(f"stock{host.incarnation}", b"")
    return "ok" if host.incarnation == 1 or await host.disk.exists(f"stock{host.incarnation}") else "status 500"


STORY = (Call(0.1, "c1", "order", {"item": "tea"}), Call(0.2, "c1", "order", {"item": "jam"}), Inject(0.5, faults.Kill("db", duration=0.1)))


def play_script(scenario):
    with Cluster(scenario) as cluster:
        for item in ("tea", "jam", "tea"):
            with suppress(Unknown):
                cluster.call("order", item=item)
        cluster.inject(faults.Kill("db", duration=0.1))


def search(scenario):
    run_state_machine_as_test(machine(scenario), settings=FEW)


def read_waiver(error):
    return re.search(r'`waive = \["(.*?)"\]`', str(error))[1].split('", "')


@pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")
@pytest.mark.parametrize("test", [play_script, search])
@pytest.mark.parametrize(("answer", "code"), [(fails_for_jam, "excused-stall"), (refuses_after_a_restart, "stuck-operation")])
def test_a_broken_operation_fails_until_the_offered_line_is_pasted(test, answer, code):
    with pytest.raises(AssertionError, match=rf"unknown \[{code}\]") as raised:
        test(declare(answer))
    test(declare(answer, waive=read_waiver(raised.value)))


def test_a_call_that_is_never_answered_fails_without_any_fault_too():
    with pytest.raises(AssertionError, match=r"unknown \[excused-stall\].*status 500"):
        search(declare(fails_for_jam, faults=Scenario.faults))


@pytest.mark.parametrize(("answer", "status"), [(works, "valid"), (fails_for_jam, "unknown")])
def test_a_sample_has_the_verdict_of_a_test(answer, status):
    assert killpoint.sample(declare(answer), runs=12, seed=1).status == status


def test_a_stall_that_only_another_write_ends_is_a_violation():
    failure = run(Schedule("Shop", 1, STORY), declare(needs_a_restock_after_a_restart)).failure
    assert failure.name == "NoHang"
    assert failure.reason.startswith("order(")


def test_a_write_with_an_unknown_outcome_does_not_hide_the_stall_that_it_ends():
    async def restocks_with_an_error(host, request):
        reply = await needs_a_restock_after_a_restart(host, request)
        return "status 504" if request == "restock" else reply

    failure = run(Schedule("Shop", 1, STORY), declare(restocks_with_an_error)).failure
    assert failure.name == "NoHang"
    assert failure.reason.startswith("order(")


def test_the_first_probe_of_a_write_does_not_hide_the_stall_of_a_read():
    @operation()
    async def get(self, client):
        if (reply := await client.request("db", "tea", timeout=1.0)) != "ok":
            raise Unknown(reply)

    scenario = declare(needs_a_restock_after_a_restart, order=None, get=get)
    story = Call(0.1, "c1", "get", {}), Inject(0.5, faults.Kill("db", duration=0.2))
    assert run(Schedule("Shop", 1, story), scenario).failure.reason.startswith("get(")


@pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")
@pytest.mark.parametrize("unlocks_at_start", [False, True])
@pytest.mark.parametrize("attempts", [1, 2])
def test_the_retry_of_an_interrupted_write_does_not_hide_the_stall_of_another(unlocks_at_start, attempts):
    async def locks_for_a_restock(host, request):
        lock = f"lock{host.incarnation}" if unlocks_at_start else "lock"
        if request == "restock":
            await host.disk.write(lock, b"")
            await host.disk.remove(lock)
        return "status 423" if await host.disk.exists(lock) else "ok"

    def interrupt_a_restock():
        with Cluster(declare(locks_for_a_restock)) as cluster:
            cluster.call("order", item="tea")
            cluster.kill("db", at="disk:remove")
            for _ in range(attempts):
                with pytest.raises(Unknown):
                    cluster.call("restock")

    if unlocks_at_start:
        interrupt_a_restock()
        return
    with pytest.raises(killpoint.PropertyFailedError, match=r"NoHang fails: order\(item='tea'\) got only errors") as caught:
        interrupt_a_restock()
    as_in_a_search = caught.value.record.schedule.replace(probes_alone=False)
    assert run(as_in_a_search, declare(locks_for_a_restock)).failure.signature == caught.value.record.failure.signature


def test_a_call_that_waits_for_another_write_without_faults_too_is_no_violation():
    async def needs_a_restock(host, request):
        if request == "restock":
            await host.disk.write("stock", b"")
        return "ok" if await host.disk.exists("stock") else "status 404"

    assert run(Schedule("Shop", 1, STORY), declare(needs_a_restock)).failure is None


@pytest.mark.parametrize(("declared", "codes"), [(None, ["no-recovery"]), (False, [])])
def test_only_a_declaration_accepts_a_stall_after_an_outage(declared, codes):
    async def node(host):
        while host.incarnation > 1:  # it needs a peer that has kept running
            with suppress(trio.TooSlowError):
                await host.request(host.peers[0], "hello", timeout=1.0)
                break
        while True:
            (await host.receive()).reply("ok")

    outage = [Inject(0.5, faults.Kill(name, duration=0.2)) for name in ("db", "peer")]
    scenario = declare(works, hosts=dict.fromkeys(["db", "peer"], node), survives_outages=declared)
    record = run(Schedule("Shop", 1, (STORY[0], *outage), budget="unlimited"), scenario)
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [(code, "unknown") for code in codes]


@pytest.mark.parametrize(("patience", "status"), [(1000, Status.INVALID), (0.1, Status.VALID)])
def test_a_stall_of_the_only_host_that_clients_ask_is_not_available(patience, status):
    async def forward(host, request):
        for name in ("cache1", "cache2"):
            with suppress(trio.TooSlowError):
                return await host.request(name, request, timeout=patience)
        return "status 503"

    [cache], [front] = declare(works).hosts.values(), declare(forward).hosts.values()
    scenario = declare(works, hosts={"db": front, "cache1": cache, "cache2": cache}, liveness=[Available(within=10)])
    assert run(Schedule("Shop", 1, (STORY[0], Inject(5.0, faults.Pause("cache1"))), keeps_fault=True), scenario).status is status


@pytest.mark.filterwarnings("ignore::killpoint.KillpointWarning")
def test_a_host_that_returns_after_a_kill_fails_a_script():
    async def replica(host):
        if host.incarnation == 1:
            await trio.sleep_forever()

    def play(scenario):
        with Cluster(scenario) as cluster:
            cluster.call("restock")
            cluster.inject(faults.Kill("replica", duration=0.1))

    hosts = declare(works).hosts | {"replica": replica}
    with pytest.raises(AssertionError, match=re.escape('`waive = ["host-exited:replica"]`')):
        play(declare(works, hosts=hosts))
    play(declare(works, hosts=hosts, waive=["host-exited:replica"]))


@pytest.mark.parametrize(
    ("source", "tolerated", "status"),
    [
        ("raise ValueError", (), Status.INVALID),
        ("raise ValueError", ("ValueError",), Status.VALID),
        ("raise ConnectionRefusedError", (), Status.VALID),
        ("urllib.request.urlopen('http://worker:1/')", (), Status.VALID),
    ],
)
def test_a_restart_policy_covers_only_tolerated_exceptions_before_the_first_fault(tmp_path, source, tolerated, status):
    program = f"import os, time, urllib.request\nif not os.path.exists('x'):\n open('x', 'w').close()\n {source}\ntime.sleep(1e6)"
    (tmp_path / "worker.py").write_text(program)
    members = {"hosts": {"worker": app(tmp_path / "worker.py", restart="on-failure")}, "run_for": 5}
    scenario = type("Worker", (Scenario,), members | {"tolerated_errors": (*Scenario.tolerated_errors, *tolerated)})
    assert run(Schedule("Worker", 1), scenario).status is status


@pytest.mark.parametrize(("tolerated", "codes"), [((), ["raised-after-fork"]), ((SystemExit,), [])])
def test_a_host_may_stop_after_a_rollback_only_if_the_scenario_says_so(tolerated, codes):
    async def counter(host):
        await trio.sleep(0.2)
        await host.disk.write("count", b"1")
        await trio.sleep(1)
        sys.exit("my disk is old")

    members = {"hosts": {"a": counter}, "run_for": 3, "tolerated_errors": (*Scenario.tolerated_errors, *tolerated)}
    rollback = Inject(0.1, faults.DiskRollback("a", duration=0.3))
    record = run(Schedule("Counter", 1, (rollback,), budget="unlimited"), type("Counter", (Scenario,), members))
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [(code, "unknown") for code in codes]


def test_a_global_that_runs_cannot_undo_fails(pytester):
    pytester.makepyfile(
        test_store="""
        import weakref
        from killpoint import Scenario, machine, operation

        ITEMS = weakref.WeakValueDictionary()

        async def serve(host):
            while True:
                ITEMS["server"] = serve
                (await host.receive()).reply(None)

        class Store(Scenario):
            hosts = {"db": serve}

            @operation()
            async def add(self, client):
                await client.request("db", "add", timeout=1.0)

        TestStore = machine(Store, examples=2).TestCase
        """
    )
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(failed=1)
    assert "unknown [shared-state]: Runs changed test_store.ITEMS" in result.stdout.str()


def test_the_variables_of_a_script_are_not_the_state_of_its_hosts(pytester):
    script = pytester.makepyfile(
        """
        import trio
        from killpoint import Cluster, Scenario

        async def wait(host):
            await trio.sleep_forever()

        class Idle(Scenario):
            hosts = {"a": wait}
            run_for = 1

        with Cluster(Idle) as cluster:
            now = cluster.now
        """
    )
    assert pytester.runpython(script).ret == 0


@pytest.mark.parametrize("check", [rule()(lambda self: assume(False)), precondition(lambda self: False)(invariant()(lambda self: None))])
def test_a_check_that_never_ran_fails(check):
    with pytest.raises(AssertionError, match=r"unknown \[rule-never-ran\]"):
        run_state_machine_as_test(type("Idle", (ClusterMachine,), {"scenario": declare(works), "check": check}), settings=FEW)


def test_an_invariant_that_fails_during_recovery_fails_the_test_unless_it_is_waived():
    @operation(final=True)
    async def audit(self, client):
        await client.request("db", "audit", timeout=1.0)

    def test(**members):
        class Audited(ClusterMachine):
            scenario = declare(works, audit=audit, **members)

            def __init__(self):
                super().__init__()
                self.allowed = {"order", "restock"}

            @rule()
            def forget(self):
                self.allowed.discard("other")

            @invariant()
            def knows_each_call(self):
                assert {call.function for call in self.cluster.history.operations} <= self.allowed

        run_state_machine_as_test(Audited, settings=FEW)

    with pytest.raises(AssertionError) as raised:
        test()
    shutil.rmtree(".killpoint")
    test(waive=read_waiver("".join(raised.value.__notes__)))


def test_rules_that_share_a_name_are_repeated_and_shrunk():
    def make_rule(number):
        def step(self):
            self.seen = (*self.seen, number)
            assert self.seen[-2:] != (2, 1), "planted"

        return rule()(step)

    members = {"scenario": declare(works), "seen": (), "one": make_rule(1), "two": make_rule(2)}
    with pytest.raises(AssertionError, match="planted") as raised:
        run_state_machine_as_test(type("Generated", (ClusterMachine,), members), settings=settings(FEW, max_examples=40))
    report = "\n".join(raised.value.__notes__)
    assert "Shrunk" in report
    assert "two()" in report


def test_a_machine_inherits_settings_as_those_of_hypothesis_do():
    def inherits(base, **members):
        parent = FEW(type("Parent", (base,), members))
        return type("Child", (parent,), {}).TestCase.settings is FEW

    assert inherits(ClusterMachine, scenario=declare(works)) == inherits(RuleBasedStateMachine)


def keep_in_closure():
    stored = weakref.WeakValueDictionary()  # runs do not undo its changes

    async def answer(_host, request):
        stored[request] = answer
        return "ok"

    return answer


def test_a_store_in_a_finished_factory_fails_and_the_notes_of_the_running_test_do_not():
    noted = weakref.WeakValueDictionary()

    async def note(_host, request):
        noted[request] = note
        return "ok"

    with pytest.raises(AssertionError, match=r"shared-state.*<stored>"), Cluster(declare(keep_in_closure())) as cluster:
        cluster.call("restock")
    with Cluster(declare(note)) as cluster:
        cluster.call("restock")
    assert noted


def test_a_variable_of_the_running_test_excuses_no_other_variable_of_its_name():
    stored = []

    def count_notes():
        return len(stored)

    with pytest.raises(AssertionError, match=r"shared-state.*<stored>"), Cluster(declare(keep_in_closure())) as cluster:
        cluster.call("restock")
    assert count_notes() == 0
