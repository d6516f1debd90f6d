"""`any_key`, the read-back, and the schedules and warnings that keep lost writes visible."""

# ruff: noqa: RUF012  # scenarios are declared as users do

from collections import Counter
from functools import partial

import pytest

from killpoint import Boundary, Call, Failed, Inject, Scenario, Schedule, Unknown, any_key, faults, operation, unique
from killpoint.explore.campaign.preflight import preflight_warnings
from killpoint.explore.generate import generate
from killpoint.explore.shrink import shrink
from killpoint.properties import KeyValue, Linearizable, Progress
from killpoint.properties.history import Incident
from killpoint.report.campaigns.stats import Tally
from killpoint.report.text import run_lines
from killpoint.sim import codec
from killpoint.sim.faults import Kill
from killpoint.sim.record import Record
from killpoint.sim.scenario.keys import list_readers
from killpoint.sim.session import run


async def serve(host, *, durable=True):
    data = {}
    if await host.disk.exists("log"):
        data = {key: int(value) for key, value in map(str.split, (await host.disk.read("log")).decode().splitlines())}
    seen = set(data.values())
    while True:
        message = await host.receive()
        key, value = message.body
        if value is not None and value not in seen:
            seen.add(value)
            data[key] = value
            if durable:
                await host.disk.append("log", f"{key} {value}\n".encode())
        message.reply(data.get(key))


class Server(Scenario):
    hosts = {"db": serve}
    tolerates = 1
    calm = 0.5
    faults = faults.kills()


class Store(Server):
    properties = [Linearizable(KeyValue())]
    liveness = [Progress()]

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await client.request("db", (key, value), timeout=0.2)

    @operation(key=any_key)
    async def get(self, client, key):
        return await client.request("db", (key, None), timeout=0.2)


class Forgetful(Store):
    hosts = {"db": partial(serve, durable=False)}


class Pooled(Server):
    @operation(key=("x", "y"), value=unique, weight=3)
    async def put(self, client, key, value):
        await client.request("db", (key, value), timeout=0.2)

    @operation(key=("x", "y"))
    async def get(self, client, key):
        return await client.request("db", (key, None), timeout=0.2)


def puts(count: int) -> list[Call]:
    return [Call(number / 100, "c1", "put", {"key": f"k{number}", "value": number}) for number in range(1, count + 1)]


def run_actions(scenario: type[Scenario], *actions: Call | Inject) -> Record:
    return run(Schedule(scenario.label(), 0, actions), scenario)


def read_back(record: Record) -> list:
    return [each.argument for each in record.history.operations if each.id in record.read_back]


def warnings_of(*records: Record) -> str:
    tally = Tally()
    for record in records:
        other = Tally()
        other.add(record)
        tally.merge(other)
    return " ".join(tally.warnings)


def after_read_back(at: float) -> Inject:
    return Inject(at, Kill(target="db", duration=0.3), Boundary("any", "read-back"))


def test_some_schedules_contend_for_keys_and_others_write_each_key_once() -> None:
    modes: Counter[str] = Counter()
    for number in range(60):
        calls = [action for action in generate(Store, 1, number, where=()).actions if isinstance(action, Call)]
        written = [call.arguments["key"] for call in calls if call.operation == "put"]
        if len(written) > 5:
            assert len(set(written)) == len(written) or set(written) <= set(any_key)
            assert {call.arguments["key"] for call in calls} <= {*written, *any_key}
            modes["fresh" if len(set(written)) > 3 else "contended"] += 1
    assert min(modes["fresh"], modes["contended"]) >= 5


def test_every_written_key_is_read_back_by_all_clients() -> None:
    record = run_actions(Store, *puts(250))
    assert read_back(record) == [f"k{number}" for number in range(1, 251)]
    assert {each.process for each in record.history.operations if each.function == "get"} == {"c1", "c2", "c3"}
    assert record.status.value == "valid"
    assert not preflight_warnings(Store)


def test_a_write_with_an_unknown_outcome_is_read_back_and_a_failed_one_is_not() -> None:
    class Doubtful(Store):
        @operation(key=any_key, value=unique)
        async def put(self, client, key, value):
            raise Unknown if value == 1 else Failed

    assert read_back(run_actions(Doubtful, *puts(2))) == ["k1"]


def test_an_unsuccessful_read_is_repeated() -> None:
    class Shy(Store):
        liveness = ()
        refusals = 2

        async def get(self, client, key):
            self.refusals -= 1
            if self.refusals >= 0:
                raise Failed
            return await super().get(client, key)

    record = run_actions(Shy, *puts(1))
    assert [each.ok for each in record.history.operations if each.function == "get"] == [False, False, True]


