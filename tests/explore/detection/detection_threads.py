"""Servers and a client on threads and blocking sockets.  Each server has one bug if `buggy` is true."""

import asyncio
import json
import os
import signal
import socket
import socketserver
import threading
import time
from contextlib import suppress

import detection_protocol as protocol

from killpoint import Unknown

LOOP = "asyncio"
"""The loop of the operations, which all runtimes share.  It only hands each call to a thread."""


def ask(server, *request, timeout=protocol.BACKEND_TIMEOUT):
    with socket.create_connection((server, protocol.PORT), timeout) as connection, connection.makefile("rb") as reader:
        connection.sendall(protocol.encode(request))
        return protocol.decode_reply(reader.readline())


async def call(server, *request, attempts=1):
    for _ in range(attempts):
        with suppress(OSError):
            return await asyncio.to_thread(ask, server, *request, timeout=protocol.CLIENT_TIMEOUT)
    raise Unknown("no reply")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True


def listen(handle):
    class Handler(socketserver.StreamRequestHandler):
        timeout = 2.0

        def handle(self):
            with suppress(OSError):
                handle(self.rfile, self.wfile)

    return Server(("", protocol.PORT), Handler)


def dispatch(**commands):
    def handle(reader, writer):
        line = reader.readline()
        if line.endswith(b"\n"):
            name, *arguments = json.loads(line)
            writer.write(protocol.encode(commands[name](*arguments)))

    return handle


def serve(**commands):
    listen(dispatch(**commands)).serve_forever()


def expiring_cache(host, buggy):
    cache = {}

    def expire(key):
        if buggy:
            del cache[key]
        else:
            cache.pop(key, None)

    def put(key):
        cache[key] = True
        threading.Timer(0.5, expire, [key]).start()

    serve(put=put)


def pooled_lookup(host, buggy):
    pool = threading.Semaphore(2)

    def get(key):
        pool.acquire()
        if buggy and key == "missing":
            return None
        time.sleep(0.01)
        pool.release()
        return key

    serve(get=get)


def append_to_log(flush, sync):
    items = protocol.read_log()
    lock = threading.Lock()

    def add(item):
        with lock:
            log.write(b"<%d>" % item)
            if flush:
                log.flush()
            if sync:
                os.fsync(log.fileno())
            items.append(item)

    with protocol.LOG.open("ab") as log:
        protocol.sync_directory()
        serve(add=add, items=items.copy)


def flushed_log(host, buggy):
    append_to_log(flush=not buggy, sync=False)


def synced_log(host, buggy):
    append_to_log(flush=True, sync=not buggy)


def idempotent_list(host, buggy):
    items = []
    lock = threading.Lock()

    def add(item):
        with lock:
            if buggy or item not in items:
                items.append(item)
        time.sleep(0.05)

    serve(add=add, items=items.copy)


def primary(host):
    register = {}
    serve(write=lambda value: register.update(value=value), read=lambda: register.get("value"))


def replica(host, buggy):
    cached = None

    def read():
        nonlocal cached
        try:
            cached = value = ask("primary", "read")
        except OSError:
            return cached if buggy else protocol.UNAVAILABLE
        return value

    serve(read=read)


def publisher(host, buggy):
    def add(item):
        try:
            ask("broker", "add", item)
        except OSError:
            if not buggy:
                return protocol.UNAVAILABLE
        return None

    serve(add=add)


def framed_echo(host, buggy):
    def handle(reader, writer):
        line = reader.read1(4096)
        if not buggy and line and not line.endswith(b"\n"):
            host.sometimes("a request arrives in pieces", True)
            line += reader.readline()
            if not line.endswith(b"\n"):
                return
        if line:
            writer.write(protocol.encode(line.decode()))

    listen(handle).serve_forever()


def saved_at_exit(host, buggy):
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    items = protocol.load(protocol.SNAPSHOT)
    with listen(dispatch(add=items.append, items=items.copy)) as server:
        threading.Thread(target=server.serve_forever).start()
        stopping.wait()
        if buggy:
            protocol.save(protocol.SNAPSHOT, items)
        time.sleep(protocol.DRAIN_SECONDS)
        server.shutdown()
    if not buggy:
        protocol.save(protocol.SNAPSHOT, items)


def token_verifier(host, buggy):
    revoked = protocol.load(protocol.REVOKED)
    lock = threading.Lock()

    def revoke(key):
        with lock:
            revoked.append(key)
            if not buggy:
                protocol.save(protocol.REVOKED, revoked)

    serve(verify=lambda *token: protocol.verify(host, revoked, *token), revoke=revoke)
