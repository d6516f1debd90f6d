"""Blocking programs on loopback sockets and pipes, each with the result that it has on Linux."""

import array
import contextlib
import errno
import fcntl
import os
import select
import socket
import stat
import struct
import termios
import threading
import time
from functools import partial
from socket import IPPROTO_TCP, SHUT_RD, SHUT_RDWR, SHUT_WR, SOL_SOCKET

PROGRAMS = {}
"""The (program, result) pairs, by name."""

PAUSE = 0.1
"""The seconds in which another thread reaches its blocking call."""
LARGE = bytes(30_000_000)
"""More than the buffers of a connection hold."""


def gives(*expected):
    def register(program):
        PROGRAMS[program.__name__] = lambda: list(program()), list(expected)
        return program

    return register


def attempt(call, *args):
    """Return the result of a call, or the name of its errno or exception."""
    try:
        return call(*args)
    except Exception as error:
        return errno.errorcode.get(getattr(error, "errno", None), type(error).__name__)


class Call(threading.Thread):
    """A call that blocks in another thread."""

    def __init__(self, *call):
        super().__init__(daemon=True)
        self.call, self.outcome = call, "blocked"
        self.start()
        time.sleep(PAUSE)

    def run(self):
        self.outcome = attempt(*self.call)

    def result(self, seconds=3 * PAUSE):
        self.join(seconds)
        return self.outcome


def listening(**options):
    return socket.create_server(("127.0.0.1", 0), **options)


@contextlib.contextmanager
def connection():
    with listening() as listener, socket.create_connection(listener.getsockname()) as client, listener.accept()[0] as server:
        yield client, server


def accept_and_close(listener):
    listener.accept()[0].close()


def datagram_socket():
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.bind(("127.0.0.1", 0))
    return sock


def drain(sock):
    """Return the chunks or datagrams that arrive until the socket is silent."""
    sock.settimeout(PAUSE)
    received = []
    with contextlib.suppress(TimeoutError):
        while data := sock.recv(1 << 20):
            received.append(data)
    return received


def timeval(seconds):
    return struct.pack("ll", 0, round(seconds * 1e6))


# -- options ------------------------------------------------------------------------------------------


@gives("EAGAIN", b"ab", "EAGAIN", "EAGAIN", True, "EAGAIN", "EINVAL", "EDOM")
def receive_timeout():
    with connection() as (client, server), listening() as listener, datagram_socket() as receiver:
        for sock in (client, listener, receiver):
            sock.setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, timeval(PAUSE))
        yield attempt(client.recv, 1)
        server.send(b"ab")
        yield client.recv(5, socket.MSG_WAITALL)
        yield attempt(listener.accept)
        yield attempt(receiver.recv, 1)
        yield client.getsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, 16) == timeval(PAUSE)
        with socket.create_connection(listener.getsockname()), listener.accept()[0] as accepted:
            yield attempt(accepted.recv, 1)
        yield attempt(client.setsockopt, SOL_SOCKET, socket.SO_RCVTIMEO, 1)
        yield attempt(client.setsockopt, SOL_SOCKET, socket.SO_RCVTIMEO, timeval(2))


@gives(True, "EAGAIN")
def send_timeout():
    with connection() as (client, _):
        client.setsockopt(SOL_SOCKET, socket.SO_SNDTIMEO, timeval(PAUSE))
        yield 0 < client.send(LARGE) < len(LARGE)
        yield attempt(client.sendall, LARGE)


@gives(8192, 2304, 4608, True)
def small_buffers_hold_less():
    with listening() as listener, socket.socket() as client:
        listener.setsockopt(SOL_SOCKET, socket.SO_RCVBUF, 4096)
        yield listener.getsockopt(SOL_SOCKET, socket.SO_RCVBUF)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            client.setsockopt(SOL_SOCKET, option, 1)
            yield client.getsockopt(SOL_SOCKET, option)
        client.connect(listener.getsockname())
        client.setblocking(False)
        yield client.send(LARGE) < 20_000


