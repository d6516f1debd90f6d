"""Calls of the standard library that libraries make in passing work in a host."""

import multiprocessing
import queue
import select
import socket
import threading
import time
from decimal import Decimal
from fractions import Fraction
from pathlib import Path

import pytest

from killpoint.sim.world import World


@pytest.fixture(params=["threads", "trio"])
def run_in_host(request):
    def run(function, **options):
        results = []

        async def on_trio(_host):
            results.append(function())

        world = World({"a": on_trio if request.param == "trio" else lambda _host: results.append(function())}, trace=True, **options)
        world.boot()
        world.advance(10)
        assert [event.detail for event in world.event_log.trace if event.kind == "crash"] == []
        return results[0]

    return run


@pytest.mark.skipif(not hasattr(time, "pthread_getcpuclockid"), reason="only Linux has it")
def test_the_processor_clock_of_a_thread_is_the_hosts(run_in_host):
    def read():
        return time.clock_gettime(time.pthread_getcpuclockid(threading.get_ident())) - time.thread_time()

    assert run_in_host(read) == pytest.approx(0, abs=1e-3)


@pytest.mark.parametrize("method", multiprocessing.get_all_start_methods())
def test_a_lock_of_multiprocessing_starts_no_process(run_in_host, method):
    def lock_twice():
        with (lock := multiprocessing.get_context(method).Lock()):
            return lock.acquire(block=False)

    assert run_in_host(lock_twice) is False


def wait_for_item(seconds):
    with pytest.raises(queue.Empty):
        queue.SimpleQueue().get(timeout=seconds)


WAITS = {
    "event": lambda seconds: threading.Event().wait(seconds),
    "sleep": lambda seconds: time.sleep(seconds),  # noqa: PLW0108
    "queue": wait_for_item,
    "select": lambda seconds: select.select([], [], [], seconds),
}


@pytest.mark.parametrize("seconds", [Decimal("0.25"), Fraction(1, 4)], ids=repr)
@pytest.mark.parametrize("name", WAITS)
def test_a_timeout_may_be_any_real_number(run_in_host, name, seconds):
    def measure():
        with socket.socket() as unused:
            unused.settimeout(seconds)
            assert repr(unused.gettimeout()) == "0.25"
        began = time.monotonic()
        WAITS[name](seconds)
        return time.monotonic() - began

    assert run_in_host(measure) == pytest.approx(0.25, abs=0.01)


def test_a_host_has_a_resolver_file_until_it_writes_its_own(run_in_host):
    def read_twice():
        path = Path("/etc/resolv.conf")
        first = path.is_file() and path.read_text()
        path.parent.mkdir(exist_ok=True)
        path.write_text("nameserver 10.0.0.1\n")
        return first, path.read_text()

    assert run_in_host(read_twice) == ("nameserver 127.0.0.1\n", "nameserver 10.0.0.1\n")


def test_the_hosts_of_an_old_schedule_have_no_resolver_file(run_in_host):
    assert run_in_host(lambda: Path("/etc/resolv.conf").exists(), repeatable=False) is False
