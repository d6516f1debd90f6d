"""Keep-alive and TCP_USER_TIMEOUT end a connection at the same time on Linux and in both kinds of host."""

import ctypes
import json
import socket
import struct
import sys
import threading
import time

import pytest

if sys.platform != "linux":
    pytest.skip("hosts imitate Linux", allow_module_level=True)

import timer_programs
from timer_programs import CASES, PATIENCE, SILENT_FROM, measure, measure_all

from killpoint import Cluster, Scenario, app, faults

EXPECTED = {name: case.seconds for name, case in CASES.items()}
SO_ATTACH_FILTER, BPF_RETURN = 26, 6


def drop_incoming_packets(link):
    program = ctypes.create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, 0))
    link.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))


def measure_on_linux(case):
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as link:
        if not case.is_answered:
            threading.Timer(SILENT_FROM, drop_incoming_packets, [link]).start()
        return measure(case, link, server.getsockname())


def listen(_host):
    with socket.create_server(("", 7000)):
        time.sleep(10_000)


def run_with_silent_peer(program, seconds=PATIENCE + 1):
    hosts = {"caller": program, "answering": listen, "silent": listen}
    with Cluster(type("Peers", (Scenario,), {"hosts": hosts, "preemption": False})) as cluster:
        cluster.advance(SILENT_FROM)
        cluster.inject(faults.Partition(target="silent", duration=seconds))
        cluster.advance(seconds)
        record = cluster.finish().record
    return json.loads(next(line.text for line in record.logs if line.level == "print"))


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.real_time
def test_timers_of_linux():
    assert measure_all(measure_on_linux) == pytest.approx(EXPECTED, abs=0.6)


@pytest.mark.medium
def test_timers_of_an_in_process_host():
    assert run_with_silent_peer(timer_programs.main) == pytest.approx(EXPECTED, abs=0.05)


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.usefixtures("preloaded_library")
def test_timers_of_a_process_host():
    assert run_with_silent_peer(app(timer_programs.__file__, process=True)) == pytest.approx(EXPECTED, abs=0.05)


@pytest.mark.parametrize(("user_timeout", "seconds"), [(0, 924.6), (2000, 2000.2)])
def test_a_long_idle_time_does_not_shorten_the_wait_of_a_blocked_sender(user_timeout, seconds):
    def call(_host):
        time.sleep(0.01)
        with socket.create_connection(("silent", 7000)) as link:
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, user_timeout * 1000)
            time.sleep(1000)
            began = time.monotonic()
            with pytest.raises(TimeoutError):
                timer_programs.flood(link)
            print(time.monotonic() - began)

    assert run_with_silent_peer(call, 4000) == pytest.approx(seconds, abs=0.05)