def test_the_read_back_gives_up_on_a_dead_system_and_the_summary_says_so() -> None:
    class Mute(Store):
        liveness = ()

        async def get(self, client, key):
            raise Failed

    record = run_actions(Mute, *puts(60))
    assert len(record.read_back) < 60
    assert "100% of the written keys could not be read back" in warnings_of(record)


class Damaged(Store):
    properties = liveness = ()

    async def get(self, client, key):
        if key == "k2":
            raise Unknown("status 500")

    @operation(key=any_key)
    async def delete(self, client, key): ...

    @operation()
    async def clear(self, client): ...


def test_one_unreadable_key_among_readable_ones_gets_a_warning() -> None:
    warnings = warnings_of(run_actions(Damaged, *puts(1)), run_actions(Damaged, *puts(3)))
    assert "In 1 run, an acknowledged key could not be read after recovery, while other keys could (get of 'k2': status 500)" in warnings


@pytest.mark.parametrize(("name", "arguments"), [("delete", {"key": "k2"}), ("clear", {})])
def test_a_removed_key_may_be_unreadable_until_it_is_written_again(name: str, arguments: dict) -> None:
    assert not run_actions(Damaged, *puts(3), Call(0.5, "c2", name, arguments)).statistics.unreadable
    assert run_actions(Damaged, Call(0.0, "c2", name, arguments), *puts(3)).statistics.unreadable


def test_a_key_without_an_acknowledged_write_may_be_unreadable() -> None:
    first, second = puts(2)
    assert not run_actions(Damaged, first, Inject(0.019, Kill(target="db")), second).statistics.unreadable


@pytest.mark.parametrize(("members", "warns"), [({}, False), ({"survives_outages": True}, True), ({"tolerates": 2}, True)])
def test_an_unreadable_key_counts_only_if_the_system_must_recover(members: dict, warns: bool) -> None:
    members = {"hosts": dict.fromkeys(("db", "n2", "n3"), Damaged.hosts["db"]), **members}
    kills = [Inject(0.5, Kill(target=name)) for name in ("n2", "n3")]
    record = run(Schedule("Damaged", 0, (*puts(3), *kills), budget="unlimited"), type("Damaged", (Damaged,), members))
    assert bool(record.statistics.unreadable) == warns


def test_reads_that_often_fail_by_chance_make_no_key_unreadable() -> None:
    class Redirecting(Damaged):
        async def get(self, client, key):
            await client.request("db", (key, None), timeout=0.2)
            if client.random.random() < 2 / 3:
                raise Failed("not the leader")

    statistics = run_actions(Redirecting, *puts(100)).statistics
    assert (statistics.unreadable, statistics.key_use.unread) == ("", 0)


@pytest.mark.parametrize(("at", "is_down", "is_contested"), [(0.0105, False, True), (0.5, True, True), (0.5, False, False)])
def test_every_client_reads_a_contested_key_twice(at: float, is_down: bool, is_contested: bool) -> None:
    class Wavering(Store):
        async def get(self, client, key):
            client.memory["reads"] = client.memory.get("reads", 0) + 1
            return None if (client.name, client.memory["reads"]) == ("c3", 2) else await super().get(client, key)

    kills = [Inject(0.4, Kill(target="db"))] if is_down else []
    record = run_actions(Wavering, *puts(1), *kills, Call(at, "c2", "put", {"key": "k1", "value": 2}))
    assert (record.failure is not None) == is_contested


def test_a_final_reader_is_preferred_and_asks_each_host() -> None:
    class Audited(Store):
        properties = ()

        @operation(key=any_key, at=("a", "b"), final=True)
        async def audit(self, client, key, at): ...

    assert read_back(run_actions(Audited, *puts(2))) == [("k1", "a"), ("k1", "b"), ("k2", "a"), ("k2", "b")]
    assert {at for _key, at in read_back(run_actions(Audited, *puts(30)))} == {"a", "b"}


def test_a_final_write_of_any_key_comes_after_the_read_back() -> None:
    class Rewritten(Store):
        @operation(key=any_key, value=unique, final=True, weight=1)
        async def put(self, client, key, value):
            await super().put(client, key, value)

    calls = [(each.function, each.argument) for each in run_actions(Rewritten, *puts(1)).history.operations]
    assert calls == [("put", ("k1", 1)), ("get", "k1"), ("put", ("k1", 2)), ("put", ("k2", 3)), ("put", ("k3", 4))]


@pytest.mark.parametrize(
    ("names", "readers"),
    [
        (["delete", "getUser"], ["getUser"]),
        (["bump", "read_local"], ["read_local"]),
        (["delete", "value_of"], ["value_of"]),
        (["delete", "get_and_clear"], []),
    ],
)
def test_readers_are_chosen_by_name_and_a_missing_one_is_reported(names: list[str], readers: list[str]) -> None:
    def declare():
        async def method(self, client, key): ...

        return operation(key=any_key)(method)

    scenario = type("Named", (Server,), {"put": Store.put, **{name: declare() for name in names}})
    assert [spec.name for spec in list_readers(scenario.operations())] == readers
    assert ("No key was read back" in warnings_of(run_actions(scenario, *puts(1)))) == (not readers)


