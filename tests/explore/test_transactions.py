"""`unique` and `any_key` work inside drawn values, and `transactions` draws and shrinks the workloads of `Isolation`."""

from dataclasses import dataclass
from itertools import count
from typing import NamedTuple

import msgspec
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import run_state_machine_as_test

from killpoint import (
    Call,
    Cluster,
    ClusterMachine,
    Inject,
    Scenario,
    ScenarioError,
    Schedule,
    any_key,
    faults,
    operation,
    transactions,
    unique,
)
from killpoint.explore.generate import generate, generate_named
from killpoint.explore.shrink.passes.arguments import shorten_arguments
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.properties import Isolation
from killpoint.sim.scenario.argument_pools import argument_pool
from killpoint.sim.scenario.placeholders import fill, find_keys
from killpoint.sim.scenario.unique_values import number_in_order, renew_unique
from killpoint.sim.schedule import Load
from killpoint.sim.session import Session, run

READ, APPEND = ("r", any_key, None), ("append", any_key, unique)


def draw_steps(min_size=1):
    return st.lists(st.sampled_from([READ, APPEND]), min_size=min_size, max_size=4).map(tuple)


async def echo(host):
    while True:
        (await host.receive()).reply(None)


def declare(source, workload="list-append", *, bug=None, final=False):
    """Return a store that fails if a value is written twice."""

    class Store(Scenario):
        hosts = {"n1": echo, "n2": echo, "n3": echo}  # noqa: RUF012
        faults = faults.kills() | faults.partitions()
        properties = (Isolation("serializable", workload),)

        def __init__(self):
            self.data, self.written = {}, []

        @operation(steps=source, weight=1, final=final)
        async def txn(self, client, steps):
            self.written += [value for kind, _, value in steps if kind != "r"]
            assert len(set(self.written)) == len(self.written)
            snapshot = dict(self.data)
            await client.request("n1", None, timeout=0.5)
            result = apply(dict(self.data) if bug == "loss" else self.data, steps)
            return apply(snapshot, steps) if bug == "snapshot" else result

    return Store


def apply(data, steps):
    result = []
    for kind, key, value in steps:
        if kind != "r":
            data[key] = value if kind == "w" else (*data.get(key, ()), value)
        result.append((kind, key, data.get(key) if kind == "r" else value))
    return tuple(result)


def run_calls(scenario, *values):
    calls = tuple(Call(0.1, f"c{number}", "txn", {"steps": steps}) for number, steps in enumerate(values, 1))
    return run(Schedule("Store", seed=1, actions=calls), scenario)


def list_steps(schedule):
    return [action.arguments["steps"] for action in schedule.actions]


@pytest.mark.smoke("lists")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "workload"),
    [(transactions(), "list-append"), (transactions("rw-register", keys=range(3)), "rw-register"), (draw_steps(), "list-append")],
    ids=["lists", "registers", "strategy"],
)
def test_a_search_passes_a_serial_store_and_shrinks_the_anomaly_of_stale_snapshots(source, workload):
    serial, stale = declare(source, workload), declare(source, workload, bug="snapshot")
    for number in range(10):
        record = run(generate(serial, 1, number), serial)
        assert {str(verdict.status) for verdict in record.verdicts} == {"valid"}
    records = (run(generate(stale, 1, number), stale) for number in range(20))
    shrunk = Shrinker(stale, next(record for record in records if record.failure), budget=300).shrink()
    assert sum(map(len, list_steps(shrunk.schedule))) <= 6  # G-single on registers also needs a key that both write


@pytest.mark.slow
@pytest.mark.parametrize("source", [transactions(), draw_steps()], ids=["pool", "strategy"])
def test_a_cluster_machine_fills_in_placeholders(source):
    class Machine(ClusterMachine):
        scenario = declare(source)

    run_state_machine_as_test(Machine, settings=settings(max_examples=10, database=None, deadline=None, derandomize=True))


@pytest.mark.medium
def test_each_round_of_a_race_has_different_clients_and_two_new_keys():
    calls = generate(declare(transactions()), 1, 10, nemesis="transaction-races").actions
    assert len(calls) > 100
    used = set()
    for first in range(0, len(calls), 3):
        rivals = calls[first : first + 3]
        keys = {key for call in rivals for _, key, _ in call.arguments["steps"]}
        assert len({call.client for call in rivals}) == 3
        assert len(keys) <= 2
        assert not keys & used
        used |= keys


@pytest.mark.medium
@pytest.mark.parametrize(("keys", "races"), [(any_key, True), (["x", "y"], False)], ids=["any", "fixed"])
def test_the_default_search_has_races_only_if_it_may_choose_new_keys(keys, races):
    scenario = declare(transactions(keys=keys))
    mains = {generate_named(scenario, 1, number, may_direct=False).nemeses[0] for number in range(10, 25)}
    assert ("transaction-races" in mains) == races


class Row(NamedTuple):
    amount: int
    id: object


@dataclass(frozen=True)
class Order:
    row: object


class Batch(msgspec.Struct, frozen=True):
    items: frozenset
    key: object


