"""One long outage replaces brief faults that add up to it."""

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.shrink import shrink
from killpoint.explore.shrink.passes import search
from killpoint.properties import Linearizable, Register
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


async def cache(host):
    """Keep a value.  The bug: drop it when the owner has been silent for a second."""
    value, heard = None, 0.0
    while True:
        message = await host.receive()
        value = value if trio.current_time() - heard < 1.0 else None
        if message.sender == "owner":
            heard = trio.current_time()
        else:
            value = value if message.body is None else message.body
            message.reply(value)


async def owner(host):
    while True:
        await trio.sleep(0.15)
        host.send("cache", "alive")


class Cache(Scenario):
    hosts = {"cache": cache} | {"owner": owner}
    faults = faults.pauses()
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("cache", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("cache", None, timeout=1.0)


@pytest.mark.smoke
@pytest.mark.slow
def test_brief_faults_that_cannot_be_deleted_become_one_long_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    kills = [Inject(round(0.29 + 0.14 * place, 2), Kill(target="owner", duration=0.001)) for place in range(7)]
    actions = (Call(0.1, "c1", "write", {"value": 1}), *kills, Call(2.0, "c1", "read"))
    record = run(Schedule("Cache", 0, budget="unlimited", actions=actions), Cache)
    assert record.failure is not None
    monkeypatch.setattr(search, "STAGNATION", (0,) * 5)  # no evolutionary search, which could lengthen one of so few faults by luck
    assert shrink(Cache, record, budget=100).actions == 3
    monkeypatch.setattr(search, "OUTAGES", 0)
    assert shrink(Cache, record, budget=60).actions == len(actions)
