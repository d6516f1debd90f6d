"""A gateway whose circuit breaker opens during a partition and never closes."""

import asyncio
import time
from functools import partial

import aiohttp
from aiohttp import web

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable

MAX_FAILURES = 3
COOLDOWN_SECONDS = 2


def store(host):
    likes = 0

    async def handle(request):
        nonlocal likes
        if request.method == "POST":
            likes += 1
        return web.json_response(likes)

    app = web.Application()
    app.router.add_route("*", "/likes", handle)
    web.run_app(app, port=8000)


def gateway(host, *, half_open):
    failures = 0
    retry_at = 0.0

    async def forward(request):
        nonlocal failures, retry_at
        may_probe = half_open and time.monotonic() >= retry_at
        if failures >= MAX_FAILURES and not may_probe:
            raise web.HTTPServiceUnavailable(text="circuit open")
        try:
            async with asyncio.timeout(0.5), aiohttp.request(request.method, "http://store:8000/likes") as response:
                likes = await response.json()
        except aiohttp.ClientError, TimeoutError:
            failures += 1
            retry_at = time.monotonic() + COOLDOWN_SECONDS
            raise web.HTTPBadGateway from None
        failures = 0
        return web.json_response(likes)

    app = web.Application()
    app.router.add_route("*", "/likes", forward)
    web.run_app(app, port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(gateway, half_open=False), "store": store}
    tolerates = 1
    faults = faults.pauses() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/likes")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/likes")).json()


class Corrected(Broken):
    hosts = {"web": partial(gateway, half_open=True), "store": store}
