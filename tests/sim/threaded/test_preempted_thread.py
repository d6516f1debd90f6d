"""A preemption that names a thread suspends no other."""

import inspect
import threading

import pytest

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.properties import Observe
from killpoint.sim.session import run


def report(host, name):
    host.observe(done=name)


def main(host):
    threading.Event().wait(0.1)
    for name in ("second", "third"):
        threading.Thread(target=report, args=(host, name)).start()
    threading.Event().wait()


class Workers(Scenario):
    hosts = {"n1": main}
    run_for = 2.0


@pytest.mark.parametrize(("thread", "late"), [(2, ["second"]), (3, ["third"]), (0, ["second", "third"])])
def test_only_the_named_thread_is_late(thread, late):
    line = inspect.getsourcelines(report)[1] + 1
    fault = faults.Preemption(target="n1", file="test_preempted_thread.py", line=line, seconds=1.0, thread=thread)
    history = run(Schedule("Workers", 0, (Inject(0.0, fault),)), Workers).history
    assert sorted(event.values["done"] for event in history if isinstance(event, Observe) and event.time > 1.0) == late
