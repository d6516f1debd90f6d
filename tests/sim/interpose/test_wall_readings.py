"""Two readings of a wall clock differ, and the clocks stay consistent with sleeps and with each other."""

import logging
import sys
import time
from datetime import UTC, datetime
from functools import partial

import pytest

from killpoint import Cluster, Scenario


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


def test_many_readings_shorten_no_sleep_and_leave_no_host_behind():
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
    assert seen["other"] > seen["before"]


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
