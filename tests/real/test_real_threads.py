"""Plain and asyncio programs give the same results in a real run as in the simulator."""

import signal
import sys
from pathlib import Path

import pytest

from killpoint.explore.catalog import find_scenario
from killpoint.real.run import run_for_real
from killpoint.sim.faults import Partition
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="hosts need their own loopback addresses")]

FILE = Path(__file__).with_name("threaded_services.py")


def run_both_ways(name, actions, folder):
    schedule = Schedule(f"{FILE}:{name}", 1, actions, budget="unlimited")
    scenario = find_scenario(schedule.scenario)
    return run(schedule, scenario), run_for_real(schedule, scenario, folder, reference=schedule.scenario)


def results(record):
    return [(operation.result or str(operation.outcome)) for operation in record.history.operations]


@pytest.mark.real_time
@pytest.mark.smoke
def test_plain_programs_have_messages_disks_partitions_timeouts_and_crashes(tmp_path):
    actions = (
        Call(0.3, "c1", "store", {"value": "a"}),
        Call(0.3, "c2", "through"),
        Call(0.3, "c3", "hang"),
        Inject(1.0, Partition(target="e1", shape="isolate", duration=1.0)),
        Call(1.2, "c2", "through"),
        Call(1.2, "c1", "store", {"value": "ignore"}),
        Call(2.0, "c3", "store", {"value": "fail"}),
    )
    for record in run_both_ways("Plain", actions, tmp_path):
        assert sorted(results(record)[:5]) == ["a", "cut", "e1", "info", "info"]
        assert "ZeroDivisionError" in record.failure.reason
    assert (tmp_path / "keeper/disk/value").read_text() == "a"


@pytest.mark.real_time
def test_asyncio_hosts_share_a_port_and_feel_a_partition(tmp_path):
    actions = (
        Call(0.3, "c1", "through"),
        Call(0.5, "c2", "direct"),
        Inject(1.0, Partition(target="b", shape="isolate", duration=1.0)),
        Call(1.2, "c1", "through"),
    )
    for record in run_both_ways("OnAsyncio", actions, tmp_path):
        assert results(record) == ["b", "a", "cut"]
        assert record.failure is None


@pytest.mark.real_time
def test_a_wrapped_trio_program_receives_signals_and_feels_a_partition(tmp_path):
    actions = (
        Call(0.5, "c1", "through", {"patience": 3.0}),
        Inject(1.0, Partition(target="b", shape="isolate", duration=1.0)),
        Call(1.2, "c2", "through", {"patience": 0.2}),
        Call(1.2, "c3", "through", {"patience": 3.0}),
    )
    schedule = Schedule(f"{FILE}:WrappedTrio", 1, actions, budget="unlimited")
    record = run_for_real(schedule, find_scenario(schedule.scenario), tmp_path, reference=schedule.scenario)
    assert results(record) == ["b", "cut", "b"]
    assert record.failure is None
    assert [(tmp_path / host / "disk/signal").read_bytes()[0] for host in "ab"] == [signal.SIGUSR1] * 2
