"""Each start of a host has its own workers in a pool that the whole process shares."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import anyio.to_thread
import pytest

from killpoint import Cluster, Scenario, operation

POOL = ThreadPoolExecutor(1)


async def in_executor(function):
    return await asyncio.wrap_future(POOL.submit(function))


async def in_asgiref(function):
    return await pytest.importorskip("asgiref.sync").sync_to_async(function)()


def declare(in_thread):
    async def serve(host):
        Path("name").write_text(host.name)  # noqa: ASYNC240
        while True:
            message = await host.receive()
            message.reply(await in_thread(Path("name").read_text))

    class Names(Scenario):
        loop = "asyncio"
        hosts = {"a": serve, "b": serve}  # noqa: RUF012

        @operation(name=["a", "b"])
        async def ask(self, client, name):
            return await client.request(name, None, timeout=1)

    return Names


@pytest.mark.medium
@pytest.mark.parametrize("in_thread", [anyio.to_thread.run_sync, in_executor, in_asgiref])
def test_a_job_runs_on_its_own_host_although_other_workers_are_idle(in_thread):
    assert asyncio.run(in_thread(int)) == 0  # this leaves a real worker
    with Cluster(declare(in_thread)) as cluster:
        assert [cluster.call("ask", name=name) for name in "abab"] == list("abab")
        cluster.kill("a")
        cluster.restart("a")
        assert cluster.call("ask", name="a") == "a"
    assert asyncio.run(in_thread(int)) == 0


def test_the_limit_of_a_shared_executor_holds_for_each_host_while_they_take_turns():
    def main(host):
        started, jobs = time.monotonic(), []
        for _ in range(2):
            jobs.append(POOL.submit(time.sleep, 1))
            time.sleep(0.1)
        for job in jobs:
            job.result()
        host.observe(seconds=round(time.monotonic() - started))
        host.receive()

    with Cluster(type("Turns", (Scenario,), {"hosts": {"a": main, "b": main}})) as cluster:
        cluster.advance(3)
        assert [cluster.observed(name)["seconds"] for name in "ab"] == [2, 2]