def test_placeholders_are_filled_and_renewed_in_every_kind_of_container():
    source = [Batch(frozenset({Order(Row(1, unique))}), (any_key, unique.text("o{}")))]
    value = fill(source[0], count(1))
    assert value == Batch(frozenset({Order(Row(1, 1))}), ("k1", "o2"))
    assert find_keys(source, value) == ["k1"]
    renewed = renew_unique(declare(source).operations()["txn"], {"steps": value}, count(8))
    assert renewed == {"steps": Batch(frozenset({Order(Row(1, 8))}), ("k1", "o9"))}


@pytest.mark.medium
def test_a_copy_keeps_the_other_numbers_of_a_value_that_is_not_among_the_examples():
    step = st.tuples(st.just("put"), st.integers(), st.just(unique)) | st.tuples(st.just("add"), st.integers(), st.integers())
    spec = declare(st.lists(step, max_size=3).map(tuple)).operations()["txn"]
    assert renew_unique(spec, {"steps": (("add", 77, 5), ("put", 5, 5))}, count(9)) == {"steps": (("add", 77, 5), ("put", 5, 9))}


def test_a_value_whose_placeholders_cannot_be_found_is_replaced_and_never_edited():
    operations = declare([(unique, "a", "x"), (5, "a", "y")]).operations()
    calls = (Call(0.0, "c1", "txn", {"steps": (7, "a", "z")}),)
    assert number_in_order(operations, calls) == calls
    assert renew_unique(operations["txn"], calls[0].arguments, count(8)) == {"steps": (9, "a", "x")}


def test_a_constant_beside_a_similar_template_is_copied_unchanged():
    spec = declare([(unique, "a", "x"), (5, "a", "y")]).operations()["txn"]
    assert renew_unique(spec, {"steps": (5, "a", "y")}, count(8)) == {"steps": (5, "a", "y")}


def test_a_script_may_pass_placeholders():
    with Cluster(declare(transactions())) as cluster:
        cluster.call("txn", (("append", "k1", 4),))
        assert cluster.call("txn", (("append", "k1", unique), ("r", "k1", None)))[1] == ("r", "k1", (4, 5))


def test_each_call_of_a_load_has_new_values_and_keys():
    call = Call(1.0, "c1", "txn", {"steps": (("append", "k1", 1), ("append", "k2", 2))})
    actions = Load.repeat(0.1, [call], 3, 0.1, fresh_keys=True), call
    record = run(Schedule("Store", seed=1, actions=actions), declare(transactions()))
    assert [each.argument[1][1:] for each in record.history.operations[:4]] == [("k2", 2), ("k4", 4), ("k6", 6), ("k2", 8)]


@pytest.mark.parametrize("final", [False, True])
def test_the_read_back_of_transactions_shows_a_lost_write(final):
    class Strict(declare(transactions(), bug="loss", final=final)):
        properties = (Isolation("strict-serializable"),)

    record = run_calls(Strict, (("append", "k7", 1),))
    assert record.history.operations[-1].argument == (("r", "k7", None),)
    assert record.failure.name.startswith("Isolation")


@pytest.mark.parametrize("calls", [0, 1])
def test_a_probe_writes_a_new_value(calls):
    session = Session(declare([(APPEND,)]))
    written = session.scenario.written
    if calls:
        session.apply(Call(0.1, "c1", "txn", {"steps": (("append", "k1", 1),)}))
    session.apply(Inject(0.5, faults.Kill(target="n2", duration=0.1)))
    assert session.finish().failure is None
    assert len(set(written)) == len(written) > calls


def test_a_final_operation_that_writes_its_keys_is_not_the_read_back():
    record = run_calls(declare([(APPEND,)], final=True))
    assert not record.read_back
    assert record.history.operations[-1].argument == (("append", "k1", 1),)


@pytest.mark.parametrize(
    ("source", "length"), [(transactions(), 2), pytest.param(draw_steps(3), 3, marks=pytest.mark.slow)], ids=["pool", "at least three"]
)
def test_steps_are_deleted_within_their_source(source, length):
    scenario = declare(source, bug="snapshot")
    first = ("r", "k3", None), ("r", "k1", None), ("append", "k4", 1), ("append", "k2", 2)
    second = ("r", "k2", None), ("r", "k5", None), ("append", "k1", 3), ("r", "k3", None)
    shrinker = Shrinker(scenario, run_calls(scenario, first, second))
    shorten_arguments(shrinker)
    assert list(map(len, list_steps(shrinker.schedule))) == [length, length]


def test_a_placeholder_in_place_of_a_strategy_is_explained():
    with pytest.raises(ScenarioError, match=r"st\.just\(unique\)"):
        argument_pool(st.tuples(st.none(), unique))


@pytest.mark.parametrize("wrong", [{"workload": "bank"}, {"max_steps": 0}, {"max_steps": 11}, {"keys": 3}, {"keys": "xy"}, {"keys": []}])
def test_a_wrong_option_is_named(wrong):
    with pytest.raises(ScenarioError, match=next(iter(wrong))):
        transactions(**wrong)
