"""A search tries each single fault once, and says how far it got."""

import pytest
import trio
from single_fault_names import list_single_faults

from killpoint import Inject, Noise, Scenario, faults, operation, unique
from killpoint.explore.campaign import search
from killpoint.explore.generate import find_turn
from killpoint.properties import Durable
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


def make_store(*names, syncs_snapshot=True, **members):
    """Return replicas that each log every item, and compact their log at 100 items."""

    async def serve(host):
        disk, items = host.disk, set()
        for name in ("snapshot", "log"):
            await disk.append(name, b"")
            items.update(
                int(line[1:-1]) for line in (await disk.read(name)).split() if line[:1] + line[-1:] == b"<>" and line[1:-1].isdigit()
            )
        await disk.fsync_directory()
        while True:
            message = await host.receive()
            if message.body == "read":
                message.reply(tuple(sorted(items)))
                continue
            items.add(message.body)
            await disk.append("log", b" <%d> " % message.body)
            await disk.fsync("log")
            if len(items) % 100 == 0:
                await disk.write("next", b" ".join(b"<%d>" % item for item in sorted(items)))
                if syncs_snapshot:
                    await disk.fsync("next")
                await disk.rename("next", "snapshot")
                await disk.fsync_directory()
                await disk.truncate("log", 0)
                await disk.fsync("log")
            message.reply(None)

    class Store(Scenario):
        hosts = dict.fromkeys(names, serve)
        tolerates = 1
        faults = faults.power_losses()
        properties = (Durable("add", "read"),)

        @operation(item=unique)
        async def add(self, client, item):
            for name in names:
                await client.request(name, item, timeout=0.5)

        @operation(final=True)
        async def read(self, client):
            return tuple(sorted({item for name in names for item in await client.request(name, "read", timeout=0.5)}))

    return type("Store", (Store,), members)


def explore(scenario, examples, **options):
    records = []
    search(scenario, seed=1, examples=examples, each=lambda _, record: records.append(record), **options)
    return records


def count(records):
    """Merge a tally of each run, the last one first, as workers may."""
    total = Tally()
    for record in reversed(records):
        tally = Tally()
        tally.add(record)
        total.merge(tally)
    return total.single_faults


def list_faults(schedule):
    return [action.fault for action in schedule.actions if isinstance(action, Inject)]


def test_a_service_begins_with_each_kind_on_each_host_and_then_the_outages():
    scenario = make_store("a", "b", faults=faults.kills() | faults.pauses() | faults.partitions())
    records = explore(scenario, 8)
    struck = [
        (strike.fault, fault.target, fault.duration)
        for each in records
        for strike, fault in zip(each.strikes, list_faults(each.schedule), strict=True)
        if strike.struck
    ]
    assert sorted(struck[:6]) == [(kind, host, 3.0) for kind in ("kill", "partition", "pause") for host in "ab"]
    assert struck[6:] == [("pause", "a", 120.0), ("pause", "b", 120.0)]
    for record in records:
        assert record.schedule.noise == Noise()
        assert run(record.schedule, scenario).digest == record.digest
    counts = count(records[:7])
    counts.names = list_single_faults(scenario, 1)
    assert counts.describe() == f"single faults: 7 of {len(counts.names)} tried"
    assert counts.describe_rest().startswith("not tried: pause b for 120 s; pause a at send 2 of a; kill ")


def test_a_protocol_alternates_them_with_the_director():
    assert [record.nemeses[0] for record in explore(make_store("a", "b", "c"), 4)] == ["single-faults", "hand-overs"] * 2


def test_a_schedule_does_not_depend_on_the_earlier_ones():
    last = explore(make_store("a"), 7)[-1]
    assert last.single_fault.name == list_single_faults(make_store("a"), 1)[4]
    assert explore(make_store("a"), 7, first=6)[0].schedule == last.schedule


@pytest.mark.smoke
def test_a_correct_store_passes_the_whole_list_and_the_search_then_moves_on():
    scenario = make_store("a")
    total = len(list_single_faults(scenario, 1))
    counts = count(explore(scenario, total, nemesis="single-faults"))
    counts.names = list_single_faults(scenario, 1)
    assert (counts.describe(), counts.describe_rest()) == (f"single faults: {total} of {total} tried", "")
    turns = [find_turn(scenario, 1, number) for number in range(100 * total)]
    assert [turn.earlier for turn in turns if turn.name == "single-faults"] == list(range(total))


