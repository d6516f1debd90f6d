"""A `prepare` command may compute for long without output, and a host may start many processes."""

import os
import shutil
import subprocess
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")


def run(program, **settings):
    session = Session(type("Service", (Scenario,), {"hosts": {"web": program}, **settings}))
    session.advance_to(2)
    return session.finish()


def run_with_watchdog(seconds, prepare, command):
    env = {**os.environ, "KILLPOINT_WATCHDOG": str(seconds)}
    return subprocess.check_output([sys.executable, __file__, prepare, command], env=env, text=True).strip()


def test_a_silent_prepare_ends(tmp_path):
    assert run_with_watchdog(0.5, f"sum(range(200_000_000))  # {tmp_path} has no cached result", "sleep 1000000") == "valid"


def test_a_script_with_many_processes_ends():
    assert run_with_watchdog(0.5, "pass", "for i in $(seq 2000); do (:); done; sleep 1000000") == "valid"


if __name__ == "__main__":
    print(run(app("sh", args=["-c", sys.argv[2]], prepare=["python", "-c", sys.argv[1]], process=True, preload=False)).status)
