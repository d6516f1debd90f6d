"""A booking service whose Redis lock never expires. Once a holder dies, every booking gets 409."""

import asyncio
import uuid
from functools import partial

from aiohttp import web
from redis.asyncio import Redis

from killpoint import Scenario, faults, operation, servers
from killpoint.properties import Counter, Linearizable

DATABASE = servers.redis(appendonly=True)


def serve(host, *, expire_lock):
    db = Redis(host="db", socket_timeout=1, socket_connect_timeout=1)

    async def book(request):
        # The lock only limits the load on the ticket printer, so an early expiry is harmless.
        lock = db.lock("printer", timeout=1 if expire_lock else None, blocking_timeout=0.5)
        if not await lock.acquire():
            raise web.HTTPConflict(text="another booking is in progress")
        try:
            await asyncio.sleep(0.05)  # Print the ticket.
            await db.sadd("bookings", uuid.uuid4().hex)
        finally:
            await lock.release()
        return web.Response(status=201)

    async def count(request):
        return web.json_response(await db.scard("bookings"))

    app = web.Application()
    app.add_routes([web.post("/bookings", book), web.get("/bookings", count)])
    web.run_app(app, port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, expire_lock=False), "db": DATABASE}
    tolerates = 1
    faults = faults.kills() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/bookings")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/bookings")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, expire_lock=True), "db": DATABASE}
