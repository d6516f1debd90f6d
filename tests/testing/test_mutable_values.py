"""Each side of a boundary has its own object of the type that was sent, and a change never crosses the boundary."""

import errno
import json
from dataclasses import dataclass, field

import pytest
from hypothesis import strategies as st

import killpoint
from killpoint import Call, Cluster, Failed, Noise, Scenario, Schedule, any_key, earlier, operation, unique
from killpoint.explore.generate import generate
from killpoint.properties import Linearizable
from killpoint.report.formatting import message_name
from killpoint.sim.net.corruption import corrupt_value
from killpoint.sim.net.message_kinds import classify_message
from killpoint.sim.recording.payload import capture
from killpoint.sim.session import run


@dataclass
class Cart:
    items: list = field(default_factory=list)


class SoldOut(Exception):
    def __init__(self, sku, *, left):
        super().__init__(sku, [left])
        self.left = left

    def __str__(self):
        return f"{self.left} left"


async def server(host):
    seen = []
    while True:
        message = await host.receive()
        seen.append(message.body["cart"].items.pop())
        host.settings["limits"]["carts"].append(1)
        host.observe(seen=seen, limits=host.settings["limits"])
        message.reply({"seen": seen})
        seen.append("after the reply")


class Shop(Scenario):
    hosts = {"shop": server}  # noqa: RUF012
    settings = {"limits": [{"carts": [3]}]}  # noqa: RUF012

    @operation(cart=[Cart([1])])
    async def buy(self, client, cart):
        client.send("shop", {"cart": cart})
        cart.items.clear()
        return (await client.receive()).body

    @operation(value=[0])
    async def echo(self, _client, value):
        return value

    @operation(name=["sold out"], raises=(SoldOut, FileNotFoundError))
    async def refuse(self, _client, name):
        if name == "sold out":
            raise SoldOut("lamp", left=2)
        raise FileNotFoundError(errno.ENOENT, "gone", name)


def test_no_change_reaches_the_other_side_or_the_history():
    cart = Cart([1, 2])
    with Cluster(Shop) as cluster:
        result = cluster.call("buy", cart)
        assert (type(result), type(result["seen"]), result) == (dict, list, {"seen": [2]})
        assert cart == Cart([1, 2])
        cart.items.clear()
        result["seen"].clear()
        (call,) = cluster.history.operations
        assert (call.argument, call.result) == (Cart([1, 2]), {"seen": [2]})
        assert cluster.observed("shop") == {"seen": [2], "limits": {"carts": [3]}}
        assert call.describe() == "c1 buy(Cart(items=[1, 2])) -> {'seen': [2]}"


def test_each_duplicate_of_a_message_is_a_new_object():
    with Cluster(Shop, noise=Noise(duplicate=1.0)) as cluster:
        cluster.call("buy", Cart([1, 2]))
        cluster.advance(5.0)
        assert cluster.observed("shop")["seen"] == [2, "after the reply", 2]


def test_a_recorded_result_can_be_passed_on():
    with Cluster(Shop) as cluster:
        cluster.call("echo", {1: ["ann"]})
        again = cluster.call("echo", cluster.history.operations[0].result)
        assert (type(again), type(again[1])) == (dict, list)


@pytest.mark.medium
def test_a_saved_schedule_replays_with_the_same_types_and_digest(tmp_path):
    with Cluster(Shop) as cluster:
        cluster.call("buy", Cart([{"b": {1, 2}, "a": bytearray(b"x")}]))
        cluster.call("echo", ["$list", {"$dict": (1,)}])
        original = cluster.finish()
    path = cluster.save(tmp_path / "run.json")
    assert json.loads(path.read_text())["format"] == "killpoint.schedule/9"
    replay = killpoint.load(path, Shop)
    assert replay.record.digest == original.record.digest
    assert [each.describe() for each in replay.history.operations] == [each.describe() for each in original.history.operations]


def test_a_refusal_keeps_its_attributes_and_is_also_a_failure():
    with Cluster(Shop) as cluster:
        with pytest.raises(SoldOut, match=r"^2 left$") as sold_out:
            cluster.call("refuse", "sold out")
        with pytest.raises(Failed) as missing:
            cluster.call("refuse", "a.txt")
    assert (sold_out.value.left, sold_out.value.args) == (2, ("lamp", [2]))
    assert isinstance(missing.value, FileNotFoundError)
    assert (missing.value.errno, str(missing.value)) == (errno.ENOENT, "[Errno 2] gone: 'a.txt'")


class Documents:
    def __init__(self):
        self.tags = {}

    def create(self, document):
        self.tags[document["id"]] = document["tags"]
        document["tags"].append("new")
        return {"id": document.pop("id")}

    def read(self, number):
        return self.tags[number]


class Store(Scenario):
    hosts = {"db": lambda _host: None}  # noqa: RUF012
    clients = 1
    properties = (Linearizable(Documents),)
    loses_tags = False

    @operation(document=st.fixed_dictionaries({"id": st.just(unique), "tags": st.lists(st.just(any_key), max_size=2)}))
    async def create(self, client, document):
        return client.memory.setdefault("documents", Documents()).create(document)

    @operation(number=earlier("create", field="id"))
    async def read(self, client, number):
        return client.memory["documents"].read(number)[self.loses_tags :]


class LossyStore(Store):
    loses_tags = True


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [Store, LossyStore])
def test_a_model_gets_its_own_arguments_with_their_placeholders_filled_in(scenario):
    with Cluster(scenario, check=False) as cluster:
        for _ in range(2):
            created = cluster.call("create", {"id": unique, "tags": [any_key]})
        assert created == {"id": 2}
        cluster.apply(Call(cluster.now, "c1", "read", {"number": earlier("create", field="id")[0]}))
        assert (cluster.finish().record.failure is not None) == scenario.loses_tags


@pytest.mark.medium
def test_a_search_fills_in_the_placeholders_of_drawn_dicts():
    schedule = next(each for number in range(20) if len((each := generate(Store, 1, number)).actions) > 3)
    documents = [action.arguments["document"] for action in schedule.actions if action.operation == "create"]
    assert len({document["id"] for document in documents}) == len(documents) > 1
    assert all(tag.startswith("k") for document in documents for tag in document["tags"])


class Batches(Scenario):
    hosts = {"db": lambda _host: None}  # noqa: RUF012

    @operation(batch=st.fixed_dictionaries({"id": st.just(unique), "rows": st.lists(st.sampled_from("ab"), max_size=3)}))
    async def load(self, _client, batch):
        assert "b" not in batch["rows"]


@pytest.mark.medium
def test_shrinking_shortens_a_list_inside_a_dict():
    schedule = Schedule("Batches", seed=1, actions=(Call(0.1, "c1", "load", {"batch": {"id": 1, "rows": ["a", "b", "a"]}}),))
    (call,) = killpoint.Run(run(schedule, Batches), Batches).shrink().record.schedule.actions
    assert call.arguments == {"batch": {"id": 1, "rows": ["b"]}}


@pytest.mark.parametrize("body", [{"term": 3, "type": "vote"}, ["vote", 3], (7, {"type": "vote"})], ids=repr)
def test_a_mutable_message_has_a_name_and_one_kind_at_both_ends(body):
    snapshot, _ = capture(body)
    assert message_name(snapshot) == "vote"
    assert classify_message(snapshot) == classify_message(body) != classify_message({"term": 3, "type": "ack"})


def test_corruption_changes_one_part_of_a_mutable_message():
    snapshot, _ = capture({"cart": Cart([4])})
    assert corrupt_value(snapshot, 0) == {"cart": Cart([5])}
