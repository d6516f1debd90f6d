"""`unique` and `unique.text()` in drawn, scripted and shrunk schedules."""

# ruff: noqa: RUF012  # scenarios are declared as users do

import pytest

from killpoint import Call, Cluster, Scenario, ScenarioError, any_key, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.explore.shrink import shrink
from killpoint.explore.shrink.simplify import without_repeats
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.session import run


async def serve(host):
    data = {}
    while True:
        message = await host.receive()
        key, text = message.body
        if text not in data.get(key, ""):
            data[key] = data.get(key, "") + text
        message.reply(data.get(key, ""))


class Appends(Scenario):
    hosts = {"db": serve}
    tolerates = 1
    faults = faults.kills()
    properties = [Linearizable(KeyValue())]

    @operation(key=any_key, value=unique.text("[{}]"))
    async def append(self, client, key: str, value: str):
        await client.request("db", (key, value), timeout=0.2)

    @operation(key=any_key)
    async def get(self, client, key):
        return await client.request("db", (key, ""), timeout=0.2)


def list_values(actions):
    return [action.arguments["value"] for action in actions if isinstance(action, Call) and action.operation == "append"]


@pytest.mark.medium
def test_values_rise_with_time():
    for number in range(60):
        numbers = [int(value[1:-1]) for value in list_values(generate(Appends, 1, number).actions)]
        assert numbers == sorted(set(numbers))


def test_the_values_of_a_users_nemesis_stay():
    def descending(ctx):
        yield ctx.call(0.1, "append", value="[9]")
        yield ctx.call(0.2, "append", value="[5]")

    assert list_values(generate(Appends, 1, 0, nemesis=descending).actions) == ["[9]", "[5]"]


@pytest.mark.medium
def test_a_lost_append_shrinks_to_the_first_text():
    records = (run(generate(Appends, 1, number), Appends) for number in range(20))
    small = shrink(Appends, next(record for record in records if record.failure), budget=150).record
    assert list_values(small.schedule.actions) == ["[1]"]


def test_the_shrinker_replaces_a_repeated_text():
    call = Call(0.1, "c1", "append", {"key": "k1", "value": "[7]"})
    assert list_values(without_repeats([call, call], Appends)) == ["[7]", "[8]"]


def test_a_cluster_fills_in_an_unused_text():
    with Cluster(Appends) as cluster:
        cluster.call("append", key="k1", value="[4]")
        cluster.call("append", key="k1")
        assert cluster.call("get", key="k1") == "[4][5]"


@pytest.mark.parametrize("template", ["order", "{}{}", 3])
def test_a_template_needs_one_place_for_the_number(template):
    with pytest.raises(ScenarioError, match="for the number"):
        unique.text(template)


@pytest.mark.parametrize("source", [unique, unique.text])
def test_a_wrong_source_for_an_append_is_answered_with_the_right_one(source):
    class Wrong(Appends):
        @operation(key=any_key, value=source)
        async def append(self, client, key, value): ...

    with pytest.raises(Exception, match=r"unique\.text\(\)"):
        run(generate(Wrong, 1, 0), Wrong)
