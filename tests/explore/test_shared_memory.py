"""With `shared_memory=True`, the calls of all clients overlap on one host."""

# ruff: noqa: RUF012

import asyncio
import threading
import time

import pytest
import trio

from killpoint import Scenario, operation, unique
from killpoint.explore.generate import generate
from killpoint.sim.faults import Kill
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


class Pool:
    """A pool of buffers.  Its planted bugs hand one buffer to two callers."""

    def __init__(self):
        self.free = [[] for _ in range(8)]
        self.lock = threading.Lock()

    def take(self):
        buffer = self.free[-1]
        self.free.pop()
        return buffer

    def take_locked(self):
        with self.lock:
            return self.take()

    async def take_checked(self, sleep):
        buffer = self.free[-1]
        await sleep(0.001)
        self.free.pop()
        return buffer

    def give(self, buffer):
        with self.lock:
            self.free.append(buffer)


def create_scenario(runtime, *, has_bug=False, is_shared=True):
    def blocking(self, client, value):
        pool = client.memory.setdefault("pool", Pool())
        buffer = pool.take() if has_bug else pool.take_locked()
        buffer[:] = [value]
        time.sleep(0.01)
        assert buffer == [value], "two calls have one buffer"
        pool.give(buffer)
        return client.name

    async def awaiting(self, client, value):
        sleep = asyncio.sleep if runtime == "asyncio" else trio.sleep
        pool = client.memory.setdefault("pool", Pool())
        buffer = await pool.take_checked(sleep) if has_bug else pool.take()
        buffer[:] = [value]
        await sleep(0.01)
        assert buffer == [value], "two calls have one buffer"
        pool.give(buffer)
        return client.name

    class Pooled(Scenario, shared_memory=is_shared):
        hosts = {"server": lambda host: host.receive()}
        loop = "asyncio" if runtime == "asyncio" else "trio"
        use = operation(value=unique)(blocking if runtime == "threads" else awaiting)

    return Pooled


def search(scenario):
    records = (run(generate(scenario, 1, number), scenario) for number in range(40))
    return next((record for record in records if record.failure is not None), None)


def call_all(at):
    return [Call(at, f"c{number}", "use", {"value": number}) for number in (1, 2, 3)]


each_runtime = pytest.mark.parametrize("runtime", ["threads", "trio", "asyncio"])


@pytest.mark.smoke("threads")
@pytest.mark.slow
@each_runtime
def test_the_default_search_finds_a_bug_in_a_shared_pool(runtime):
    scenario = create_scenario(runtime, has_bug=True)
    record = search(scenario)
    assert "two calls have one buffer" in str(record.failure)
    assert run(record.schedule, scenario).digest == record.digest
    assert search(create_scenario(runtime)) is None
    assert search(create_scenario(runtime, has_bug=True, is_shared=False)) is None


@each_runtime
def test_each_client_is_a_process_and_a_kill_ends_all_open_calls(runtime):
    actions = (*call_all(0.0), Inject(0.005, Kill(target="c1", duration=0.1)), *call_all(1.0))
    record = run(Schedule("Pooled", 0, actions), create_scenario(runtime))
    ends = [(each.process, each.result) for each in record.history.operations]
    assert ends == [("c1", None), ("c2", None), ("c3", None), ("c1.2", "c1"), ("c2.2", "c2"), ("c3.2", "c3")]


def test_a_fault_on_a_client_without_a_host_is_refused():
    with pytest.raises(ScenarioError, match="c2 runs on c1"):
        run(Schedule("Pooled", 0, (Inject(0.1, Kill(target="c2")),)), create_scenario("trio"))
