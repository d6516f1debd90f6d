"""Socket options, arguments, descriptors and calls from a second thread work as on Linux, or are refused."""

import asyncio
import os
import re
import resource
import select
import socket
import struct
import sys
import time
from pathlib import Path

import pytest

if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

import trio
from sim_worlds import open_world
from socket_programs import PROGRAMS, attempt, connection

from killpoint.sim.kernel import options

PAGE = Path(__file__).parents[3] / "docs/reference/limits/sockets.md"


def find_crashes(world):
    return [event.detail for event in world.event_log.trace if event.kind == "crash"]


def run_in_threads(program):
    results = []
    with open_world(lambda host: results.append(program()), trace=True) as world:
        world.advance(60)
        assert not find_crashes(world)
    return results[0]


def run_under_trio(program):
    results = []

    async def main(host):
        results.append(await trio.to_thread.run_sync(program))

    with open_world(main, trace=True) as world:
        world.advance(60)
        assert not find_crashes(world)
    return results[0]


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_host_gives_the_result_of_linux(name):
    program, expected = PROGRAMS[name]
    assert run_in_threads(program) == expected


@pytest.mark.parametrize(
    "name", ["receive_timeout", "timeout_arguments", "descriptor_calls", "subclass_overrides_methods", "epoll_flags", "epoll_takes_turns"]
)
def test_a_thread_under_trio_gives_the_result_of_linux(name):
    program, expected = PROGRAMS[name]
    assert run_under_trio(program) == expected


@pytest.mark.smoke("close_is_noticed_at_the_timeout")
@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.parametrize("name", sorted(PROGRAMS.keys() - {"datagram_buffer_counts_overhead"}))  # that one varies between kernels
def test_the_expected_result_is_that_of_linux(name):
    program, expected = PROGRAMS[name]
    assert program() == expected


def test_a_trio_socket_can_be_duplicated():
    async def main(host):
        with connection() as (client, server), trio.socket.from_stdlib_socket(client).dup() as copy:
            await copy.send(b"x")
            host.observe(received=server.recv(1))

    with open_world(main) as world:
        world.advance(1)
        assert world.machines["n1"].observed == {"received": b"x"}


# -- nothing is ignored -------------------------------------------------------------------------------


def test_every_option_that_can_be_set_is_in_the_manual():
    levels = {"SO": socket.SOL_SOCKET, "TCP": socket.IPPROTO_TCP, "IP": socket.IPPROTO_IP, "IPV6": socket.IPPROTO_IPV6}

    def list_accepted():
        accepted = set()
        with socket.socket(socket.AF_INET6) as sock:
            for level in levels.values():
                for option in range(256):
                    if attempt(sock.setsockopt, level, option, struct.pack("ll", 1, 0)) is None:
                        accepted.add((level, option))
        return accepted

    names = {*options.EFFECTIVE, *options.UNOBSERVABLE, "SO_RCVLOWAT"}
    known = {(levels[name.partition("_")[0]], getattr(socket, name)) for name in names if hasattr(socket, name)}
    assert run_in_threads(list_accepted) == known
    assert names <= set(re.findall(r"`(\w+)`", PAGE.read_text(encoding="utf-8")))


@pytest.mark.parametrize(
    ("call", "named"),
    [
        (lambda sock: sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1), "TCP_CORK"),
        (lambda sock: sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 9), "SO_RCVLOWAT"),
        (lambda sock: sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 100), "TCP_INFO"),
        (lambda sock: sock.send(b"x", socket.MSG_OOB), "MSG_OOB"),
        (lambda sock: sock.recv(1, socket.MSG_ERRQUEUE), "MSG_ERRQUEUE"),
        (lambda sock: sock.sendmsg([b"x"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, bytes(4))]), "ancillary data"),
        (lambda sock: os.dup2(sock.fileno(), 0), "dup2"),
        (lambda sock: os.dup2(os.open("file", os.O_CREAT), sock.fileno()), "dup2"),
        (lambda sock: select.select([select.epoll()], [], [], 0), "polling an epoll object"),
        (lambda sock: resource.setrlimit(resource.RLIMIT_FSIZE, (9, 9)), "RLIMIT_FSIZE"),
    ],
)
def test_a_refusal_names_the_feature(call, named):
    def program():
        with connection() as (client, _), pytest.raises(OSError, match="a simulated host does not support") as caught:
            call(client)
        return str(caught.value)

    assert named in run_in_threads(program)


