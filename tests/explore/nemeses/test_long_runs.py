"""Long runs pass production thresholds, keep to the declaration, and wait for a system that catches up."""

import json
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import count, islice
from types import SimpleNamespace
from typing import ClassVar

import pytest
import trio

from killpoint import Call, ClusterMachine, Failed, Inject, PropertyFailedError, Scenario, any_key, faults, operation, servers, unique
from killpoint.explore.calibration import measure_work
from killpoint.explore.campaign import fault_free
from killpoint.explore.campaign.fault_free import find_fault_free_failure
from killpoint.explore.campaign.loop import search
from killpoint.explore.generate import calibrate, check_nemesis, find_turn, generate_named
from killpoint.explore.nemeses.long_runs import nemesis, plans
from killpoint.properties import Compose, Converges, Durable, NoCrash, Status, Verdict, graph_property
from killpoint.properties.batch_monitor import BatchMonitor
from killpoint.report.campaigns.stats import Tally, as_json
from killpoint.sim import codec
from killpoint.sim.recovery import caller
from killpoint.sim.schedule import Load, Schedule, find_last_time
from killpoint.sim.session import Session, run


def make_log(capacity):
    async def serve(host):
        items = {}
        while True:
            message = await host.receive()
            if message.body == "items":
                message.reply(tuple(items)[-capacity:])
            else:
                items[message.body] = None
                message.reply("stored")

    return serve


class Log(Scenario):
    hosts: ClassVar = {"db": make_log(10**6)}
    tolerates = 1
    faults = faults.pauses()
    properties = (Durable("add", "items"),)

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("db", item, timeout=1.0)

    @operation(final=True)
    async def items(self, client):
        return await client.request("db", "items", timeout=1.0)


class BoundedLog(Log):
    hosts: ClassVar = {"db": make_log(1000)}


def make_primary(gives_up_after):
    """Return a counter that copies 20 increments a second to its backup, and doubles its delay after each timeout."""

    async def serve(host):
        count = 0

        async def copy():
            copied, delay = 0, 0.5
            while delay < gives_up_after:
                await trio.sleep(delay)
                try:
                    copied = await host.request("backup", min(copied + 10, count), timeout=0.1)
                    delay = 0.5
                except trio.TooSlowError:
                    delay *= 2

        async with trio.open_nursery() as nursery:
            nursery.start_soon(copy)
            while True:
                host.observe(count=count)
                (await host.receive()).reply(None)
                count += 1

    return serve


async def backup(host):
    count = 0
    while True:
        host.observe(count=count)
        message = await host.receive()
        count = max(count, message.body)
        message.reply(count)


class Mirror(Scenario):
    hosts: ClassVar = {"primary": make_primary(10**6), "backup": backup}
    tolerates = 1
    faults = faults.pauses().limit(hosts=["backup"])
    properties = (Converges("count"),)

    @operation()
    async def increment(self, client):
        await client.request("primary", None, timeout=1.0)


class Evicting(Mirror):
    hosts: ClassVar = {"primary": make_primary(30), "backup": backup}


OUTAGE = Schedule(
    scenario="Mirror",
    seed=0,
    actions=(Inject(0.1, faults.Pause(target="backup", duration=40.0)), Load.repeat(1.0, [Call(0.0, "c1", "increment")], 50, 0.01)),
    calm_at=41.0,
)


def draw(scenario, number):
    return generate_named(scenario, 1, number, nemesis="long-runs").record


def test_catch_up_excuses_a_back_off_but_not_an_eviction():
    assert run(OUTAGE, Mirror).failure
    assert run(OUTAGE.replace(catch_up=True), Mirror).status == "valid"
    assert run(OUTAGE.replace(catch_up=True), Evicting).failure


@pytest.mark.parametrize(("limit", "status"), [("_LAST_EVENT", "unknown"), ("MOST_WORK", "valid")])
def test_a_limit_on_the_work_of_catching_up_gives_no_violation(monkeypatch, limit, status):
    monkeypatch.setattr(caller, limit, 1)
    assert run(OUTAGE.replace(catch_up=True), Mirror).status == status


def test_a_hang_that_needs_only_a_load_is_found_in_a_run_with_faults():
    async def serve(host):
        for _ in range(30):
            (await host.receive()).reply(None)
        await trio.sleep_forever()

    class Clogged(Mirror):
        hosts: ClassVar = {"primary": serve, "backup": backup}

    record = find_fault_free_failure(Clogged, 32, run(OUTAGE, Clogged))
    assert record.failure.name == "NoHang"


