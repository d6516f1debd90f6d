"""A client under test keeps its thread between calls."""

import threading
import time

import pytest

from killpoint import Scenario, operation
from killpoint.sim import codec
from killpoint.sim.schedule import Call, Noise, Schedule
from killpoint.sim.session import run


async def idle(host):
    await host.receive()


def make_scenario(*, on="trio", shared=False, under_test=True):
    class Counting(Scenario, shared_memory=shared):
        loop = on
        hosts = {"n1": idle}
        clients_under_test = under_test

        @operation(seconds=[0, 3])
        def count(self, client, seconds):
            local = client.memory.setdefault("local", threading.local())
            local.calls = getattr(local, "calls", 0) + 1
            time.sleep(seconds)
            return local.calls

        @operation()
        def race(self, client):
            total = client.memory.get("total", 0)
            total += 1
            client.memory["total"] = total
            return total

    return Counting


def list_results(schedule, scenario):
    return [call.result for call in run(schedule, scenario).history.operations]


TURNS = Schedule("", 1, tuple(Call(turn / 10, client, "count", {"seconds": 0}) for turn, client in enumerate(["c1", "c2", "c1", "c1"])))


@pytest.mark.parametrize("carrier", ["", "real"])
@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_each_client_keeps_its_local_data(loop, shared, carrier, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", carrier)
    assert list_results(TURNS, make_scenario(on=loop, shared=shared)) == [1, 1, 2, 3]
    assert not [thread for thread in threading.enumerate() if thread.name == "killpoint simulated thread"]


def test_other_clients_get_a_thread_for_each_call():
    assert list_results(TURNS, make_scenario(under_test=False)) == [1, 1, 1, 1]


def test_the_thread_returns_after_a_call_that_has_timed_out():
    calls = tuple(Call(at, "c1", "count", {"seconds": seconds}) for at, seconds in [(0.0, 3), (2.5, 0), (4.0, 0)])
    assert list_results(Schedule("", 1, calls), make_scenario()) == [None, 1, 2]


def test_an_older_file_keeps_its_fresh_threads_when_it_is_saved_again():
    text = codec.encode(TURNS).replace(f'"behaviour": "{codec.BEHAVIOUR}"', '"behaviour": "16"')
    old = run(codec.decode(text.encode(), "old").schedule, make_scenario()).schedule
    assert list_results(codec.decode(codec.encode(old).encode(), "new").schedule, make_scenario()) == [1, 1, 1, 1]


@pytest.mark.medium
def test_keeping_threads_moves_no_preemption():
    scenario = make_scenario(shared=True)
    calls = tuple(Call(turn / 2, client, "race", {}) for turn in range(6) for client in ("c1", "c2"))
    totals = set()
    for seed in range(10):
        schedule = Schedule("", seed, calls, Noise(tasks=0.5, threads=0.5))
        kept, fresh = (run(schedule.replace(fresh_threads=each), scenario, keep_noise=True) for each in (False, True))
        assert (kept.digest, kept.noise) == (fresh.digest, fresh.noise)
        totals.add(max(call.result for call in kept.history.operations))
    assert min(totals) < len(calls)
