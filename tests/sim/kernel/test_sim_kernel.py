"""Calls on simulated loopback sockets give the same results as on Linux.

Linux's results are in `linux_sockets.txt`.  To record them, run `PYTHONPATH=tests/sim python tests/sim/kernel/test_sim_kernel.py`.
"""

import errno
import select
import socket
import struct
from functools import partial
from pathlib import Path
from random import Random

import pytest
from sim_worlds import open_world

RECORDED = Path(__file__).with_name("linux_sockets.txt")
TALKS = 300
LINGER = struct.pack("ii", 1, 0)
ANY = 0xFFFF


def attempt(call):
    """Return the result of a call, or its error."""
    try:
        return call()
    except OSError as error:
        return f"{type(error).__name__} {errno.errorcode.get(error.errno)}"


def polled(sock):
    poll = select.poll()
    poll.register(sock, ANY)
    return [events for _, events in poll.poll(0)]


CALLS = {
    "send": lambda sock: sock.send(b"xy"),
    "receive": lambda sock: sock.recv(100),
    "receive one": lambda sock: sock.recv(1),
    "peek": lambda sock: sock.recv(100, socket.MSG_PEEK),
    "throw away": lambda sock: sock.recv_into(bytearray(5), 2, socket.MSG_TRUNC),
    "shut reading": lambda sock: sock.shutdown(socket.SHUT_RD),
    "shut writing": lambda sock: sock.shutdown(socket.SHUT_WR),
    "shut": lambda sock: sock.shutdown(socket.SHUT_RDWR),
    "close": lambda sock: sock.close(),
    "reset when closed": lambda sock: sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER),
    "peer": lambda sock: len(sock.getpeername()),
    "error": lambda sock: sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR),
    "poll": lambda sock: None if sock.fileno() == -1 else polled(sock),
    "poll again": lambda sock: None if sock.fileno() == -1 else polled(sock),
}


def talk(seed):
    """Make random calls on a listener and both ends of a connection.  Return each call with its result."""
    random, done = Random(seed), []
    with socket.socket() as listener, socket.socket() as client:
        listener.setblocking(False)
        listener.bind(("127.0.0.1", 0))
        listener.listen(1)
        address = listener.getsockname()
        client.setblocking(False)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        done.append(("connect", attempt(lambda: client.connect(address))))
        sockets = {"client": client, "listener": listener}
        accepts = random.choice([0, 0, 3])
        try:
            for step in range(random.randint(4, 16)):
                if step == accepts and listener.fileno() != -1:
                    sockets["server"] = listener.accept()[0]
                    sockets["server"].setblocking(False)
                    sockets["server"].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                who = random.choice(["client", "server", "client", "server", "listener"])
                what = random.choice(["poll", "poll", "close"] if who == "listener" else ["connect", *CALLS])
                sock = sockets.get(who)
                if sock is not None:
                    call = CALLS.get(what, lambda sock: sock.connect(address))
                    done.append((who, what, attempt(partial(call, sock))))
        finally:
            for sock in sockets.values():
                sock.close()
    return done


def datagrams():
    """Exercise datagram sockets and unconnected sockets."""
    with socket.socket(type=socket.SOCK_DGRAM) as one, socket.socket(type=socket.SOCK_DGRAM) as two, socket.socket() as stream:
        for sock in (one, two, stream):
            sock.setblocking(False)
        one.bind(("127.0.0.1", 0))
        yield polled(one), polled(stream), attempt(lambda: stream.send(b"x")), attempt(lambda: stream.recv(1))
        yield (
            attempt(lambda: two.send(b"x")),
            attempt(lambda: two.bind(("127.0.0.1", 0))),
            attempt(one.accept),
            attempt(lambda: one.recv(1)),
        )
        for _ in range(4):
            two.sendto(b"0123456789", one.getsockname())
        yield polled(one), one.recvmsg(4)[:3], one.recvmsg(10)[:3], one.recv(4)
        yield one.recv_into(bytearray(4), 4, socket.MSG_TRUNC), polled(one)
        two.connect(one.getsockname())
        one.close()
        yield (
            two.getsockname()[0],
            attempt(lambda: two.send(b"x")),
            polled(two),
            attempt(lambda: two.send(b"x")),
            attempt(lambda: two.recv(1)),
        )


def listeners():
    """Exercise binding and listening on a port that is in use."""
    with socket.socket() as one, socket.socket() as two, socket.socket() as three:
        for sock in (one, two):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        one.bind(("127.0.0.1", 0))
        where = one.getsockname()
        yield attempt(lambda: two.bind(where)), attempt(lambda: three.bind(where)), one.listen(), attempt(two.listen), attempt(one.listen)
        yield attempt(lambda: one.connect(where))
        one.close()
        yield attempt(two.listen), attempt(lambda: three.bind(where))


def in_a_host(call):
    """Make a call inside a simulated host and return its result."""
    found = []

    async def program(host):
        found.append(call())

    with open_world(program) as world:
        world.advance(1)
    return found[0]


def told(results):
    """Format results on one line."""
    return " ".join(repr(result).replace(" ", "_") for result in results)


def asked():
    """Return the cases to compare, one per line of the recorded file."""
    yield from (lambda seed=seed: [result for *_, result in talk(seed)] for seed in range(TALKS))
    yield lambda: list(datagrams())
    yield lambda: list(listeners())


@pytest.mark.medium
def test_sockets_behave_as_on_linux():
    lines = RECORDED.read_text(encoding="utf-8").splitlines()
    for number, (line, call) in enumerate(zip(lines, asked(), strict=True)):
        assert told(in_a_host(call)) == line, f"line {number + 1}"


if __name__ == "__main__":
    RECORDED.write_text("".join(f"{told(call())}\n" for call in asked()), encoding="utf-8")
