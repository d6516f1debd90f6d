"""`unsynced-writes` finds each missing safeguard of a small log, and passes the whole one."""

import zlib
from contextlib import nullcontext
from functools import partial

import pytest
import trio

from killpoint import Inject, Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Durable
from killpoint.sim.session import run

SIZE = 20
COMPACT_EVERY = 45


def encode(item):
    body = b"%12d" % item
    return b"%08x" % zlib.crc32(body) + body


async def serve(host, *, without):
    data = await host.disk.read("log") if await host.disk.exists("log") else b""
    items = []
    for start in range(0, len(data) - SIZE + 1, SIZE):
        record = data[start : start + SIZE]
        if without != "checksum" and record[:8] != b"%08x" % zlib.crc32(record[8:]):
            break
        items.append(int(record[8:]))
    lock = nullcontext() if without == "lock" else trio.Lock()
    end = SIZE * len(items)

    async def rewrite(skipped=None):
        await host.disk.write("new", b"")
        await host.disk.truncate("new", 0)
        await host.disk.write("new", b"".join(map(encode, items)))
        if skipped != "snapshot sync":
            await host.disk.fsync("new")
        await host.disk.rename("new", "log")
        await host.disk.fsync_directory()

    async def add(message):
        nonlocal end
        async with lock:
            await host.disk.write("log", encode(message.body), offset=end)
            end += SIZE
            await host.disk.fsync("log")
            items.append(message.body)
            if len(items) % COMPACT_EVERY == 0:
                await rewrite(without)
        message.reply(None)

    await rewrite()
    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            if message.body is None:
                message.reply(tuple(items))
            else:
                nursery.start_soon(add, message)


def declare(without, **members):
    class Log(Scenario):
        hosts = {"db": partial(serve, without=without)}  # noqa: RUF012
        tolerates = 1
        message_noise = ()
        faults = faults.power_losses()
        properties = (Durable("add", "items"),)

        @operation(item=unique)
        async def add(self, client, item):
            await client.request("db", item, timeout=1.0)

        @operation(final=True)
        async def items(self, client):
            return await client.request("db", None, timeout=1.0)

    return type("Log", (Log,), members)


def draw_records(scenario, count):
    return (generate_named(scenario, 1, number, nemesis="unsynced-writes").record for number in range(count))


@pytest.mark.medium
@pytest.mark.parametrize("without", ["checksum", "snapshot sync", "lock"])
def test_a_few_runs_find_a_missing_safeguard_and_the_whole_log_survives_them(without):
    record = next(record for record in draw_records(declare(without), 4) if record.failure)
    assert run(record.schedule, declare(without)).digest == record.digest
    assert run(record.schedule, declare(None)).failure is None


@pytest.mark.medium
def test_the_whole_log_passes():
    assert [record.status for record in draw_records(declare(None), 4)] == ["valid"] * 4


@pytest.mark.medium
@pytest.mark.parametrize("extra_faults", [True, False])
def test_one_setting_keeps_every_default_nemesis_within_the_mix(extra_faults):
    scenario = declare(None, extra_faults=extra_faults, message_noise=Scenario.message_noise, properties=())
    schedules = [generate_named(scenario, 1, number).schedule for number in range(45)]
    kinds = {action.fault.kind() for schedule in schedules for action in schedule.actions if isinstance(action, Inject)}
    assert (kinds == {"power-loss"}) is not extra_faults
