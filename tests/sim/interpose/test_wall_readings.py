"""Two readings of a wall clock differ, and the clocks stay consistent with sleeps and with each other."""

import asyncio
import logging
import socket
import sys
import threading
import time
from datetime import UTC, datetime
from functools import partial

import pytest

from killpoint import Cluster, Scenario, Schedule, app
from killpoint.sim import codec, session


def run(**programs):
    def main(host):
        programs[host.name](host)
        time.sleep(3600)

    with Cluster(type("Hosts", (Scenario,), {"hosts": dict.fromkeys(programs, main)})) as cluster:
        cluster.advance(2)


@pytest.mark.parametrize(
    "read", [time.time, lambda: time.time_ns() // 1000, partial(datetime.now, UTC)], ids=["float", "micro", "datetime"]
)
def test_readings_at_one_instant_increase(read):
    readings = []
    run(a=lambda host: readings.extend(read() for _ in range(100)))
    assert len(readings) == 100
    assert readings == sorted(set(readings))


def test_many_readings_shorten_no_sleep_and_move_no_other_host():
    seen = {}

    def busy(host):
        seen["before"] = max(time.time() for _ in range(5000))
        time.sleep(1)
        seen["after"] = time.time()

    def idle(host):
        time.sleep(0.001)
        seen["other"] = time.time()

    run(a=busy, b=idle)
    assert seen["after"] - seen["before"] >= 1
    beside_busy = seen["other"]
    run(a=lambda host: None, b=idle)
    assert seen["other"] == beside_busy


@pytest.mark.medium
@pytest.mark.parametrize("process", [False, pytest.param(True, marks=[pytest.mark.slow, pytest.mark.smoke])])
def test_replicas_that_start_together_get_different_seeds_from_the_time(process, tmp_path):
    script = tmp_path / "replica.py"
    script.write_text("import time\ntime.time()\nprint(time.time_ns(), flush=True)\ntime.sleep(3600)\n")

    class Replicas(Scenario):
        hosts = dict.fromkeys("abc", app(str(script), process=process))

    record = session.run(Schedule("Replicas", 0), Replicas)
    assert len({line.text for line in record.logs}) == 3


def test_a_file_of_an_earlier_release_keeps_its_timestamps_also_when_saved_again():
    readings = []

    def read(host):
        readings.extend(time.time() for _ in range(10))
        host.receive()

    class Readers(Scenario):
        hosts = dict.fromkeys("ab", read)

    def replay(text):
        record = session.run(codec.decode(text.encode(), "file").schedule, Readers)
        return codec.encode(record.schedule), readings[-20:]

    new, apart = replay(codec.encode(Schedule("Readers", 0)))
    saved, shared = replay(new.replace(f'"behaviour": "{codec.BEHAVIOUR}"', '"behaviour": "11"'))
    assert apart[10] == apart[0]
    assert shared[10] == shared[9]
    assert replay(saved)[1] == shared


def test_no_message_arrives_before_it_was_sent():
    ages = []

    def receive(host):
        sent = host.receive().body
        ages.append(time.time() - sent)

    run(a=lambda host: host.send("b", max(time.time() for _ in range(5000))), b=receive)
    assert ages[0] > 0


def ping(host):
    for _ in range(20):
        time.sleep(0.05)
        host.send("a", "ping")


def stamp_messages(extra_readings):
    stamps = []

    def serve(host):
        host.receive()
        stamps.extend(time.time() for _ in range(extra_readings))
        while True:
            host.receive()
            stamps.extend([time.time(), time.time()])

    run(a=serve, b=ping)
    return stamps


def test_extra_readings_do_not_shift_the_timestamps_of_later_requests():
    assert stamp_messages(5)[5:] == stamp_messages(0)


@pytest.mark.medium
def test_a_lead_that_outlasts_the_next_request_never_sets_the_clock_back():
    stamps = stamp_messages(40_000)
    assert stamps == sorted(set(stamps))


def test_requests_during_a_sleep_do_not_shorten_it():
    slept = []

    def sleep():
        before = max(time.time() for _ in range(50))
        time.sleep(0.5)
        slept.append(time.time() - before)

    def serve(host):
        threading.Thread(target=sleep).start()
        while True:
            host.receive()

    run(a=serve, b=ping)
    assert slept[0] >= 0.5


def test_data_at_the_end_of_an_asyncio_sleep_does_not_shorten_it():
    slept = []

    async def sleep():
        connected = asyncio.Queue()
        await asyncio.start_server(lambda _, writer: connected.put_nowait(writer), port=80)
        writer = await connected.get()
        for _ in range(5):
            before = max(time.time() for _ in range(500))
            await asyncio.sleep(0.0051)
            slept.append(time.time() - before)
        await writer.wait_closed()

    def chatter(host):
        time.sleep(0.1)
        with socket.create_connection(("a", 80)) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for _ in range(100):
                connection.send(b"x")
                time.sleep(0.0004)

    run(a=lambda host: asyncio.run(sleep()), b=chatter)
    assert min(slept) >= 0.0051


def test_only_logging_gets_a_stand_in_for_the_time_module():
    seen = []
    run(a=lambda host: seen.append(time))
    assert seen == [sys.modules["time"]]
    assert logging.time is time


def test_log_records_do_not_advance_the_clock():
    readings = []

    def main(records, host):
        for _ in range(records):
            logging.getLogger(__name__).warning("working")
        readings.append(time.time())

    run(a=partial(main, 0))
    run(a=partial(main, 5))
    assert readings[0] == readings[1]
