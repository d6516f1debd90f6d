"""Procrastinate on PostgreSQL: every accepted job is run although workers are killed. `Kills` fails, and `KillsWithRetry` holds."""

import asyncio

import procrastinate
import psycopg
from procrastinate.schema import SchemaManager

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers, unique
from killpoint.properties import Durable

URL = "postgresql://jobs:secret@db/jobs"
STALLED_SECONDS = 3


async def record(_job: int) -> None:
    await asyncio.sleep(0.2)


def create_app() -> procrastinate.App:
    app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=URL, min_size=1, max_size=2))
    app.task(name="record")(record)
    return app


async def work(_host: Host) -> None:
    async with create_app().open_async() as app:
        await app.run_worker_async(update_heartbeat_interval=1, stalled_worker_timeout=STALLED_SECONDS)


async def retry_stalled_jobs(_host: Host) -> None:
    async with create_app().open_async() as app:
        while True:
            await asyncio.sleep(1)
            for job in await app.job_manager.get_stalled_jobs(seconds_since_heartbeat=STALLED_SECONDS):
                await app.job_manager.retry_job(job)


class Kills(Scenario):
    """The workers are killed, and nothing retries their jobs."""

    loop = "asyncio"
    hosts = {"w1": work, "w2": work}
    outsiders = {"db": servers.postgres(SchemaManager.get_schema())}
    clients = 1
    tolerates = 2
    faults = faults.kills()
    properties = [Durable("submit", "finished")]

    @operation(job=unique, timeout=10)
    async def submit(self, client: Client, job: int) -> None:
        try:
            if "app" not in client.memory:
                client.memory["app"] = await create_app().open_async()
            await client.memory["app"].tasks["record"].defer_async(_job=job)
        except procrastinate.exceptions.ConnectorException as error:
            raise Unknown(type(error).__name__) from error

    @operation(final=True, timeout=90)
    async def finished(self, _client: Client) -> tuple[int, ...]:
        async with await psycopg.AsyncConnection.connect(URL, autocommit=True) as db:
            for _ in range(60):
                cursor = await db.execute("SELECT (args->>'_job')::int, status::text FROM procrastinate_jobs ORDER BY id")
                jobs = await cursor.fetchall()
                if all(status == "succeeded" for _, status in jobs):
                    break
                await asyncio.sleep(1)
        return tuple(job for job, status in jobs if status == "succeeded")


class KillsWithRetry(Kills):
    """Another process retries the jobs of workers without a heartbeat."""

    outsiders = {**Kills.outsiders, "retrier": retry_stalled_jobs}
