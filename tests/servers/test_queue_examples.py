"""The examples of job queues and locks on real servers give the results that their docstrings describe."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("needs_redis")]

ROOT = Path(__file__).resolve().parents[2]


def run_killpoint(*arguments):
    environment = {**os.environ, "PYTHONHASHSEED": "0", "KILLPOINT_SHRINKING": "0"}
    done = subprocess.run(
        [sys.executable, "-m", "killpoint", *arguments], cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("package", "scenario", "failure"),
    [
        ("redis", "redis_job_queue.py:EagerJobQueue", "Durable(submit) fails"),
        ("redis", "redis_lock.py:Tickets", "NoDuplicates(tickets) fails"),
    ],
)
def test_the_faulty_variant_fails(package, scenario, failure, tmp_path):
    pytest.importorskip(package)
    code, output = run_killpoint("explore", f"examples/{scenario}", "--examples=20", f"--out={tmp_path}")
    assert code == 1, output
    assert failure in output


@pytest.mark.parametrize(("package", "scenario"), [("redis", "redis_job_queue.py:JobQueue"), ("redis", "redis_lock.py:FencedTickets")])
def test_the_correct_variant_holds(package, scenario, tmp_path):
    pytest.importorskip(package)
    code, output = run_killpoint("explore", f"examples/{scenario}", "--examples=3", f"--out={tmp_path}")
    assert code == 0, output
