"""Servers and a client on asyncio.  Each server has one bug if `buggy` is true."""

import asyncio
import json
import os
import signal
from contextlib import closing, suppress

import detection_protocol as protocol

from killpoint import Unknown

LOOP = "asyncio"


async def ask(server, *request, timeout=protocol.BACKEND_TIMEOUT):
    async with asyncio.timeout(timeout):
        reader, writer = await asyncio.open_connection(server, protocol.PORT)
        with closing(writer):
            writer.write(protocol.encode(request))
            return protocol.decode_reply(await reader.readline())


async def call(server, *request, attempts=1):
    for _ in range(attempts):
        with suppress(OSError):
            return await ask(server, *request, timeout=protocol.CLIENT_TIMEOUT)
    raise Unknown("no reply")


async def serve_connections(handle):
    async def guard(reader, writer):
        with closing(writer):
            await handle(reader, writer)

    server = await asyncio.start_server(guard, "0.0.0.0", protocol.PORT)
    await server.serve_forever()


async def serve(**commands):
    async def handle(reader, writer):
        line = await reader.readline()
        if line.endswith(b"\n"):
            name, *arguments = json.loads(line)
            writer.write(protocol.encode(await commands[name](*arguments)))
            await writer.drain()

    await serve_connections(handle)


async def serve_list(items, add):
    async def read():
        return items

    await serve(add=add, items=read)


async def expiring_cache(host, buggy):
    cache = {}
    tasks = set()

    async def expire(key):
        await asyncio.sleep(0.5)
        if buggy:
            del cache[key]
        else:
            cache.pop(key, None)

    async def put(key):
        cache[key] = True
        task = asyncio.create_task(expire(key))
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    await serve(put=put)


async def pooled_lookup(host, buggy):
    pool = asyncio.Semaphore(2)

    async def get(key):
        await pool.acquire()
        if buggy and key == "missing":
            return None
        await asyncio.sleep(0.01)
        pool.release()
        return key

    await serve(get=get)


async def append_to_log(flush, sync):
    items = protocol.read_log()
    lock = asyncio.Lock()

    async def add(item):
        async with lock:
            log.write(b"<%d>" % item)
            if flush:
                log.flush()
            if sync:
                await asyncio.to_thread(os.fsync, log.fileno())
            items.append(item)

    with protocol.LOG.open("ab") as log:
        await asyncio.to_thread(protocol.sync_directory)
        await serve_list(items, add)


async def flushed_log(host, buggy):
    await append_to_log(flush=not buggy, sync=False)


async def synced_log(host, buggy):
    await append_to_log(flush=True, sync=not buggy)


async def idempotent_list(host, buggy):
    items = []

    async def add(item):
        if buggy or item not in items:
            items.append(item)
        await asyncio.sleep(0.05)

    await serve_list(items, add)


async def primary(host):
    register = {}

    async def write(value):
        register["value"] = value

    async def read():
        return register.get("value")

    await serve(write=write, read=read)


async def replica(host, buggy):
    cached = None

    async def read():
        nonlocal cached
        try:
            cached = await ask("primary", "read")
        except OSError:
            if not buggy:
                return protocol.UNAVAILABLE
        return cached

    await serve(read=read)


async def publisher(host, buggy):
    async def add(item):
        try:
            await ask("broker", "add", item)
        except OSError:
            if not buggy:
                return protocol.UNAVAILABLE
        return None

    await serve(add=add)


async def framed_echo(host, buggy):
    async def handle(reader, writer):
        line = await reader.read(4096)
        if not buggy and line and not line.endswith(b"\n"):
            host.sometimes("a request arrives in pieces", True)
            line += await reader.readline()
            if not line.endswith(b"\n"):
                return
        if line:
            writer.write(protocol.encode(line.decode()))
            await writer.drain()

    await serve_connections(handle)


def saved_at_exit(host, buggy):
    items = protocol.load(protocol.SNAPSHOT)

    async def add(item):
        items.append(item)

    async def main():
        stopping = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
        serving = asyncio.create_task(serve_list(items, add))
        await stopping.wait()
        if buggy:
            protocol.save(protocol.SNAPSHOT, items)
        await asyncio.sleep(protocol.DRAIN_SECONDS)
        serving.cancel()

    asyncio.run(main())
    if not buggy:
        protocol.save(protocol.SNAPSHOT, items)


async def token_verifier(host, buggy):
    revoked = protocol.load(protocol.REVOKED)

    async def verify(*token):
        return protocol.verify(host, revoked, *token)

    async def revoke(key):
        revoked.append(key)
        if not buggy:
            protocol.save(protocol.REVOKED, revoked)

    await serve(verify=verify, revoke=revoke)
