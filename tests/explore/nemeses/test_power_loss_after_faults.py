"""`unsynced-writes` cuts the power right after the code that only another fault reaches."""

from contextlib import suppress

import pytest
import trio

from killpoint import Failed, Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Durable
from killpoint.sim.session import run


def make_store(*, trusts_its_files=False, forgets_the_rename=False):
    async def repair(disk, items):
        """Replace the log, whose pages may never reach the disk after a failed sync."""
        await disk.write("next", b"")
        await disk.truncate("next", 0)
        await disk.append("next", b"".join(b" <%d> " % item for item in items))
        await disk.fsync("next")
        await disk.rename("next", "log")
        if not forgets_the_rename:
            await disk.fsync_directory()

    async def serve(host):
        disk = host.disk
        is_new = not await disk.exists("log")
        if is_new:
            await disk.write("log", b"")
        while is_new or not trusts_its_files:
            with suppress(OSError):
                await disk.fsync_directory()
                break
            await trio.sleep(0.05)
        items = [int(word[1:-1]) for word in (await disk.read("log")).split() if word[:1] + word[-1:] == b"<>"]
        is_damaged = not is_new and not trusts_its_files and not forgets_the_rename
        while True:
            message = await host.receive()
            if message.body is None:
                message.reply(tuple(items))
                continue
            try:
                if is_damaged:
                    await repair(disk, items)
                is_damaged = True
                await disk.append("log", b" <%d> " % message.body)
                await disk.fsync("log")
            except OSError:
                message.reply(False)
                continue
            is_damaged = False
            items.append(message.body)
            message.reply(True)

    return serve


class Store(Scenario):
    hosts = {"db": make_store()}  # noqa: RUF012
    tolerates = 1
    faults = faults.kills() | faults.power_losses() | faults.fsync_errors()
    properties = (Durable("add", "read"),)

    @operation(item=unique)
    async def add(self, client, item):
        if not await client.request("db", item, timeout=0.5):
            raise Failed("disk error")

    @operation(final=True)
    async def read(self, client):
        return await client.request("db", None, timeout=0.5)


class TrustsItsFiles(Store):
    hosts = {"db": make_store(trusts_its_files=True)}  # noqa: RUF012
    faults = faults.kills() | faults.power_losses()


class ForgetsTheRename(Store):
    hosts = {"db": make_store(forgets_the_rename=True)}  # noqa: RUF012
    faults = faults.power_losses() | faults.fsync_errors()


@pytest.mark.medium
@pytest.mark.parametrize(("planted", "first_fault"), [(TrustsItsFiles, "kill"), (ForgetsTheRename, "fsync-error")])
def test_a_few_schedules_find_the_missing_sync(planted, first_fault):
    records = (generate_named(planted, 1, number, nemesis="unsynced-writes").record for number in range(8))
    failed = next(record for record in records if record.failure)
    assert failed.failure.name.startswith("Durable")
    assert {first_fault, "power-loss"} <= {strike.fault for strike in failed.strikes if strike.struck}
    assert run(failed.schedule, planted).digest == failed.digest
    assert run(failed.schedule, type("Corrected", (planted,), {"hosts": Store.hosts})).failure is None
