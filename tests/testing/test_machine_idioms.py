"""Machines use Hypothesis as the manual shows.  The correct ones pass, and the others find their bug."""
# ruff: noqa: RUF012

from contextlib import suppress
from functools import partial

import pytest
import trio
from hypothesis import Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, consumes, initialize, invariant, multiple, precondition, rule, run_state_machine_as_test

from killpoint import ClusterMachine, Scenario, Unknown, faults, operation, unique


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


async def keep_keys(host, *, capacity):
    """Keep a file for each key, and forget all keys beyond the capacity."""
    keys = set(await host.disk.list())
    while True:
        host.observe(keys=tuple(sorted(keys)))
        message = await host.receive()
        verb, key = message.body
        if verb == "put":
            await host.disk.write(key, b"")
            keys.add(key)
        if len(keys) > capacity:
            keys.clear()
        message.reply(key in keys)


async def ask(client, verb, key):
    try:
        return await client.request("db", (verb, key), timeout=0.2)
    except trio.TooSlowError:
        raise Unknown("no reply") from None


def make_scenario(capacity=10**9, weight=1):
    class Keys(Scenario):
        hosts = {"db": partial(keep_keys, capacity=capacity)}
        faults = faults.kills() | faults.pauses()

        @operation(key=unique.text("key-{}"), weight=weight)
        async def put(self, client, key):
            await ask(client, "put", key)

        @operation(key=["key-1"], weight=weight)
        async def get(self, client, key):
            return await ask(client, "get", key)

    return Keys


def search(machine, examples, **more):
    chosen = settings(max_examples=examples, database=None, phases=[Phase.generate], **more)
    run_state_machine_as_test(seed(3)(machine), settings=chosen)


class Writer(ClusterMachine):
    keys = Bundle("keys")

    @rule(target=keys, key=st.uuids().map(str))
    def write(self, key):
        try:
            self.cluster.call("put", key)
        except Unknown:
            return multiple()
        return key

    @rule(key=keys)
    def a_key_stays(self, key):
        with suppress(Unknown):
            assert self.cluster.call("get", key), "a key was lost"


@pytest.mark.medium
def test_rules_of_every_kind_pass():
    class Mixed(Writer):
        scenario = make_scenario()
        pause = None

        @initialize(count=st.shared(st.integers(1, 3), key="count"))
        def choose_count(self, count):
            self.count = count

        @rule(count=st.shared(st.integers(1, 3), key="count"), machine=st.runner())
        def a_shared_value_stays(self, count, machine):
            assert count == machine.count

        @precondition(lambda self: not self.cluster.down)
        @rule(key=consumes(Writer.keys), data=st.data())
        def read_for_the_last_time(self, key, data):
            for _ in range(data.draw(st.integers(1, self.count))):
                self.a_key_stays(key)

    search(Mixed, 8)


@pytest.mark.medium
def test_an_invariant_with_state_passes():
    class Growing(ClusterMachine):
        scenario = make_scenario()

        def __init__(self):
            super().__init__()
            self.known = set()

        @invariant()
        def keys_only_grow(self):
            keys = set(self.cluster.observed("db").get("keys", self.known))
            assert self.known <= keys
            self.known = keys

    search(Growing, 8)


@pytest.mark.parametrize(("capacity", "steps", "weight"), [(30, 50, 0), (30, 50, 1), (45, 120, 1)])
@pytest.mark.smoke
def test_a_bug_behind_many_writes_of_a_rule_is_found(capacity, steps, weight):
    class Filling(Writer):
        scenario = make_scenario(capacity, weight)
        call_put = call_get = None

    with pytest.raises(AssertionError, match="a key was lost"):
        search(Filling, 80, stateful_step_count=steps)
