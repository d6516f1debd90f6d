"""Celery loses or keeps a job as the docstring of examples/celery_jobs/scenario.py describes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("needs_redis")]

EXAMPLE = Path(__file__).resolve().parents[3] / "examples" / "celery_jobs"

# The pause holds a popped job in the worker's socket.
PROGRAM = """
from contextlib import closing

from scenario import EarlyAck, LateAck, SentJobs

from killpoint import Call, Inject, faults
from killpoint.sim.session import Session

def inject_both(at, fault):
    return [Inject(at, fault(target=host, duration=2.0)) for host in ("w1", "w2")]

submit = Call(1.5, "c1", "submit", {"job": 7})
running = (submit, *inject_both(3.0, faults.Kill))
popped = (*inject_both(1.45, faults.Pause), submit, *inject_both(1.6, faults.Kill))
for scenario, actions in [(EarlyAck, running), (LateAck, running), (SentJobs, popped)]:
    with closing(Session(scenario, seed=1, budget="unlimited")) as session:
        for action in actions:
            session.apply(action)
        record = session.finish()
    first, last = record.history.operations
    print(first.outcome, last.result, record.failure and record.failure.name)
"""


def test_late_acknowledgement_saves_only_a_job_that_has_started():
    pytest.importorskip("celery", minversion="5.7")
    pytest.importorskip("redis")
    environment = os.environ | {"PYTHONHASHSEED": "0"}
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=EXAMPLE, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == ["ok () Durable(submit)", "ok (7,) None", "ok () Durable(submit)"], done.stderr
