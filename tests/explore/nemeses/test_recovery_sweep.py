"""`recovery-faults` strikes a store at each statement of a recovery, within few runs."""

from contextlib import suppress
from functools import partial

import pytest
import trio

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Durable

STEPS = ["lock", "load", "fence", "rewind", "replay", "verify", "requeue", "unlock"]


async def store(host):
    """Keep the jobs on disk.  A claimed job is queued again only after all steps of a recovery."""
    log = await host.disk.read("log") if await host.disk.exists("log") else b""
    states = dict(line.split() for line in log.decode().splitlines())
    while True:
        message = await host.receive()
        verb, *rest = message.body.split()
        if verb == "set":
            await host.disk.append("log", f"{rest[0]} {rest[1]}\n".encode())
            states[rest[0]] = rest[1]
        message.reply(tuple(job for job in states if [states[job]] == rest))


async def query(host, statement, *, retries=True):
    while True:
        with suppress(trio.TooSlowError):
            return await host.request("store", statement, timeout=0.1)
        if not retries:
            return None


async def worker(host, careless):
    for job in await query(host, "list claimed"):
        for step in STEPS:
            if await query(host, step, retries=step != careless) is None:
                break
        else:
            await query(host, f"set {job} queued")
    while True:
        for job in await query(host, "list queued"):
            await query(host, f"set {job} claimed")
            await query(host, f"set {job} done")
        await trio.sleep(0.3)


def declare(careless):
    class Jobs(Scenario):
        hosts = {"worker": partial(worker, careless=careless), "store": store}  # noqa: RUF012
        faults = faults.kills()
        properties = (Durable("submit", "done"),)

        @operation(job=unique.text("job-{}"))
        async def submit(self, client, job):
            await client.request("store", f"set {job} queued", timeout=0.5)

        @operation(final=True)
        async def done(self, client):
            return await client.request("store", "list done", timeout=0.5)

    return Jobs


@pytest.mark.medium
@pytest.mark.parametrize("careless", [*STEPS, None])
def test_a_few_runs_find_any_statement_without_a_retry(careless):
    scenario = declare(careless)
    records = (generate_named(scenario, 1, number, nemesis="recovery-faults").record for number in range(16))
    assert any(record.failure for record in records) is (careless is not None)
