"""The sampling timer is invisible to everything that follows a host's code."""

import ctypes
import signal
import sys

import pytest
import trio

from killpoint import Scenario, Schedule
from killpoint.explore.campaign.sampling_timer import sample_main_thread
from killpoint.sim.interpose import current
from killpoint.sim.session import run

# In a host, `signal.raise_signal` is simulated.
raise_real_signal = ctypes.pythonapi.PyErr_SetInterruptEx


@pytest.fixture(autouse=True)
def only_explicit_ticks(monkeypatch):
    monkeypatch.setattr("killpoint.explore.campaign.sampling_timer.TICK", 1e6)


def tick():
    raise_real_signal(signal.SIGALRM)


@pytest.mark.parametrize(("get", "install"), [(sys.gettrace, sys.settrace), (sys.getprofile, sys.setprofile)])
def test_a_sample_inside_a_host_is_neither_traced_nor_the_hosts_work(get, install, tmp_path):
    traced, samples = set(), []

    def sample(frame):
        (tmp_path / "progress").write_text("a real file")
        samples.append((frame.f_code.co_name, current.machine()))

    async def program(_host):
        before = get()
        install(lambda frame, *_: traced.add(frame.f_code.co_name))
        tick()
        install(before)
        await trio.sleep_forever()

    class Sampled(Scenario):
        hosts = {"n1": program}  # noqa: RUF012

    with sample_main_thread(sample):
        assert run(Schedule("Sampled", 0), Sampled).failure is None
    assert samples == [("tick", None)]
    assert traced - {"program"} == {"tick"}
    assert (tmp_path / "progress").exists()


def test_a_sample_is_not_monitored():
    started, samples = [], []
    monitoring, tool = sys.monitoring, sys.monitoring.PROFILER_ID
    with sample_main_thread(lambda frame: samples.append(frame.f_code.co_name)):
        monitoring.use_tool_id(tool, "test")
        monitoring.register_callback(tool, monitoring.events.PY_START, lambda code, _: started.append(code.co_name))
        monitoring.set_events(tool, monitoring.events.PY_START)
        try:
            tick()
        finally:
            monitoring.set_events(tool, 0)
            monitoring.free_tool_id(tool)
    assert samples == ["tick"]
    assert "tick" in started
    assert not {"_audit", "handle", "handle_alarm", "<lambda>"} & set(started)


def test_a_slow_sample_is_not_interrupted_by_the_next():
    samples = []
    with sample_main_thread(lambda _frame: samples.append(tick())):
        tick()
    assert len(samples) == 1
