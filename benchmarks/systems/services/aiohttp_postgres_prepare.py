"""An order service that prepares its INSERT once per process. After a reconnect, only reads work."""

import asyncio
from functools import partial

import asyncpg
from aiohttp import web

from killpoint import Scenario, faults, operation, servers
from killpoint.properties import Counter, Linearizable

DATABASE = servers.postgres("CREATE TABLE orders (id serial PRIMARY KEY)")


def serve(host, *, prepare_each_connection):
    lock = asyncio.Lock()
    db = None
    prepared = False

    async def query(sql):
        nonlocal db, prepared
        async with lock:
            if db is None or db.is_closed():
                db = await asyncpg.connect("postgresql://app@db/app", timeout=2)
                if prepare_each_connection:
                    prepared = False
            if not prepared:
                await db.execute("PREPARE place_order AS INSERT INTO orders DEFAULT VALUES RETURNING id")
                prepared = True
            return await db.fetchval(sql)

    async def place(request):
        return web.json_response(await query("EXECUTE place_order"), status=201)

    async def count(request):
        return web.json_response(await query("SELECT count(*) FROM orders"))

    app = web.Application()
    app.add_routes([web.post("/orders", place), web.get("/orders", count)])
    web.run_app(app, port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, prepare_each_connection=False), "db": DATABASE}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/orders")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/orders")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, prepare_each_connection=True), "db": DATABASE}
