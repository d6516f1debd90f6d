"""The examples of job queues and locks on real servers give the results that their docstrings describe."""

import os
import runpy
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from killpoint import Call, Inject, faults
from killpoint.sim.session import Session

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]


def run_killpoint(*arguments):
    environment = {**os.environ, "PYTHONHASHSEED": "0", "KILLPOINT_SHRINKING": "0"}
    done = subprocess.run(
        [sys.executable, "-m", "killpoint", *arguments], cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(
    ("package", "scenario", "failure"),
    [
        ("redis", "redis_job_queue.py:EagerJobQueue", "Durable(submit) fails"),
        ("redis", "redis_lock.py:Tickets", "NoDuplicates(tickets) fails"),
        pytest.param("arq", "survey/arq_redis.py:RedisRestarts", "-> 'exists', acknowledged", marks=pytest.mark.nightly),
    ],
)
def test_the_faulty_variant_fails(package, scenario, failure, tmp_path):
    pytest.importorskip(package)
    code, output = run_killpoint("explore", f"examples/{scenario}", f"--out={tmp_path}")
    assert code == 1, output
    assert failure in output


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(
    ("package", "scenario"),
    [
        ("redis", "redis_job_queue.py:JobQueue"),
        ("redis", "redis_lock.py:FencedTickets"),
    ],
)
def test_the_correct_variant_holds(package, scenario, tmp_path):
    pytest.importorskip(package)
    code, output = run_killpoint("explore", f"examples/{scenario}", "--examples=3", f"--out={tmp_path}")
    assert code == 0, output


def run_survey(file, name, *actions):
    """Submit job 7 after a second, apply the actions, and return the finished jobs."""
    scenario = runpy.run_path(str(ROOT / "examples" / "survey" / file))[name]
    with closing(Session(scenario, seed=1, budget="unlimited")) as session:
        for action in (Call(1.0, "c1", "submit", {"job": 7}), *actions):
            session.apply(action)
        record = session.finish()
    assert {operation.outcome for operation in record.history.operations} == {"ok"}
    return record.history.operations[-1].result


@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(("name", "finished"), [("Kills", ()), ("KillsWithRetry", (7,))])
def test_procrastinate_finishes_the_job_of_a_killed_worker_only_after_a_retry(name, finished):
    pytest.importorskip("procrastinate")
    kills = [Inject(1.15, faults.Kill(target=host, duration=0.5)) for host in ("w1", "w2")]
    assert run_survey("procrastinate_postgres.py", name, *kills) == finished


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(("seconds", "finished"), [(0.3, (7, 8)), (2.0, (7,))])
def test_dramatiq_does_not_process_a_message_whose_fetch_timed_out(seconds, finished):
    pytest.importorskip("dramatiq")
    pause = Inject(4.004, faults.Pause(target="redis", duration=seconds))
    assert run_survey("dramatiq_redis.py", "SlowRedis", Call(4.0, "c1", "submit", {"job": 8}), pause) == finished