def test_a_load_that_passes_without_faults_gets_no_time_to_catch_up(monkeypatch):
    schedules = []

    def note_run(schedule, scenario, **_options):
        schedules.append(schedule)
        return run(schedule, scenario)

    monkeypatch.setattr(fault_free, "execute", note_run)
    assert find_fault_free_failure(Mirror, 20, run(OUTAGE.replace(catch_up=True), Mirror)) is None
    assert [schedule.catch_up for schedule in schedules] == [False]


def test_checking_the_name_plays_no_long_run(monkeypatch):
    monkeypatch.delattr(nemesis, "run_with")
    check_nemesis(Log, "long-runs")


class EndsLate:
    """Passes only with time to catch up."""

    name = "EndsLate"
    time = 0.0

    def start(self):
        return EndsLate()

    def feed(self, event):
        self.time = event.time

    def finish(self):
        return Verdict(self.name, Status.VALID if self.time > 100 else Status.INVALID, "the run was short")


class FinallyLate(EndsLate):
    judges_final_state = True


@pytest.mark.parametrize("wrap", [tuple, lambda parts: (Compose(*parts),), lambda parts: (Compose(NoCrash(), Compose(*parts)),)])
@pytest.mark.parametrize(
    ("parts", "is_excused"),
    [([Converges("count")], True), ([FinallyLate()], True), ([EndsLate()], False), ([Converges("count"), EndsLate()], False)],
)
def test_only_a_violation_of_the_final_state_is_excused_and_becomes_a_doubt(wrap, parts, is_excused):
    scenario = type("Mirror", (Mirror,), {"properties": wrap(parts)})
    record = nemesis.confirm_long_run(run(OUTAGE, scenario), scenario)
    assert (record.failure is None, [doubt.code for doubt in record.doubts]) == (is_excused, ["short-calm"] * is_excused)


@pytest.mark.parametrize("is_final", [False, True])
def test_a_graph_property_can_judge_the_final_state(is_final):
    scenario = type("Mirror", (Mirror,), {"properties": [graph_property(lambda _graph: False, judges_final_state=is_final)]})
    assert run(OUTAGE, scenario).may_be_late is is_final


def make_store(bug):
    """Return a store whose backup polls a log, and gets a snapshot once it has missed 1,000 changes."""

    def change(data, key, value):
        data[key] = value
        if value is None:
            del data[key]

    async def lead(host):
        data, log, is_sending = {}, [], False
        while True:
            message = await host.receive()
            if isinstance(message.body, str):
                message.reply(data.get(message.body))
            elif message.sender != "backup":
                log.append(message.body)
                change(data, *message.body)
                host.observe(size=len(data))
                message.reply(None)
            elif len(log) - message.body < 1000:
                is_sending = False
                message.reply(("log", len(log), tuple(log[message.body :])))
            elif not is_sending:
                is_sending = bug == "sent-once"
                message.reply(("snapshot", len(log), tuple(data.items())))

    async def follow(host):
        data, position = {}, 0
        while True:
            host.observe(size=len(data))
            await trio.sleep(1.0)
            with suppress(trio.TooSlowError):
                kind, position, changes = await host.request("primary", position, timeout=0.5)
                if kind == "snapshot" and bug != "merged":
                    data.clear()
                for key, value in changes:
                    change(data, key, value)

    class Store(Scenario):
        hosts: ClassVar = {"primary": lead, "backup": follow}
        tolerates = 2
        faults = (faults.kills() | faults.partitions()).limit(hosts=["backup"])
        properties = (Converges("size"),)

        @operation(key=any_key, value=unique)
        async def put(self, client, key, value):
            await client.request("primary", (key, value), timeout=1.0)

        @operation(key=any_key, weight=0.001)
        async def delete(self, client, key):
            await client.request("primary", (key, None), timeout=1.0)

        @operation(key=any_key)
        async def get(self, client, key):
            return await client.request("primary", key, timeout=1.0)

    return Store


