"""Programs that use loopback sockets and clocks."""

import contextlib
import http.client
import os
import select
import socket
import time
import warnings
from pathlib import Path

import trio
from both_kernels import attempt, differs, same

in_thread = trio.to_thread.run_sync


@contextlib.asynccontextmanager
async def connection():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with await in_thread(socket.create_connection, listener.getsockname()) as client, (await in_thread(listener.accept))[0] as server:
            yield client, server


@same
async def receiving_waits_for_all_bytes():
    async def trickle():
        for piece in (b"a", b"bc", b"de"):
            client.send(piece)
            await trio.sleep(0.02)
        client.shutdown(socket.SHUT_WR)

    async with connection() as (client, server), trio.open_nursery() as nursery:
        nursery.start_soon(trickle)
        return [await in_thread(server.recv, 4, socket.MSG_WAITALL) for _ in range(3)]


@same
async def too_many_buffers_for_a_socket():
    batch = [bytearray(1) for _ in range(1025)]
    async with connection() as (client, server):
        client.send(b"x")
        return attempt(os.writev, client.fileno(), batch), attempt(os.readv, server.fileno(), batch), attempt(server.recvmsg_into, batch)


@same
async def retry_after_a_refusal_with_a_timeout():
    with socket.socket() as server, socket.socket() as client:
        server.bind(("127.0.0.1", 0))
        client.settimeout(1)
        results = [await in_thread(attempt, client.connect, server.getsockname())]
        server.listen()
        return results + [await in_thread(attempt, client.connect, server.getsockname()) for _ in range(2)]


@same
async def wildcard_as_a_destination():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        await in_thread(client.connect, ("0.0.0.0", server.getsockname()[1]))
        ends = client.getpeername()[0], client.getsockname()[0]
    with socket.socket(type=socket.SOCK_DGRAM) as receiver, socket.socket(type=socket.SOCK_DGRAM) as sender:
        receiver.bind(("127.0.0.1", 0))
        sender.sendto(b"x", ("0.0.0.0", receiver.getsockname()[1]))
        return ends, (await in_thread(receiver.recvfrom, 1))[1][0]


@same
def addresses_that_need_no_resolver():
    def parse(text):  # the flag keeps a real lookup from leaving the machine
        return socket.getaddrinfo(text, 80, socket.AF_INET, socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)[0][4]

    return [attempt(parse, text) for text in ("0", "127.1", "0x7f.1", "010.0.0.1", "1.2.3.4 x", "1.2.3.4.5", "", "a..b", "a" * 64)]


@same
async def files_over_a_socket_keep_it_open():
    async with connection() as (client, server):
        with client.makefile("w") as writer, server.makefile("rwb") as reader:
            client.close()
            writer.write("one\ntwo")
            writer.flush()
            found = [await in_thread(reader.readline), client.fileno() == -1, writer.close(), client.fileno() == -1]
            return found, await in_thread(reader.read), attempt(server.makefile, "a")


@same
async def http_client_in_a_thread():
    def get(port):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=5)) as client:
            client.request("GET", "/")
            found.append(client.getresponse().read())

    found = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(in_thread, get, listener.getsockname()[1])
            with (await in_thread(listener.accept))[0] as server:
                found.append((await in_thread(server.recv, 1000))[:5])
                server.sendall(b"HTTP/1.0 200 OK\r\n\r\nbody")
    return found


@same
async def sending_a_file():
    Path("f").write_bytes(b"0123456789")
    async with connection() as (client, server):
        with open("f", "rb") as file:
            found = [client.sendfile(file, 2, 3), file.tell(), client.sendfile(file, 8), os.sendfile(client.fileno(), file.fileno(), 0, 2)]
            client.setblocking(False)
            return found, attempt(client.sendfile, file), await in_thread(server.recv, 7, socket.MSG_WAITALL)


@same
async def timeouts_of_new_sockets():
    socket.setdefaulttimeout(7)
    try:
        async with connection() as (client, server):
            found = [client.gettimeout(), server.gettimeout()]
    finally:
        socket.setdefaulttimeout(None)
    with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC) as flagged, socket.socket() as plain:
        return found, flagged.type, flagged.gettimeout(), plain.gettimeout()


@same
async def datagram_to_a_closed_port():
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        with socket.socket(type=socket.SOCK_DGRAM) as gone:
            gone.bind(("127.0.0.1", 0))
            sender.connect(gone.getsockname())
        sender.setblocking(False)
        sender.send(b"x")
        await trio.sleep(0.02)
        return attempt(sender.recv, 1), attempt(sender.recv, 1)


