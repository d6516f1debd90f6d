"""Forward each request to two peers, log it and answer.

The first argument names the way to wait for connections.  The second lists the hosts that lead in turn, for a second each.
"""

import os
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

NAME = socket.gethostname()


def announce():
    """Print the role, and return the seconds for which it holds."""
    leaders = sys.argv[2]
    print("leader" if leaders[int(time.time()) % len(leaders)] == NAME else "follower", flush=True)
    return 1.001 - time.time() % 1 if len(leaders) > 1 else 1000


def store():
    with Path("log").open("ab", buffering=0) as file:
        file.write(b"%f" % time.time())
        os.fsync(file.fileno())
        file.write(b"unsynced")
    Path("log").read_bytes()


def list_peers(request):
    return [] if request != b"call" else [peer for peer in "abc" if peer != NAME]


def answer(connection):
    with suppress(OSError), connection:
        for peer in list_peers(connection.recv(100)):
            with socket.create_connection((peer, 7000), timeout=0.2) as link:
                link.sendall(b"copy %f" % time.time())
        store()
        connection.sendall(b"done")


def serve_on_threads(listener):
    while True:
        listener.settimeout(announce())
        with suppress(OSError):
            threading.Thread(target=answer, args=(listener.accept()[0],), daemon=True).start()


def serve_in_child(listener):
    while os.fork():
        os.wait()
    serve_on_threads(listener)


def serve_on_trio(listener):
    import trio  # it would slow the start of each process host

    async def answer_stream(stream):
        with suppress(OSError, trio.BrokenResourceError), trio.move_on_after(0.4):
            for peer in list_peers(await stream.receive_some()):
                async with await trio.open_tcp_stream(peer, 7000) as link:
                    await link.send_all(b"copy %f" % time.time())
            store()
            await stream.send_all(b"done")

    async def serve():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_tcp, answer_stream, 7000)
            while True:  # noqa: ASYNC110
                await trio.sleep(announce())

    listener.close()
    trio.run(serve)


if __name__ == "__main__":
    with suppress(OSError):
        store()
    {"threads": serve_on_threads, "child": serve_in_child, "trio": serve_on_trio}[sys.argv[1]](socket.create_server(("", 7000)))
