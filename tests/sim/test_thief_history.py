"""The thief's revocations are operations, which only some properties get."""

import threading
from functools import partial

import pytest

from killpoint import Call, Cluster, Failed, Inject, KeyTheft, Scenario, ScenarioError, Schedule, check, draw, faults, operation
from killpoint.explore.campaign import search
from killpoint.properties import (
    Compose,
    Invoke,
    Linearizable,
    NoDuplicates,
    Register,
    RevocationEnforced,
    Stats,
    Status,
    Verdict,
    graph_property,
    verdict_of,
)
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


async def authority(host, lost_replies=0, forgets=False):
    revoked = set()
    while True:
        message = await host.receive()
        verb, key = message.body
        if verb == "revoke":
            revoked.add(key)
            lost_replies -= 1
        if verb != "revoke" or lost_replies < 0:
            message.reply(key not in revoked or (forgets and verb == "check"))


class Exact:
    def __init__(self):
        self.revoked = set()

    def revoke(self, key):
        self.revoked.add(key)

    def check(self, key):
        return key not in self.revoked


class Keys(KeyTheft):
    hosts = {"ca": authority}  # noqa: RUF012
    faults = faults.key_compromise() | faults.partitions()
    properties = (Linearizable(Exact), RevocationEnforced())

    @operation(key=["k1"])
    async def check(self, client, key):
        return await client.request("ca", ("check", key), timeout=0.2)

    async def steal(self, host, name):
        return "k1", None

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, ("present", key), timeout=0.2)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, ("revoke", key), timeout=0.2)


def vary(**members):
    return type("Varied", (Keys,), members)


def steal(scenario, *calls):
    calls = calls or [Call(at, "c1", "check", {"key": "k1"}) for at in (0.15, 0.5, 1.5)]
    return run(Schedule("test", 1, (Inject(0.1, faults.CompromiseKey("key", duration=0.1)), *calls)), scenario)


def list_revocations(record):
    return [(each.process, each.argument, each.outcome.value) for each in record.history.operations if each.function == "revoke"]


@pytest.mark.smoke
def test_an_exact_model_accepts_a_correct_server():
    statuses = set()
    search(Keys, seed=1, examples=25, each=lambda _number, record: statuses.add(record.status))
    assert statuses == {Status.VALID}


def test_an_exact_model_catches_a_revocation_that_clients_do_not_see():
    record = steal(vary(hosts={"ca": partial(authority, forgets=True)}))
    assert record.failure.name == "Linearizable(Exact)"
    assert "revoke('k1')" in str(record.failure)


def test_a_revocation_whose_reply_is_lost_has_an_unknown_outcome():
    record = steal(vary(hosts={"ca": partial(authority, lost_replies=2)}))
    assert list_revocations(record) == [("thief", "k1", "info"), ("thief.2", "k1", "info"), ("thief.3", "k1", "ok")]
    assert record.failure is None


def test_many_lost_replies_leave_a_violation_decided():
    scenario = vary(hosts={"ca": partial(authority, lost_replies=40, forgets=True)})
    record = steal(scenario, *(Call(at, "c1", "check", {"key": "k1"}) for at in (5.0, 10.0, 25.0)))
    assert (len(list_revocations(record)), record.failure.name) == (41, "Linearizable(Exact)")


def test_the_thief_remembers_and_a_failed_revocation_has_no_effect():
    async def revoke(self, host, revoker, key):
        if not host.memory.setdefault("tried", []):
            host.memory["tried"].append(key)
            raise Failed("busy")
        await Keys.revoke(self, host, revoker, key)
        return threading.Lock()  # a history cannot hold it

    record = steal(vary(revoke=revoke))
    assert list_revocations(record) == [("thief", "k1", "fail"), ("thief", "k1", "ok")]
    assert record.status is Status.VALID


def test_a_model_checks_the_result_of_a_revocation():
    async def revoke(self, host, revoker, key):
        await Keys.revoke(self, host, revoker, key)
        return "done"

    class Answering(Exact):
        def revoke(self, kid):
            super().revoke(kid)
            return "done"

    assert steal(vary(revoke=revoke, properties=(Linearizable(Answering),))).failure is None


