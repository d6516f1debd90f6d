"""The ids of a host's threads relate to its process id as on Linux, on every engine."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.sim.session import run


def read_ids():
    native = threading.get_native_id()
    assert threading.current_thread().native_id == native
    assert threading.main_thread().native_id == os.getpid()
    assert os.getpriority(os.PRIO_PROCESS, native) == 0
    return native


def report(host, main, others):
    assert main == os.getpid()
    host.observe(ids=(main, *others))


def on_threads(host):
    with ThreadPoolExecutor() as first, ThreadPoolExecutor() as second:
        report(host, read_ids(), [first.submit(read_ids).result(), second.submit(read_ids).result()])
    time.sleep(100)


async def on_trio(host):
    others = [await trio.to_thread.run_sync(read_ids)]
    daemon = threading.Thread(target=lambda: others.append(read_ids()), daemon=True)
    daemon.start()
    assert daemon.native_id == others[1]
    report(host, read_ids(), others)
    await trio.sleep(100)


def list_ids(program):
    scenario = type("Ids", (Scenario,), {"hosts": dict.fromkeys("ab", program), "run_for": 1})
    record = run(Schedule("Ids", 1, (Inject(0.1, faults.Kill("a", duration=0.1)),), budget="unlimited"), scenario, trace=True)
    assert record.failure is None
    return [number for event in record.trace if event.kind == "observe" for number in event.detail["ids"]]


@pytest.mark.parametrize("program", [on_threads, on_trio])
def test_native_ids_differ_between_threads_hosts_and_starts_but_not_between_runs(program):
    ids = list_ids(program)
    assert len(set(ids)) == 9
    assert ids == list_ids(program)
    assert threading.get_native_id() == threading.current_thread().native_id not in ids


def test_the_address_of_the_main_thread_differs_between_hosts_and_starts():
    def program(host):
        host.observe(ids=(threading.get_ident(),))
        time.sleep(100)

    assert len(set(list_ids(program))) == 3
