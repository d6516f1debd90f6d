"""The client library of the box office."""

import asyncio
import json
from contextlib import closing

SHARDS = {"opera": "s1", "ballet": "s2"}


class NotSentError(Exception):
    """No connection could be opened."""


class NoReplyError(Exception):
    """The request may or may not have taken effect."""


class SoldOutError(Exception):
    """The show has no seat left."""


async def call(shard, *request):
    try:
        reader, writer = await asyncio.wait_for(asyncio.open_connection(shard, 7000), 0.5)
    except OSError as error:
        raise NotSentError(shard) from error
    with closing(writer):
        try:
            writer.write(json.dumps(request).encode() + b"\n")
            return json.loads(await asyncio.wait_for(reader.readuntil(), 0.5))
        except (OSError, EOFError) as error:
            raise NoReplyError(shard) from error


async def buy(show):
    ticket = await call(SHARDS[show], "buy", show)
    if ticket is None:
        raise SoldOutError(show)
    return ticket


async def count(show):
    return await call(SHARDS[show], "count", show)


async def admit(shard, kid, text, signature):
    return await call(shard, "admit", kid, text, signature)


async def revoke(shard, kid):
    await call(shard, "revoke", kid)