@pytest.mark.medium
def test_a_lost_write_is_found_without_a_read_in_the_schedule_and_shrinks_to_the_first_key() -> None:
    record = run_actions(Forgetful, *puts(9)[4:], Inject(1.0, Kill(target="db", duration=0.1)))
    assert record.failure is not None
    assert sum("in the read-back" in line for line in run_lines(record)) == 1
    small = shrink(Forgetful, record, budget=100).record
    put, _kill = sorted(small.schedule.actions, key=lambda action: isinstance(action, Inject))
    assert put.arguments == {"key": "k1", "value": 1}
    assert "c1 get k1" in run_lines(small)[-1]


def test_a_fault_after_the_read_back_is_followed_by_another_read_back() -> None:
    assert run_actions(Forgetful, *puts(1)).failure is None
    record = run_actions(Forgetful, *puts(1), after_read_back(0.1))
    assert record.failure is not None
    assert read_back(record) == ["k1", "k1"]
    assert "after a read-back, for 0.3 s" in run_lines(record)[-2]
    assert run(codec.decode(codec.encode(record.schedule).encode(), "saved", Forgetful).schedule, Forgetful).digest == record.digest


def test_faults_after_the_read_back_come_before_the_recovery_phase() -> None:
    record = run_actions(Store, *puts(2), after_read_back(0.1), after_read_back(0.1))
    kinds = [event.kind for event in record.history if isinstance(event, Incident) and event.kind in ("strike", "calm")]
    assert kinds == ["strike", "strike", "calm"]
    assert len(record.read_back) == 6
    assert record.status.value == "valid"


def test_a_fault_after_the_read_back_obeys_the_budget() -> None:
    class Fragile(Store):
        tolerates = 0

    assert [strike.effect for strike in run_actions(Fragile, *puts(1), after_read_back(0.1)).strikes] == ["over-budget"]


def test_a_scenario_without_any_key_has_no_read_back() -> None:
    record = run_actions(Pooled, Call(0.1, "c1", "put", {"key": "x", "value": 1}), after_read_back(0.1))
    assert [each.function for each in record.history.operations] == ["put"]
    assert [strike.effect for strike in record.strikes] == ["never-reached"]


def test_the_summary_says_when_most_writes_are_overwritten_unread() -> None:
    def calls(reads_every: int) -> list[Call]:
        actions = []
        for number in range(1, 61):
            actions.append(Call(number / 10, "c1", "put", {"key": "x", "value": number}))
            if number % reads_every == 0:
                actions.append(Call(number / 10 + 0.05, "c1", "get", {"key": "x"}))
        return actions

    class Appending(Pooled):
        async def put(self, client, key, value):
            client.memory["items"] = (*client.memory.get("items", ()), value)

        async def get(self, client, key):
            return client.memory["items"]

    assert "75% of the writes were overwritten" in warnings_of(run_actions(Pooled, *calls(4)))
    assert "overwritten" not in warnings_of(run_actions(Pooled, *calls(1)))
    assert "overwritten" not in warnings_of(run_actions(Appending, *calls(4)))


class Numbering(Server):
    """A lookup returns a position, which happens to equal the number of a document."""

    @operation(number=unique)
    async def add(self, client, number):
        client.memory[number] = len(client.memory) + 1

    @operation(number=range(1, 61))
    async def get(self, client, number):
        return client.memory.get(number)


class Summing(Server):
    @operation(number=unique)
    async def add(self, client, number):
        client.memory["sum"] = client.memory.get("sum", 0) + number

    @operation()
    async def get(self, client):
        return client.memory["sum"]


class Queueing(Server):
    @operation(number=unique)
    async def add(self, client, number):
        client.memory.setdefault("queue", []).append(number)

    @operation()
    async def get(self, client):
        return client.memory["queue"][0]

    @operation()
    async def take(self, client):
        return client.memory["queue"].pop(0)


@pytest.mark.parametrize("scenario", [Numbering, Summing, Queueing])
def test_a_read_that_returns_a_written_number_does_not_prove_that_writes_overwrite(scenario: type[Scenario]) -> None:
    actions = []
    for number in range(1, 61):
        actions.append(Call(number / 10, "c1", "add", {"number": number}))
        if number % 4 == 0:
            actions.append(Call(number / 10 + 0.02, "c1", "get", {"number": number} if scenario is Numbering else {}))
        if scenario is Queueing:
            actions.append(Call(number / 10 + 0.04, "c1", "take", {}))
    record = run_actions(scenario, *actions)
    assert all(operation.ok for operation in record.history.operations)
    assert "overwritten" not in warnings_of(record)
