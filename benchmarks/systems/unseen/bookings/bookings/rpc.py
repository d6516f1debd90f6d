"""Calls over TCP. Each connection carries one JSON request and one JSON reply."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from bookings.config import PORT, RETRY_PAUSE, RPC_TIMEOUT

MAX_LINE = 1 << 22
IDLE_TIMEOUT = 10.0


class Refused(Exception):
    """The server declined the request. The argument is the reason."""


class Unavailable(Exception):
    """There is no answer yet. The request may still take effect."""


async def call(host: str, method: str, *, timeout: float = RPC_TIMEOUT, **arguments: Any) -> Any:
    """Send a request once, and return its result."""
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(host, PORT, limit=MAX_LINE)
            try:
                writer.write(json.dumps([method, arguments]).encode() + b"\n")
                await writer.drain()
                status, result = json.loads(await reader.readline())
            finally:
                writer.close()
    except (OSError, ValueError) as error:
        raise Unavailable(f"{host} did not answer {method}") from error
    if status == "refused":
        raise Refused(result)
    if status == "unavailable":
        raise Unavailable(result)
    return result


async def retry(host: str, method: str, *, deadline: float, **arguments: Any) -> Any:
    """Repeat an idempotent request until it is answered. No attempt starts after `deadline` on the loop's clock."""
    while True:
        try:
            return await call(host, method, **arguments)
        except Unavailable:
            if after(RETRY_PAUSE) >= deadline:
                raise
        await asyncio.sleep(RETRY_PAUSE)


def after(seconds: float) -> float:
    """Return the deadline that is `seconds` from now."""
    return asyncio.get_running_loop().time() + seconds


async def serve(*handlers: Callable[..., Awaitable]) -> None:
    """Answer requests for ever. A request names its handler."""
    methods = {handler.__name__: handler for handler in handlers}

    async def dispatch(method: str, arguments: dict) -> list:
        if method not in methods:
            return ["refused", "no-such-method"]
        try:
            return ["ok", await methods[method](**arguments)]
        except Refused as error:
            return ["refused", str(error)]
        except Unavailable as error:
            return ["unavailable", str(error)]

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            method, arguments = json.loads(await asyncio.wait_for(reader.readline(), IDLE_TIMEOUT))
        except OSError, ValueError:
            pass
        else:
            reply = await dispatch(method, arguments)
            with suppress(OSError):
                writer.write(json.dumps(reply).encode() + b"\n")
                await writer.drain()
        finally:
            writer.close()

    async with await asyncio.start_server(connected, "0.0.0.0", PORT, limit=MAX_LINE) as server:
        await server.serve_forever()