@pytest.mark.smoke("merged-0")
@pytest.mark.slow
@pytest.mark.parametrize(("bug", "place"), [("merged", 0), ("sent-once", 3)])
def test_a_planned_round_finds_its_snapshot_bug(monkeypatch, bug, place):
    monkeypatch.setattr(nemesis, "draw_plans", lambda *_: [plans.FIRST_PLANS[place]])
    store = make_store(bug)
    record = search(store, seed=1, examples=3, nemesis="long-runs")
    assert run(record.schedule, store).digest == record.digest
    assert run(record.schedule, make_store(None)).status == "valid"


@pytest.mark.parametrize("chosen", [None, "long-runs"])
@pytest.mark.slow
def test_consecutive_long_runs_take_the_plans_in_turn(monkeypatch, chosen):
    numbers = list(islice((number for number in count() if chosen or find_turn(Log, 5, number).name == "long-runs"), 3))
    turns = []

    def note_turn(_random, turn):
        turns.append(turn)
        return [plans.Plan(plans.Stress.REST, plans.Return.READS, plans.Exposure.READS)]

    monkeypatch.setattr(nemesis, "draw_plans", note_turn)
    for number in numbers:
        generate_named(Log, 5, number, nemesis=chosen)
    assert turns == [5, 6, 7]


@pytest.mark.medium
def test_one_client_fails_thousands_of_calls_in_a_row():
    class Counting(Log):
        faults = faults.kills()
        properties = ()

        async def add(self, client, item):
            if not client.world.machines["db"].alive:  # as a refused connection does, it fails at once
                client.memory["failures"] = client.memory.get("failures", 0) + 1
                assert client.memory["failures"] < 2000
                raise Failed("refused")
            client.memory["failures"] = 0
            await super().add(client, item)

    assert "AssertionError" in draw(Counting, 0).failure.reason


@pytest.mark.medium
def test_a_long_run_gives_up_its_loads_after_one_costly_check(monkeypatch):
    budgets = []

    @dataclass(frozen=True)
    class Hard:
        name = "Hard"
        functions = None
        budget: int = 10**9

        def start(self):
            return BatchMonitor(self, growth=2)

        def judge(self, operations):
            is_long = len(list(operations)) > 300
            budgets.extend([self.budget] * is_long)
            return Verdict(self.name, Status.UNKNOWN if is_long else Status.VALID, "")

    assert draw(type("Log", (Log,), {"properties": [Hard()]}), 1).status == "valid"
    assert budgets == [nemesis._CHECK_STEPS] * 2  # the check that gave up, and the final one


@pytest.mark.medium
def test_payloads_count_as_work():
    def measure(item):
        with closing(Session(Log)) as session:
            for step in range(1, 100):
                session.apply(Call(step / 100, "c1", "add", {"item": item}))
            return session.world.event_log.work

    assert measure("x" * 10_000) > 5 * measure("x")


def test_servers_lower_the_largest_budget():
    class WithServer(Log):
        outsiders: ClassVar = {"cache": servers.redis()}

    def list_budgets(scenario, usual_work):
        calibration = SimpleNamespace(usual_work=usual_work)
        return [nemesis._choose_budget(SimpleNamespace(scenario=scenario, calibration=calibration, turn=turn)) for turn in range(7)]

    assert max(list_budgets(WithServer, 50_000)) * 5 < max(list_budgets(Log, 50_000))
    assert list_budgets(WithServer, 2_000) == pytest.approx([0.7 * budget for budget in list_budgets(Log, 2_000)])


async def poll(host):
    while True:  # noqa: ASYNC110  # polling makes the system busy
        await trio.sleep(0.01)


class BusyLog(Log):
    outsiders: ClassVar = {"poller": poll}


@pytest.mark.medium
@pytest.mark.parametrize("seed", [0, 2, 6])
def test_the_first_long_run_of_a_busy_system_keeps_to_its_limit_and_is_checked(seed, monkeypatch):
    monkeypatch.setattr(nemesis, "_FIRST_WORK", 1_000)
    record = generate_named(BusyLog, seed, 0, nemesis="long-runs").record
    assert measure_work(record.schedule, BusyLog) < 3_000  # with the start and the recovery phase
    assert record.status == "valid"
    assert run(record.schedule, BusyLog).digest == record.digest


