"""arq on Redis: every accepted job is run. `Kills` holds, and `RedisRestarts` fails."""

import asyncio

import redis
from arq import Worker, create_pool
from arq.connections import RedisSettings

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers, unique
from killpoint.properties import Durable

SETTINGS = RedisSettings(host="redis")


async def record(context: dict, job: int) -> None:
    await asyncio.sleep(0.05)
    await context["redis"].sadd("finished", job)


async def work(_host: Host) -> None:
    # By default, arq gives up a job after five tries.
    await Worker([record], redis_settings=SETTINGS, job_timeout=1, max_tries=1000).async_run()


class Kills(Scenario):
    """The workers are killed."""

    loop = "asyncio"
    hosts = {"w1": work, "w2": work}
    outsiders = {"redis": servers.redis()}
    clients = 1
    tolerates = 2
    faults = faults.kills()
    properties = [Durable("submit", "finished")]

    @operation(job=unique, timeout=10)
    async def submit(self, client: Client, job: int) -> str:
        """Enqueue a job. `enqueue_job` is documented to return None if a job with this id exists, so None also counts as accepted."""
        try:
            if "pool" not in client.memory:
                client.memory["pool"] = await create_pool(SETTINGS)
            created = await client.memory["pool"].enqueue_job("record", job, _job_id=str(job))
        except (redis.RedisError, OSError) as error:
            raise Unknown(type(error).__name__) from error
        return "exists" if created is None else "created"

    @operation(final=True, timeout=90)
    async def finished(self, _client: Client) -> tuple[int, ...]:
        async with await create_pool(SETTINGS) as store:
            while await store.exists("arq:queue"):  # noqa: ASYNC110  # the queue is in another process
                await asyncio.sleep(1)
            return tuple(sorted(int(job) for job in await store.smembers("finished")))


class RedisRestarts(Kills):
    """A durable Redis is killed while jobs are enqueued. There are no workers, so the jobs must stay in the queue."""

    hosts = {"redis": servers.redis(appendonly=True)}
    outsiders = {}
    clients = 3
    tolerates = 1
    properties = [Durable("submit", "finished")]

    @operation(final=True, timeout=30)
    async def finished(self, _client: Client) -> tuple[int, ...]:
        async with await create_pool(SETTINGS) as store:
            return tuple(sorted(int(job) for job in await store.zrange("arq:queue", 0, -1)))