@gives(256, 256, 166, 92, 48, 25, 12, 3, 9)
def datagram_buffer_counts_overhead():
    for size, buffer in ((1, 0), (197, 0), (198, 0), (1000, 0), (2000, 0), (4000, 0), (8000, 0), (60_000, 0), (20, 4096)):
        with datagram_socket() as receiver, datagram_socket() as sender:
            receiver.setsockopt(SOL_SOCKET, socket.SO_RCVBUF, buffer or 106_496)
            for _ in range(300):
                sender.sendto(bytes(size), receiver.getsockname())
            yield len(drain(receiver))


@gives(True, True)
def reused_port_is_shared():
    with listening(reuse_port=True) as one, socket.create_server(one.getsockname(), reuse_port=True) as two:
        for _ in range(40):
            socket.create_connection(one.getsockname()).close()
        for listener in (one, two):
            yield bool(select.select([listener], [], [], PAUSE)[0])


@gives(1, 7200, "EINVAL", "ENOPROTOOPT", "ENOPROTOOPT", "ENOPROTOOPT", "TypeError", "EINVAL", (1, 5))
def option_values():
    with socket.socket() as sock, datagram_socket() as other:
        sock.setsockopt(SOL_SOCKET, socket.SO_KEEPALIVE, 7)
        yield sock.getsockopt(SOL_SOCKET, socket.SO_KEEPALIVE)
        yield sock.getsockopt(IPPROTO_TCP, socket.TCP_KEEPIDLE)
        yield attempt(sock.setsockopt, IPPROTO_TCP, socket.TCP_KEEPCNT, 0)
        yield attempt(sock.setsockopt, SOL_SOCKET, socket.SO_TYPE, 1)
        yield attempt(sock.setsockopt, SOL_SOCKET, 9999, 1)
        yield attempt(other.setsockopt, IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield attempt(sock.setsockopt, SOL_SOCKET, socket.SO_KEEPALIVE, "yes")
        yield attempt(sock.setsockopt, SOL_SOCKET, socket.SO_LINGER, 1)
        sock.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 5))
        yield struct.unpack("ii", sock.getsockopt(SOL_SOCKET, socket.SO_LINGER, 8))


@gives(3, 3, "EAGAIN", True, True)
def descriptor_calls():
    with connection() as (client, server):
        server.send(b"abc")
        count = array.array("i", [0])
        fcntl.ioctl(client, termios.FIONREAD, count)
        yield count[0]
        yield os.readv(client.fileno(), [bytearray(2), bytearray(2)])
        fcntl.ioctl(client, termios.FIONBIO, struct.pack("i", 1))
        yield attempt(client.recv, 1)
        yield stat.S_ISSOCK(os.fstat(client.fileno()).st_mode)
        client.set_inheritable(True)
        yield os.get_inheritable(client.fileno())


@gives("blocked", b"abcd", b"abcd")
def peek_waits_for_all():
    with connection() as (client, server):
        server.send(b"ab")
        call = Call(client.recv, 4, socket.MSG_PEEK | socket.MSG_WAITALL)
        yield call.result()
        server.send(b"cd")
        yield call.result()
        yield client.recv(4)


# -- arguments ----------------------------------------------------------------------------------------


@gives(*["ValueError", "ValueError", "OverflowError", "TypeError"] * 3, *["OverflowError", "ValueError", "TypeError"] * 2, 2.0, "EBADF")
def timeout_arguments():
    with socket.socket() as sock, select.epoll() as epoll:
        for call in (sock.settimeout, socket.setdefaulttimeout, partial(select.select, [], [], [])):
            for seconds in (-0.001, float("nan"), float("inf"), "1"):
                yield attempt(call, seconds)
        for call, too_long in ((select.poll().poll, 2**62), (epoll.poll, 2**31)):
            for seconds in (too_long, float("nan"), "1"):
                yield attempt(call, seconds)
        sock.settimeout(2)
        yield sock.gettimeout()
    yield attempt(sock.settimeout, 1)


@gives(1)
def poll_takes_a_timeout_beyond_an_int():
    with connection() as (client, _):
        poll = select.poll()
        poll.register(client, select.POLLOUT)
        yield len(poll.poll(2**31))