@pytest.mark.skipif(not hasattr(socket, "TCP_SYNCNT"), reason="only Linux has these options")
def test_the_options_that_amqp_copies_accept_their_defaults():
    def program():
        with socket.socket() as sock:
            options = socket.TCP_SYNCNT, socket.TCP_LINGER2, socket.TCP_WINDOW_CLAMP
            values = [sock.getsockopt(socket.IPPROTO_TCP, option) for option in options]
            for option, value in zip(options, values, strict=True):
                sock.setsockopt(socket.IPPROTO_TCP, option, value)
            return values

    assert run_in_threads(program) == [6, 60, 0]


def test_a_caught_refusal_is_counted():
    def main(host):
        with socket.socket() as sock:
            attempt(sock.setsockopt, socket.IPPROTO_TCP, socket.TCP_CORK, 1)

    with open_world(main) as world:
        world.advance(1)
        assert list(world.errors.counts.values()) == [1]


def serve_one(host):
    with socket.create_server(("", 80)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 5)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        sock, _ = listener.accept()
        host.observe(received=attempt(sock.recv, 1))


@pytest.mark.parametrize(("cut", "seconds"), [(False, 0), (True, 3)])
def test_close_lingers_while_the_peer_is_unreachable(cut, seconds):
    def close_later(host):
        time.sleep(0.1)
        sock = socket.create_connection(("n1", 80))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 3))
        time.sleep(2)
        start = time.monotonic()
        sock.close()
        host.observe(took=round(time.monotonic() - start))

    with open_world(serve_one, close_later) as world:
        world.advance(1)
        if cut:
            world.kill(world.machines["n1"], keep="none")
        world.advance(10)
        assert world.machines["n2"].observed == {"took": seconds}


def test_an_accepted_socket_inherits_keepalive():
    def stay_connected(host):
        time.sleep(0.1)
        with socket.create_connection(("n1", 80)):
            time.sleep(100)

    with open_world(serve_one, stay_connected) as world:
        world.advance(1)
        world.kill(world.machines["n2"], keep="none")
        world.advance(30)
        assert world.machines["n1"].observed == {"received": "ETIMEDOUT"}


# -- the limit on descriptors -------------------------------------------------------------------------


def test_sockets_pipes_and_files_share_one_limit():
    def program():
        resource.setrlimit(resource.RLIMIT_NOFILE, (8, 8))
        held = [socket.socket(), select.epoll(), os.pipe(), os.open("file", os.O_CREAT)]
        calls = (socket.socket, socket.socketpair, select.epoll, os.pipe, held[0].dup, lambda: os.open("other", os.O_CREAT))
        errors = {attempt(call) for call in calls}
        os.close(held.pop())
        return errors, Path("other").exists(), attempt(os.pipe), attempt(lambda: socket.socket().close())

    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert run_in_threads(program) == ({"EMFILE"}, False, "EMFILE", None)
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == before


def test_a_restart_resets_the_limits():
    seen = []

    def main(host):
        seen.append(resource.prlimit(0, resource.RLIMIT_NOFILE, (50, 60)))
        seen.append(resource.getrlimit(resource.RLIMIT_NOFILE))
        time.sleep(100)

    with open_world(main) as world:
        world.advance(1)
        world.kill(world.machines["n1"])
        world.restart(world.machines["n1"])
        world.advance(1)
    assert seen == [(1024, 524_288), (50, 60)] * 2


def test_select_rejects_what_would_be_a_large_descriptor():
    def program():
        resource.setrlimit(resource.RLIMIT_NOFILE, (2000, 2000))
        held = [socket.socket() for _ in range(1022)]
        return [attempt(select.select, [], [], [sock], 0) for sock in held[-2:]]

    assert run_in_threads(program) == [([], [], []), "ValueError"]


def make_leaking_program(runtime, *, leaks):
    held = []

    def use_socket():
        held.append(socket.socket())
        if not leaks:
            held.pop().close()

    def on_threads(host):
        for _ in range(1100):
            use_socket()

    async def on_event_loop(host):
        on_threads(host)

    return {"threads": on_threads, "trio": on_event_loop, "asyncio": lambda host: asyncio.run(on_event_loop(host))}[runtime]


@pytest.mark.parametrize("leaks", [True, False])
@pytest.mark.parametrize("runtime", ["trio", "asyncio", "threads"])
def test_a_leak_of_sockets_crashes_the_host(runtime, leaks):
    with open_world(make_leaking_program(runtime, leaks=leaks), trace=True) as world:
        world.advance(1)
        assert ("Too many open files" in str(find_crashes(world))) == leaks
