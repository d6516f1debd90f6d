"""A loop and its jobs update a pair of numbers without a lock.  The worker is idle for a long time before that."""

import asyncio

from killpoint import Scenario, operation


def check(pair):
    assert pair[0] == pair[1], "torn update"


def update(pair):
    pair[0] += 1
    pair[1] += 1


async def main(host):
    pair = [0, 0]
    await asyncio.to_thread(check, pair)
    for _ in range(250):
        update(pair)
        await asyncio.sleep(0.001)
    for _ in range(5):
        job = asyncio.get_running_loop().run_in_executor(None, check, pair)
        update(pair)
        await job
    await asyncio.Event().wait()


class Gauge(Scenario):
    loop = "asyncio"
    hosts = {"n1": main}

    @operation()
    async def idle(self, client):
        return None
