"""A checkout that retries with a new idempotency key, and so charges twice."""

import asyncio
import uuid
from contextlib import suppress
from functools import partial

import aiohttp
from aiohttp import web

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable

ATTEMPTS = 3


def ledger(host):
    charges = set()

    async def handle(request):
        if request.method == "POST":
            charges.add(request.headers["Idempotency-Key"])
        return web.json_response(len(charges))

    app = web.Application()
    app.router.add_route("*", "/charges", handle)
    web.run_app(app, port=8000)


def checkout(host, *, keep_key):
    async def forward(request):
        key = uuid.uuid4().hex
        for _ in range(ATTEMPTS):
            headers = {"Idempotency-Key": key if keep_key else uuid.uuid4().hex}
            with suppress(aiohttp.ClientError, TimeoutError):
                async with asyncio.timeout(0.3), aiohttp.request(request.method, "http://ledger:8000/charges", headers=headers) as response:
                    return web.json_response(await response.json())
        raise web.HTTPGatewayTimeout

    app = web.Application()
    app.router.add_route("*", "/charges", forward)
    web.run_app(app, port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(checkout, keep_key=False), "ledger": ledger}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/charges")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/charges")).json()


class Corrected(Broken):
    hosts = {"web": partial(checkout, keep_key=True), "ledger": ledger}