def test_a_model_whose_method_needs_more_than_the_key_is_refused():
    model = type("Misfit", (Exact,), {"revoke": lambda _self, _revoker, _key: None})
    with pytest.raises(ScenarioError, match=r"Misfit\.revoke"):
        search(vary(properties=(Linearizable(model),)), seed=1, examples=1)


class Unset:
    def read(self):
        return None


def select_all(call):
    assert call.function == "read"


@pytest.mark.parametrize(
    "prop", [Linearizable(Register()), Linearizable(Unset), Stats(), NoDuplicates(select_all), Compose(Stats(), Linearizable(Unset))]
)
def test_other_models_and_built_in_properties_judge_only_the_clients(prop):
    async def read(self, client):
        await client.request("ca", ("check", ""), timeout=0.2)

    scenario = vary(hosts={"ca": partial(authority, lost_replies=1000)}, check=None, read=operation()(read), properties=(prop,))
    record = steal(scenario, Call(0.6, "c1", "read"))
    assert list_revocations(record)
    assert record.status is verdict_of(prop, record.history).status is Status.VALID


def test_check_gives_a_model_the_revocations_only_if_it_has_the_method():
    class Ignorant:
        def check(self, key):
            return True

    assert check(steal(Keys).history, Exact).status is Status.VALID
    assert check(steal(Keys, Call(0.1, "c1", "check", {"key": "k1"})).history, Ignorant).status is Status.VALID


def test_a_graph_property_and_a_monitor_get_the_whole_history():
    seen = []

    class Watcher:
        name = "Watcher"

        def start(self):
            return self

        def feed(self, event):
            if isinstance(event, Invoke):
                seen.append(event.function)

        def finish(self):
            return Verdict(self.name, Status.VALID, "")

    def has_no_revocation(graph):
        return all(call.function != "revoke" for _, call in graph.nodes(data="operation"))

    assert steal(vary(properties=(Watcher(), graph_property(has_no_revocation)))).failure.name == "has_no_revocation"
    assert "revoke" in seen


def test_a_revocation_is_in_the_graph_the_table_and_the_pictures():
    with Cluster(Keys) as cluster:
        cluster.compromise_key("key")
        cluster.advance(0.1)
        cluster.notice_theft("key")
        cluster.advance(0.5)
        assert cluster.call("check", "k1") is False
        assert cluster.graph.has_edge(("operation", -1), ("operation", 1), "real-time")
        finished = cluster.finish()
    assert finished.graph is finished.graph
    assert finished.graph.nodes["operation", -1]["operation"].function == "revoke"
    for shown in (finished.operations, finished.timeline(), draw(finished.history, Linearizable(Exact))):
        assert "revoke" in shown._repr_html_()


def test_an_operation_that_a_later_definition_replaces_is_refused():
    class Calls:
        @operation()
        async def put(self, client): ...

        async def put(self, client): ...  # noqa: F811

    class Replaced(Calls, Scenario):
        hosts = Keys.hosts

    with pytest.raises(ScenarioError, match=r"Calls: operation put \(.*\) is replaced by a later definition \(.*\)"):
        Cluster(Replaced)


def test_an_operation_may_be_kept_under_another_name_or_overridden_in_a_subclass():
    class Renamed(Scenario):
        @operation()
        async def put(self, client): ...

        store, put = put, None

    class Overriding(Renamed):
        async def store(self, client): ...

    assert list(Renamed.operations()) == list(Overriding.operations()) == ["store"]


def test_an_inherited_operation_cannot_have_the_name_of_a_method_of_the_thief():
    class Calls(Scenario):
        @operation()
        async def revoke(self, client): ...

    with pytest.raises(ScenarioError, match="an operation cannot be called `revoke`"):
        type("Stolen", (Keys, Calls), {})


def test_a_model_rejects_the_result_of_a_blocking_revocation():
    class Blocking(Keys):
        def steal(self, host, name):
            return "k1", None

        def present(self, host, verifier, key, secret, claim):
            return False

        def revoke(self, host, revoker, key):
            return "unknown key"

    assert steal(Blocking).failure.name == "Linearizable(Exact)"