@pytest.mark.parametrize(("names", "target"), [("a", "a"), ("abc", "all")])
def test_an_unsynced_compaction_after_100_writes_is_found_also_behind_replicas(names, target):
    scenario = make_store(*names, syncs_snapshot=False)
    last = explore(scenario, 30, nemesis="single-faults")[-1]
    assert last.failure.name.startswith("Durable")
    assert [fault.target for fault in list_faults(last.schedule)] == [target]
    assert run(last.schedule, scenario).digest == last.digest


def test_the_list_keeps_to_the_limits_and_to_a_chosen_budget():
    limited = make_store("a", "b", "c", faults=faults.power_losses(hosts=["b"], longest=1.0))
    assert {name.split()[1] for name in list_single_faults(limited, 1)} == {"b"}
    assert max(list_faults(each.schedule)[0].duration for each in explore(limited, 3, nemesis="single-faults")) == 1.0
    safe = list_single_faults(make_store("a", "b", "c"), 1, budget="quorum-safe")
    assert not any(name.startswith("power-loss all") for name in safe)


def test_an_outage_that_the_work_limit_ends_is_named_and_not_counted(monkeypatch):
    async def poll(_host):
        while True:  # noqa: ASYNC110
            await trio.sleep(0.1)

    monkeypatch.setattr("killpoint.explore.nemeses.single_faults.player._WORK", 100)
    text = count(explore(make_store("a", outsiders={"poller": poll}), 2)).describe()
    assert text.startswith("single faults: 1 tried")
    assert "power-loss a for 120 s: the work limit ended it after " in text


def test_a_program_without_operations_is_crashed_at_each_point():
    async def main(host):
        assert await host.disk.exists("first") == await host.disk.exists("second")
        await host.disk.write("first", b"")
        await host.disk.write("second", b"")
        await trio.sleep(1)

    scenario = type("Job", (Scenario,), {"hosts": {"a": main}, "faults": faults.kills()})
    last = explore(scenario, 6, nemesis="single-faults")[-1]
    assert last.failure.name == "NoCrash"
    assert run(last.schedule, scenario).digest == last.digest


def test_a_crash_that_breaks_only_the_next_compaction_is_found():
    async def serve(host):
        for number in range(1, 10_000):
            message = await host.receive()
            await host.disk.write("log", b"x")
            if number % 50 == 0:
                assert not await host.disk.exists("next")
                await host.disk.write("next", b"x")
                await host.disk.rename("next", "snapshot")
            message.reply(())

    scenario = make_store("a", hosts={"a": serve}, faults=faults.kills(), properties=())
    assert explore(scenario, len(list_single_faults(scenario, 1)), nemesis="single-faults")[-1].failure.name == "NoCrash"


def test_a_lease_expires_between_two_requests_of_one_call():
    async def worker(host):
        while True:
            message = await host.receive()
            granted = trio.current_time()
            await host.request("lock", "acquire", timeout=1000)
            assert trio.current_time() - granted < 60
            message.reply(())

    async def lock(host):
        while True:
            (await host.receive()).reply(None)

    scenario = make_store("a", hosts={"a": worker}, outsiders={"lock": lock}, faults=faults.pauses(), properties=())
    last = explore(scenario, len(list_single_faults(scenario, 1)), nemesis="single-faults")[-1]
    assert last.failure.name == "NoCrash"
    assert last.single_fault.name.startswith("pause a for 120 s at send")


def test_a_declared_kill_point_comes_before_rarer_points():
    async def serve(host):
        for word in ("one", "two", "three", *["many"] * 100):
            message = await host.receive()
            await host.killpoint("received")
            message.reply(word)

    class Declared(Scenario):
        hosts = {"a": serve}  # noqa: RUF012
        killpoints = ("received",)
        tolerates = 1
        faults = faults.pauses()

        @operation()
        async def ask(self, client):
            await client.request("a", "ask", timeout=0.5)

    at_points = [name for name in list_single_faults(Declared, 1) if " at " in name]
    assert " at received " in at_points[0]
