"""The sockets of process hosts are on the simulated network."""

import socket
import time

import pytest
from process_runs import play, printed

from killpoint import Boundary, Inject, faults

pytestmark = pytest.mark.slow

CLIENT = """
import errno, socket, struct, time
def attempt(call):
    try:
        return call()
    except OSError as error:
        return errno.errorcode.get(error.errno) or type(error).__name__

peer = socket.socket()
print(attempt(lambda: peer.connect(("b", 1))), attempt(lambda: socket.getaddrinfo("nobody.invalid", 80)))
time.sleep(0.1)
peer.connect(("b", 1))
print(peer.getpeername(), peer.getsockname()[0], peer.recv(10), attempt(lambda: peer.recv(10)))
with socket.create_connection(("b", 1), timeout=0.5) as peer:
    sent = 0
    while isinstance(count := attempt(lambda: peer.send(bytes(100_000))), int):
        sent += count
    print(count, sent < 20_000_000)
"""


@pytest.mark.smoke
def test_refusals_resets_and_full_buffers_are_those_of_tcp(script):
    def serve(_host):
        time.sleep(0.05)
        with socket.create_server(("", 1)) as listener:
            with listener.accept()[0] as peer:
                peer.sendall(b"hello")
                time.sleep(0.1)
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            with listener.accept()[0]:
                time.sleep(3)

    assert printed(play({"a": script(CLIENT), "b": serve})) == [
        "ECONNREFUSED gaierror",
        "('10.0.0.2', 1) 10.0.0.1 b'hello' ECONNRESET",
        "TimeoutError True",
    ]


ECHO = """
import asyncio, socket
async def echo(reader, writer):
    writer.write(await reader.read())
    await writer.drain()
    writer.close()

class Datagrams(asyncio.DatagramProtocol):
    def connection_made(self, transport): self.transport = transport
    def datagram_received(self, data, address): self.transport.sendto(data.upper(), address)

async def main():
    servers = [await asyncio.start_server(echo, None, port) for port in (1, 2)]
    servers.append(await asyncio.start_unix_server(echo, "/run/echo"))
    await asyncio.get_running_loop().create_datagram_endpoint(Datagrams, ("0.0.0.0", 3))
    for reader, writer in [await asyncio.open_connection("localhost", 1), await asyncio.open_unix_connection("/run/echo")]:
        writer.write(b"local"), writer.write_eof()
        print(await reader.read())
    await asyncio.sleep(100)
asyncio.run(main())
"""


def ask(port, data, host="a"):
    with socket.create_connection((host, port), timeout=2) as peer, peer.makefile("rb") as reply:
        peer.sendall(data)
        peer.shutdown(socket.SHUT_WR)
        return reply.read()


def test_several_ports_both_families_datagrams_and_unix_sockets_work(script):
    def call(_host):
        time.sleep(0.1)
        data = bytes(range(256)) * 20_000
        with socket.socket(type=socket.SOCK_DGRAM) as datagrams:
            datagrams.sendto(b"udp", ("a", 3))
            print(ask(1, data) == data, ask(2, b"six", "fd00::1"), datagrams.recv(10))

    record = play({"a": script(ECHO), "b": call})
    assert printed(record, "a") == ["b'local'"] * 2
    assert printed(record, "b") == ["True b'six' b'UDP'"]


WORKERS = """
import os, socket
listener = socket.create_server(("", 1))
name = b"parent" if os.fork() else b"child"
while True:
    with listener.accept()[0] as peer:
        peer.sendall(name)
"""


def test_any_process_may_accept_even_without_noise(script):
    def call(_host):
        time.sleep(0.1)
        print(sorted({ask(1, b"") for _ in range(10)}))

    assert printed(play({"a": script(WORKERS), "b": call})) == ["[b'child', b'parent']"]


@pytest.mark.parametrize("event", ["send", "deliver"])
def test_a_kill_at_a_send_or_a_delivery_ends_the_connection(script, event):
    def call(_host):
        for _ in range(2):
            time.sleep(1)
            try:
                print(ask(1, b"x"))
            except OSError:
                print(b"")

    kill = Inject(0.5, faults.Kill(target="a", duration=0.2), Boundary("a", event))
    assert printed(play({"a": script(ECHO), "b": call}, kill), "b") == ["b''", "b'x'"]
