"""A vote service whose background writer dies at the first database error. Reads still work."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import asyncpg
import uvicorn
from fastapi import FastAPI

from killpoint import Scenario, faults, operation, servers
from killpoint.properties import Counter, Linearizable

DATABASE = servers.postgres("CREATE TABLE votes (id serial PRIMARY KEY)")


def serve(host, *, survive_errors):
    pending = asyncio.Queue()

    async def write_batches():
        while True:
            batch = [await pending.get()]
            while not pending.empty():
                batch.append(pending.get_nowait())
            try:
                await app.state.pool.execute("INSERT INTO votes SELECT FROM generate_series(1, $1)", len(batch))
            except Exception as error:
                if not survive_errors:
                    raise
                for stored in batch:
                    stored.set_exception(error)
            else:
                for stored in batch:
                    stored.set_result(None)

    @asynccontextmanager
    async def lifespan(app):
        async with asyncpg.create_pool("postgresql://app@db/app", min_size=0, max_size=3, timeout=2) as app.state.pool:
            writer = asyncio.create_task(write_batches())
            yield
            writer.cancel()

    app = FastAPI(lifespan=lifespan)

    @app.post("/votes")
    async def vote():
        stored = asyncio.get_running_loop().create_future()
        pending.put_nowait(stored)
        await asyncio.shield(stored)

    @app.get("/votes")
    async def count():
        return await app.state.pool.fetchval("SELECT count(*) FROM votes")

    uvicorn.run(app, host="0.0.0.0", port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, survive_errors=False), "db": DATABASE}
    tolerates = 1
    faults = faults.kills()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/votes")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/votes")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, survive_errors=True), "db": DATABASE}
