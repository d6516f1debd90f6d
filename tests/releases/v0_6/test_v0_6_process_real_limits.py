"""A process host runs under low hard limits of the real machine."""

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


def run_under(limits, *sources):
    command = ["sh", "-c", f'{limits}; exec "$@"', "sh", sys.executable, __file__, *sources]
    return subprocess.check_output(command, text=True).split()


def test_limits_that_are_not_reached_change_no_verdict():
    limits = "ulimit -f 100000; ulimit -n 800; ulimit -s 4096"
    assert run_under(limits, "open('data', 'wb').write(bytes(100_000))", "raise KeyError") == ["valid", "invalid"]


if __name__ == "__main__":
    for source in sys.argv[1:]:
        print(run(app("python", args=["-c", source], process=True, preload=False)).status)