@gives("TypeError", "TypeError", "ValueError", b"", "ValueError", "TypeError", "EINVAL", "TypeError", "gaierror", "EPROTONOSUPPORT")
def other_arguments():
    with connection() as (client, _), socket.socket() as sock:
        yield attempt(client.send, 3)
        yield attempt(client.sendall, "text")
        yield attempt(client.recv, -1)
        yield client.recv(0)
        yield attempt(client.recv_into, bytearray(1), 2)
        yield attempt(client.recv_into, b"constant")
        yield attempt(client.shutdown, 7)
        yield attempt(sock.bind, ("127.0.0.1", 0, 0, 0))
        yield attempt(sock.bind, ("::1", 0))
        yield attempt(socket.socket, socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_UDP)


@gives("TimeoutError")
def sendall_has_one_deadline():
    with connection() as (client, server):

        def read_slowly():
            while server.recv(1 << 16):
                time.sleep(PAUSE / 5)

        Call(read_slowly)
        client.settimeout(2 * PAUSE)
        yield attempt(client.sendall, LARGE)
        server.shutdown(SHUT_RDWR)


# -- a second thread ----------------------------------------------------------------------------------


@gives(None, "blocked", None, "EINVAL", "ECONNREFUSED")
def shutdown_stops_accept():
    with listening() as listener:
        address, call = listener.getsockname(), Call(listener.accept)
        for how in (SHUT_WR, SHUT_RD):
            yield listener.shutdown(how)
            yield call.result()
        yield attempt(socket.create_connection, address)


@gives(b"", "EPIPE", "ENOTCONN", (b"", None), b"")
def shutdown_wakes_blocked_calls():
    with connection() as (client, _), datagram_socket() as receiver:
        reading, writing = Call(client.recv, 1), Call(client.sendall, LARGE)
        client.shutdown(SHUT_RD)
        yield reading.result()
        client.shutdown(SHUT_WR)
        yield writing.result()
        reading = Call(receiver.recvfrom, 1)
        yield attempt(receiver.shutdown, SHUT_RDWR)
        yield reading.result()
    one, other = socket.socketpair()
    with one, other:
        reading = Call(one.recv, 1)
        one.shutdown(SHUT_RD)
        yield reading.result()


@gives("blocked", [], b"x", b"")
def close_leaves_a_receive_blocked():
    with connection() as (client, server):
        call = Call(client.recv, 1)
        client.close()
        yield call.result()
        yield select.select([server], [], [], 0)[0]
        server.send(b"x")
        yield call.result()
        yield server.recv(1)


@gives("blocked", None, "ECONNREFUSED")
def close_leaves_accept_blocked():
    with listening() as listener:
        address, call = listener.getsockname(), Call(accept_and_close, listener)
    yield call.result()
    with socket.create_connection(address):
        yield call.result()
    yield attempt(socket.create_connection, address)


@gives("blocked", "EBADF")
def close_is_noticed_at_the_timeout():
    with connection() as (client, _):
        client.settimeout(5 * PAUSE)
        call = Call(client.recv, 1)
        client.close()
        yield call.result(PAUSE)
        yield call.result(10 * PAUSE)


@gives("blocked", b"x")
def settimeout_does_not_reach_a_blocked_call():
    with connection() as (client, server):
        call = Call(client.recv, 1)
        client.settimeout(PAUSE / 10)
        yield call.result()
        server.send(b"x")
        yield call.result()


@gives("RuntimeError", 1, 1)
def polling_from_two_threads():
    with connection() as (client, server), select.epoll() as epoll:
        poll = select.poll()
        poll.register(client, select.POLLIN)
        polling, epolling = Call(poll.poll), Call(epoll.poll)
        yield attempt(poll.poll, 0)
        server.send(b"x")
        yield len(polling.result())
        epoll.register(client, select.EPOLLIN)
        yield len(epolling.result())


# -- descriptors --------------------------------------------------------------------------------------


@gives([], b"x", False, b"")
def duplicates_share_the_connection():
    with connection() as (client, server), client.dup() as copy:
        client.close()
        yield select.select([server], [], [], PAUSE)[0]
        with socket.fromfd(copy.fileno(), copy.family, copy.type) as third:
            third.send(b"x")
            third.setblocking(False)
        yield server.recv(1)
        yield os.get_blocking(copy.fileno())
        copy.close()
        yield server.recv(1)