@pytest.mark.medium
def test_a_later_long_run_passes_a_threshold_beyond_the_first_limit(monkeypatch):
    monkeypatch.setattr(nemesis, "_FIRST_WORK", 3_000)
    first, later = (generate_named(BoundedLog, 2, number, nemesis="long-runs").record for number in (0, len(plans.FIRST_PLANS)))
    assert first.failure is None
    assert later.failure


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [Log, Mirror])
def test_the_measured_work_of_a_directed_run_is_that_of_its_replay(scenario):
    schedule = generate_named(scenario, 0, 1, nemesis="hand-overs").schedule
    assert calibrate(scenario).directed_work == measure_work(schedule, scenario)


def test_merged_tallies_state_the_longest_outage_and_history():
    total, part = Tally(), Tally()
    part.add(run(OUTAGE, Mirror))
    total.merge(part)
    total.merge(part)
    assert total.describe_longest() == "longest outage 40.0 s, longest history 50 calls"
    assert json.loads(as_json(total))["longest_outage"] == 40


@pytest.mark.medium
@pytest.mark.long_runs
def test_the_default_search_of_a_correct_system_passes_its_first_long_run():
    records = []
    assert search(Log, seed=1, first=32, examples=33, each=lambda _number, record: records.append(record)) is None
    assert [record.nemeses[0] for record in records] == ["long-runs"]


@pytest.mark.medium
@pytest.mark.long_runs
def test_a_long_run_of_the_default_search_replays():
    records = []
    first = next(number for number in range(150) if find_turn(Mirror, 1, number).name == "long-runs")
    search(Mirror, seed=1, first=first, examples=first + 1, each=lambda _number, record: records.append(record))
    assert records[0].nemeses[0] == "long-runs"
    assert run(records[0].schedule, Mirror).digest == records[0].digest


@pytest.mark.slow
def test_the_default_search_passes_a_thousand_entries():
    record = search(BoundedLog, seed=1, examples=150)
    assert record.nemeses[0] == "long-runs"


@pytest.mark.slow
def test_an_eviction_is_found_and_its_file_passes_once_it_is_fixed():
    record = search(Evicting, seed=1, examples=5, nemesis="long-runs")
    saved = codec.decode(codec.encode(record.schedule).encode(), "saved", Evicting).schedule
    assert run(saved, Evicting).digest == record.digest
    assert run(saved, Mirror).status == "valid"


@pytest.mark.slow
def test_a_slow_replica_passes_and_replays():
    records = [draw(Mirror, number) for number in range(3)]
    assert any(record.schedule.catch_up for record in records)
    for record in records:
        assert record.status == "valid"
        assert run(record.schedule, Mirror).digest == record.digest


@pytest.mark.slow
@pytest.mark.parametrize("number", range(3))
def test_limits_and_run_for_are_kept(number):
    class Limited(Log):
        faults = faults.pauses().limit(longest=7.0)
        run_for = 50.0

    record = draw(Limited, number)
    actions = record.schedule.actions
    assert find_last_time(actions) <= 50
    assert record.schedule.calm_at <= 50
    assert all(0 < action.fault.duration <= 7 for action in actions if isinstance(action, Inject))
    assert run(record.schedule, Limited).digest == record.digest


@pytest.mark.slow
def test_a_history_that_exceeds_a_checkers_budget_is_drawn_again_shorter():
    class Impatient:
        name = "Impatient"
        budget = 1000
        events = 0

        def start(self):
            return Impatient()

        def feed(self, _event):
            self.events += 1

        def finish(self):
            return Verdict(self.name, Status.UNKNOWN if self.events > self.budget else Status.VALID, "")

    class Hard(Log):
        properties = (Impatient(),)

    assert len(draw(Log, 1).history.operations) > 500
    assert draw(Hard, 1).status == "valid"


@pytest.mark.slow
def test_a_machine_ends_an_outage_whose_host_has_waiting_messages():
    for variant in range(3):
        state = type("Steps", (ClusterMachine,), {"scenario": Log})()
        state.start()
        state.run_long(variant)
        state.teardown()
        assert run(state.cluster.schedule, Log).digest == state.cluster._kp_record.digest


@pytest.mark.slow
def test_a_machine_runs_long():
    def play(scenario, variant):
        state = type("Steps", (ClusterMachine,), {"scenario": scenario})()
        state.start()
        state.run_long(variant)
        state.call_increment()
        state.teardown()
        return state.cluster._kp_record

    record = play(Mirror, 1)
    assert run(record.schedule, Mirror).digest == record.digest
    with pytest.raises(PropertyFailedError):
        [play(Evicting, variant) for variant in range(4)]