@same
async def dropped_sockets_are_closed():
    with warnings.catch_warnings(action="ignore", category=ResourceWarning), socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        found = []
        for wrap in (lambda sock: sock, trio.socket.from_stdlib_socket):
            with await in_thread(socket.create_connection, listener.getsockname(), 5) as client:
                await trio.lowlevel.wait_readable(listener)
                wrap(listener.accept()[0])
                found.append(await in_thread(client.recv, 1))
        return found


@same
def calls_before_connect():
    with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        stream.settimeout(5)
        calls = (stream.recv, 1), (stream.send, b"x"), (stream.shutdown, socket.SHUT_WR), (stream.accept,), (datagrams.send, b"x")
        return [attempt(*call) for call in calls]


@same
async def events_of_a_refused_connection():
    with socket.socket() as unused, socket.socket() as client, select.epoll() as epoll:
        unused.bind(("127.0.0.1", 0))
        client.setblocking(False)
        client.connect_ex(unused.getsockname())
        await trio.sleep(0.05)
        poll = select.poll()
        poll.register(client, select.POLLIN)
        epoll.register(client, select.EPOLLOUT)
        return [poller.poll(0)[0][1] for poller in (poll, epoll)], attempt(client.send, b"x"), attempt(client.send, b"x")


@same
async def sending_to_a_peer_that_has_closed():
    async with connection() as (client, server):
        server.close()
        found = []
        for _ in range(3):
            await trio.sleep(0.05)
            found.append(attempt(client.send, b"x"))
        return found, client.recv(1)


@same
async def datagrams_keep_their_size_and_sender():
    with contextlib.ExitStack() as stack:
        receiver, *senders = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3)]
        receiver.bind(("127.0.0.1", 0))
        for sender, data in zip(senders, (b"", b"second"), strict=True):
            sender.sendto(data, receiver.getsockname())
            await trio.sleep(0.02)
        first, (second, source) = receiver.recv(9), receiver.recvfrom(9)
        return first, second, source[1] == senders[1].getsockname()[1], attempt(receiver.sendto, bytes(70_000), source)


@same
def wall_clock_never_repeats():
    readings = []
    for _ in range(3):
        readings += [sum(range(500)) and time.time() for _ in range(1500)]
        time.sleep(0.0001)
    return readings == sorted(set(readings))


@same
def entropy_has_no_end():
    with open("/dev/urandom", "rb") as device:
        blocks = [device.read(50_000) for _ in range(5)]
    return sum(map(len, set(blocks)))


@same
def processor_time_excludes_sleep():
    clocks = (time.process_time, time.thread_time, lambda: time.clock_gettime(time.CLOCK_THREAD_CPUTIME_ID), time.monotonic)
    before = [clock() for clock in clocks]
    time.sleep(0.2)
    return [clock() - start > 0.19 for clock, start in zip(clocks, before, strict=True)]


@same
def clocks_that_tell_the_date():
    realtime_coarse, monotonic_coarse = 5, 6
    return [abs(time.clock_gettime(clock) - time.time()) < 60 for clock in (time.CLOCK_REALTIME, realtime_coarse, monotonic_coarse)]


@same
def nanosecond_clocks_advance():
    found = []
    for clock in (time.time_ns, time.monotonic_ns, time.perf_counter_ns):
        readings = [Path("f").write_text("x") and clock() for _ in range(5)]
        found.append(readings == sorted(set(readings)))
    return found


@differs(in_host=0.0)
def time_of_a_computation():
    before = time.time()
    Path("f").write_text(str(sum(range(100_000))))
    return round(time.time() - before, 5)


@differs(in_host="RuntimeError")
async def socket_wait_in_event_loop():
    async with connection() as (client, _):
        client.settimeout(0.01)
        return attempt(client.recv, 1)


@same
def duplicated_socket():
    with socket.socket() as sock:
        return attempt(lambda: sock.dup().close())


@differs(in_host="OSError")
def unix_socket():
    return attempt(lambda: socket.socket(socket.AF_UNIX).close())


@differs(in_host=None)
async def port_in_time_wait():
    async with connection() as (client, server):
        address = server.getsockname()
        server.close()
        await in_thread(client.recv, 1)
    await trio.sleep(0.02)
    with socket.socket() as again:
        return attempt(again.bind, address)