@gives(b"x", b"", "EBADF")
def dup2_replaces_a_socket():
    with connection() as (client, server), connection() as (other, other_server):
        os.dup2(client.fileno(), other.fileno())
        other.send(b"x")
        yield server.recv(1)
        yield other_server.recv(1)
        os.closerange(other.fileno(), other.fileno() + 1)
        yield attempt(other.close)


@gives("ENOENT", None, 1)
def epoll_forgets_a_replaced_socket():
    with connection() as (client, server), select.epoll() as epoll:
        epoll.register(server, select.EPOLLOUT)
        os.dup2(client.fileno(), server.fileno())
        yield attempt(epoll.unregister, server)
        yield epoll.register(server, select.EPOLLOUT)
        yield len(epoll.poll(0))


class Shouting(socket.socket):
    def __init__(self, *args, **kwargs):
        socket.socket.__init__(self, *args, **kwargs)
        self._timeout = "the subclass's own"

    def send(self, data):
        return super().send(data.upper())

    def recv(self, size):
        return socket.socket.recv(self, size).upper()


@gives(b"A", b"B", True)
def subclass_overrides_methods():
    with listening() as listener, Shouting() as client:
        client.connect(listener.getsockname())
        with listener.accept()[0] as server, client.dup() as copy:
            client.send(b"a")
            yield server.recv(1)
            server.send(b"b")
            yield copy.recv(1)
            yield isinstance(copy, Shouting)


@gives(1, 0, 1, 1, 1, 0, 1)
def epoll_flags():
    with connection() as (client, server), select.epoll() as epoll:
        epoll.register(client, select.EPOLLIN | select.EPOLLET)
        server.send(b"a")
        yield len(epoll.poll(PAUSE))
        yield len(epoll.poll(PAUSE))
        server.send(b"b")
        yield len(epoll.poll(PAUSE))
        for flag in (select.EPOLLET, select.EPOLLONESHOT):
            epoll.modify(client, select.EPOLLIN | flag)
            yield len(epoll.poll(0))
        yield len(epoll.poll(0))
        epoll.modify(client, select.EPOLLIN)
        yield len(epoll.poll(0))


@gives(2, "ValueError", "ValueError")
def epoll_takes_turns():
    with connection() as (client, server), select.epoll() as epoll:
        for sock in (client, server):
            epoll.register(sock, select.EPOLLOUT)
        yield len({epoll.poll(0, 1)[0][0] for _ in range(2)})
        yield attempt(epoll.poll, 0, 0)
    yield attempt(epoll.poll, 0)


@gives(65_536, "EAGAIN", "blocked", 1, "EBADF", "EPIPE")
def pipe_fills_up():
    reader, writer = os.pipe2(os.O_NONBLOCK)
    yield os.write(writer, bytes(100_000))
    yield attempt(os.write, writer, b"x")
    os.set_blocking(writer, True)
    call = Call(os.write, writer, b"x")
    yield call.result()
    os.read(reader, 65_536)
    yield call.result()
    yield attempt(os.write, reader, b"x")
    os.close(reader)
    yield attempt(os.write, writer, b"x")
    os.close(writer)


@gives("blocked", 1_000_000, 1_000_000, "ECONNRESET", b"")
def socket_pair_fills_up():
    one, other = socket.socketpair()
    with one, other:
        call = Call(one.send, bytes(1_000_000))
        yield call.result()
        yield len(other.recv(1_000_000, socket.MSG_WAITALL))
        yield call.result()
        one.send(b"unread")
        other.close()
        yield attempt(one.recv, 1)
        yield one.recv(1)


@gives(("::ffff:127.0.0.1", 80, 0, 0), "gaierror", ("127.0.0.1", "80"))
def lookup_flags():
    yield socket.getaddrinfo("127.0.0.1", 80, socket.AF_INET6, flags=socket.AI_V4MAPPED)[0][4]
    yield attempt(socket.getaddrinfo, "127.0.0.1", "http", 0, 0, 0, socket.AI_NUMERICSERV)
    yield socket.getnameinfo(("127.0.0.1", 80), socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)
