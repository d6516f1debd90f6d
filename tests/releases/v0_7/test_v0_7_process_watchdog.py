"""A process host that spins after its `prepare` command makes a run unknown."""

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


def test_a_spin_is_unknown():
    assert run_with_watchdog(0.5, "pass", "while :; do :; done") == "unknown"


if __name__ == "__main__":
    print(run(app("sh", args=["-c", sys.argv[2]], prepare=["python", "-c", sys.argv[1]], process=True, preload=False)).status)
