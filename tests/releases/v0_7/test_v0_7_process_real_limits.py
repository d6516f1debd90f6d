"""A shortage of the real machine is not the failure of a process host."""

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


def test_a_shortage_is_unknown_and_a_leak_fails():
    large = "open('data', 'wb').truncate(1 << 31)"
    leak = "files = [open('/dev/null') for _ in range(1030)]"
    assert run_under("ulimit -f 1000000; ulimit -n 1024", large, leak) == ["unknown", "invalid"]


if __name__ == "__main__":
    for source in sys.argv[1:]:
        print(run(app("python", args=["-c", source], process=True, preload=False)).status)
