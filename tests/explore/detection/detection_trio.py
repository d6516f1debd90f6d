"""Servers and a client on trio.  Each server has one bug if `buggy` is true."""

import json
import os
import signal
from contextlib import suppress

import detection_protocol as protocol
import trio

from killpoint import Unknown

LOOP = "trio"


async def read_line(stream):
    line = b""
    async for chunk in stream:
        line += chunk
        if line.endswith(b"\n"):
            break
    return line


async def ask(server, *request, timeout=protocol.BACKEND_TIMEOUT):
    try:
        with trio.fail_after(timeout):
            async with await trio.open_tcp_stream(server, protocol.PORT) as stream:
                await stream.send_all(protocol.encode(request))
                return protocol.decode_reply(await read_line(stream))
    except (trio.TooSlowError, trio.BrokenResourceError) as error:
        raise ConnectionError(f"no reply from {server}") from error


async def call(server, *request, attempts=1):
    for _ in range(attempts):
        with suppress(OSError):
            return await ask(server, *request, timeout=protocol.CLIENT_TIMEOUT)
    raise Unknown("no reply")


async def serve_connections(handle):
    async def guard(stream):
        with suppress(trio.BrokenResourceError):
            await handle(stream)

    await trio.serve_tcp(guard, protocol.PORT)


async def serve(**commands):
    async def handle(stream):
        line = await read_line(stream)
        if line.endswith(b"\n"):
            name, *arguments = json.loads(line)
            await stream.send_all(protocol.encode(await commands[name](*arguments)))

    await serve_connections(handle)


async def serve_list(items, add):
    async def read():
        return items

    await serve(add=add, items=read)


async def expiring_cache(host, buggy):
    cache = {}

    async def expire(key):
        await trio.sleep(0.5)
        if buggy:
            del cache[key]
        else:
            cache.pop(key, None)

    async def put(key):
        cache[key] = True
        nursery.start_soon(expire, key)

    async with trio.open_nursery() as nursery:
        await serve(put=put)


async def pooled_lookup(host, buggy):
    pool = trio.Semaphore(2)

    async def get(key):
        await pool.acquire()
        if buggy and key == "missing":
            return None
        await trio.sleep(0.01)
        pool.release()
        return key

    await serve(get=get)


async def append_to_log(flush, sync):
    items = await trio.to_thread.run_sync(protocol.read_log)
    lock = trio.Lock()

    async def add(item):
        async with lock:
            await log.write(b"<%d>" % item)
            if flush:
                await log.flush()
            if sync:
                await trio.to_thread.run_sync(os.fsync, log.fileno())
            items.append(item)

    async with await trio.open_file(protocol.LOG, "ab") as log:
        await trio.to_thread.run_sync(protocol.sync_directory)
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
        await trio.sleep(0.05)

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
    async def handle(stream):
        line = await stream.receive_some()
        if not buggy and line and not line.endswith(b"\n"):
            host.sometimes("a request arrives in pieces", True)
            line += await read_line(stream)
            if not line.endswith(b"\n"):
                return
        if line:
            await stream.send_all(protocol.encode(line.decode()))

    await serve_connections(handle)


async def saved_at_exit(host, buggy):
    async def add(item):
        items.append(item)

    with trio.open_signal_receiver(signal.SIGTERM) as signals:
        items = protocol.load(protocol.SNAPSHOT)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve_list, items, add)
            await anext(signals)
            if buggy:
                protocol.save(protocol.SNAPSHOT, items)
            await trio.sleep(protocol.DRAIN_SECONDS)
            nursery.cancel_scope.cancel()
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
